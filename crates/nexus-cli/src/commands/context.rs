//! `nexus context`: assembles the context for a model from the sources that a manifest lists.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use nexus_api::{BuildContext, ContextSource, ask};
use nexus_client::{Error, Result};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::app::App;
use crate::format::printable;
use crate::io::read_text;
use crate::{points, report};

mod tool;

#[derive(Args, Debug)]
#[command(after_help = "\
A manifest is a YAML or JSON file. The token budget goes to the sources in the order listed:

  tokens: 8000
  sources:
    - glob: /project/README.md
    - memories: how this project is deployed
    - search: rotating keys
      path: /docs
      tokens: 2000
    - glob: /project/config/*.toml
      at: before-upgrade                     # a snapshot, a time or a revision
    - mcp: {command: [tickets-server], tool: open_tickets, arguments: {team: billing}}

Examples:
  nexus context build context.yaml > prompt.txt")]
pub struct Context {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print the context, and warn about anything that was left out
    Build {
        /// The manifest, a local file; - reads standard input
        manifest: PathBuf,
        /// The token budget, which overrides the manifest's
        #[arg(long, value_name = "COUNT")]
        tokens: Option<usize>,
        /// Allow starting the MCP servers that the manifest names; they run locally with your
        /// rights
        #[arg(long)]
        allow_commands: bool,
    },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Manifest {
    tokens: Option<usize>,
    at: Option<Value>,
    sources: Vec<Map<String, Value>>,
}

fn wrong(manifest: &Path, problem: impl std::fmt::Display) -> Error {
    Error::invalid("the context manifest is invalid; see `nexus context --help`")
        .with("file", manifest.display())
        .with("problem", problem)
}

impl Context {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let Action::Build {
            manifest: file,
            tokens,
            allow_commands,
        } = self.action;
        let options = serde_saphyr::options! { strict_booleans: true, with_snippet: false };
        let manifest: Manifest =
            serde_saphyr::from_str_with_options(&read_text(&file).await?, options)
                .map_err(|why| wrong(&file, why))?;
        // YAML parses a revision as a number, so convert it back to text.
        let point = |at: Option<Value>| {
            at.map(|at| {
                points::at(
                    &at.as_str().map_or_else(|| at.to_string(), str::to_owned),
                    app.now,
                )
            })
            .transpose()
        };
        let mut sources = Vec::new();
        for (number, mut given) in (1..).zip(manifest.sources) {
            let (tool, at) = (
                given.remove("mcp"),
                point(given.remove("at"))?.unwrap_or_default(),
            );
            let source: ContextSource = serde_json::from_value(given.into())
                .map_err(|why| wrong(&file, why).with("source", number))?;
            let tool: Option<tool::Tool> = tool
                .map(serde_json::from_value)
                .transpose()
                .map_err(|why| wrong(&file, why).with("source", number))?;
            sources.push(match tool {
                Some(_) if !allow_commands => {
                    return Err(Error::denied(
                        "this manifest starts a program; review the manifest, then add \
                         --allow-commands",
                    )
                    .with("source", number));
                }
                Some(tool) => ContextSource {
                    text: Some(tool.call().await?),
                    name: source.name.or(Some(tool.tool)),
                    ..source
                },
                None => ContextSource { at, ..source },
            });
        }
        let build = ask!(BuildContext {
            sources,
            tokens: tokens.or(manifest.tokens),
            at: point(manifest.at)?.unwrap_or_default()
        });
        let built = app.client().await?.call(build).await?;
        for part in built.left_out.iter().filter(|_| !app.out.is_json()) {
            let what = part
                .path
                .clone()
                .unwrap_or_else(|| format!("source {}", part.source));
            report::warn(&printable(&format!(
                "left out of the context, {what}: {}",
                part.why.as_deref().unwrap_or_default()
            )));
        }
        app.out
            .show_value(&built, |_| built.text.trim_end().to_owned())
    }
}
