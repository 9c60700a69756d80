//! `nexus models`: lists and downloads the models that a node can search with.

mod catalog;
mod download;
mod install;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use nexus_client::{Error, Result};
use serde_json::{Value, json};

use self::catalog::{MODELS, Model};
use crate::app::App;
use crate::format::{printable_lines, shell_word, size};
use crate::io::io_error;
use crate::{report, user_files};

#[derive(Args, Debug)]
#[command(after_help = "\
Models are stored on this machine, so run these commands where the node runs. A node of the same
user finds an installed model by its name. Every file is checked against a pinned SHA-256 hash, and
an interrupted download resumes. HF_ENDPOINT names a mirror of Hugging Face, and HTTPS_PROXY names
a proxy. XDG_DATA_HOME overrides ~/.local/share.

Examples:
  nexus models list
  nexus models install wordllama
  nexus models install multilingual --folder /srv/models")]
pub struct Models {
    /// The local folder that has a subfolder for each model [default: ~/.local/share/nexus/models]
    #[arg(long, global = true)]
    folder: Option<PathBuf>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the available models, and show which are installed
    #[command(alias = "ls")]
    List,
    /// Download a model, or verify an installed one, and print the setting that selects it
    Install {
        /// The model's name, from `nexus models list`
        #[arg(value_parser = catalog::find)]
        name: &'static Model,
    },
}

impl Models {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let all = match &self.folder {
            Some(folder) => std::path::absolute(user_files::expand(folder)?)
                .map_err(|why| io_error("could not resolve --folder", &why))?,
            None => nexus_text::models_folder(crate::os::variable).ok_or_else(|| {
                Error::invalid("this user has no home folder; set HOME, or use --folder")
            })?,
        };
        let Action::Install { name: model } = self.action else {
            return MODELS.iter().try_for_each(|model| {
                let folder = all.join(model.name);
                app.out
                    .show(|| described(model, &folder), |_| line(model, &folder))
            });
        };
        install::install(model, &all).await?;
        if let Some(feature) = model.feature {
            report::note(&format!(
                "a node that is built from source needs --features {feature} to run this model"
            ));
        }
        let folder = all.join(model.name);
        let setting = match self.folder {
            Some(_) => format!("{}={}", model.setting, folder.display()),
            None => format!("{}={}", model.setting, model.name),
        };
        let lines = [
            format!("{} is installed in {}", model.name, folder.display()),
            format!("use it with: nexus-node --set {}", shell_word(&setting)),
        ];
        app.out
            .show(|| described(model, &folder), |_| printable_lines(lines))
    }
}

fn described(model: &Model, folder: &Path) -> Value {
    json!({
        "name": model.name, "description": model.description, "license": model.license,
        "bytes": model.bytes(), "setting": model.setting, "feature": model.feature,
        "installed": model.is_in(folder), "folder": folder.to_string_lossy(),
    })
}

fn line(model: &Model, folder: &Path) -> String {
    format!(
        "{:<12}  {:>7}  {:<9}  {:<10}  {}",
        model.name,
        size(model.bytes()),
        if model.is_in(folder) {
            "installed"
        } else {
            "-"
        },
        model.license,
        model.description
    )
}
