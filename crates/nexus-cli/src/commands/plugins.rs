//! `nexus plugins`: manages the WebAssembly plugins of a zone, and runs their commands.

use clap::{Args, Subcommand};
use nexus_api::{CallPlugin, DisablePlugin, EnablePlugin, ListPlugins, PluginInfo, ask};
use nexus_client::{Client, Error, Result};

use super::metadata::pair;
use crate::app::App;
use crate::format::printable_lines;

#[derive(Args, Debug)]
#[command(after_help = "\
A plugin is a directory in the zone that contains a plugin.yaml and a WebAssembly component.

Examples:
  nexus plugins enable /plugins/no-secrets --set large_files=allow
  nexus plugins enable /plugins/docs-to-skill --write /skills/workspace
  nexus plugins run no-secrets find-secrets /project")]
pub struct Plugins {
    #[command(subcommand)]
    action: PluginAction,
}

#[derive(Debug, Subcommand)]
enum PluginAction {
    /// Enable the plugin in a directory, using the directory's current contents
    Enable(Enable),
    /// List plugins with their commands, steps, grants and settings
    #[command(alias = "ls")]
    List,
    /// Disable a plugin
    Disable {
        /// The plugin's name
        name: String,
    },
    /// Run a command of a plugin
    Run {
        /// The plugin's name
        name: String,
        /// The command to run
        command: String,
        /// The arguments of the command
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
}

#[derive(Args, Debug)]
struct Enable {
    /// The plugin's directory
    directory: String,
    /// The public id of the API key whose rights the plugin gets [default: your key]
    #[arg(long, value_name = "ID")]
    key_id: Option<String>,
    /// Let its commands and steps change files in this directory; may be given more than once
    #[arg(long, value_name = "DIRECTORY")]
    write: Vec<String>,
    /// Let it call this host; may be given more than once
    #[arg(long = "host", value_name = "HOST[:PORT]")]
    hosts: Vec<String>,
    /// Set one of its settings; for a secret one, give the name of a stored credential
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = pair)]
    settings: Vec<(String, String)>,
}

impl Enable {
    async fn send(self, client: &Client) -> Result<PluginInfo> {
        let asks_for_more = self.write.len() + self.hosts.len() + self.settings.len() > 0;
        let request = ask!(EnablePlugin {
            settings: self.settings.into_iter().collect(),
            ..self.{directory, key_id, write, hosts}
        });
        let it = client.call(request).await?;
        if asks_for_more && it.write.len() + it.hosts.len() + it.settings.len() == 0 {
            return Err(Error::unsupported(
                "the node enabled the plugin without --write, --host and --set; upgrade the node",
            ));
        }
        Ok(it)
    }
}

impl Plugins {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        match self.action {
            PluginAction::Enable(enable) => show(app, &enable.send(&client).await?),
            PluginAction::List => {
                let all = client.call(ListPlugins::default()).await?;
                all.iter().try_for_each(|one| show(app, one))
            }
            PluginAction::Disable { name } => app.out.show_each(
                &[client.call(ask!(DisablePlugin { name })).await?],
                |one, _| crate::report::confirmation(format!("disabled {}", one.name)),
            ),
            PluginAction::Run {
                name,
                command,
                arguments,
            } => {
                let output = client
                    .call(ask!(CallPlugin {
                        name,
                        command,
                        arguments
                    }))
                    .await?;
                if !output.changed.is_empty() {
                    let changed = nexus_text::short_list(&output.changed, 5);
                    crate::report::note(&format!("changed {changed}"));
                }
                app.out
                    .show_value(&output, |_| printable_lines(output.text.lines()))
            }
        }
    }
}

fn show(app: &mut App, one: &PluginInfo) -> Result<()> {
    let mut lines = vec![format!(
        "{} {}  {}  as {}",
        one.name, one.version, one.directory, one.acts_as
    )];
    let settings = one.settings.iter();
    let settings = Vec::from_iter(settings.map(|(name, value)| format!("{name}={value}")));
    for (label, values) in [
        ("command", one.commands.as_slice()),
        ("step", &one.steps),
        ("writes", &one.write),
        ("calls", &one.hosts),
        ("setting", &settings),
        ("problem", one.problem.as_slice()),
    ] {
        lines.extend(values.iter().map(|value| format!("  {label:7}  {value}")));
    }
    app.out.show_value(one, |_| printable_lines(lines))
}
