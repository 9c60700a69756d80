//! Completes the commands that are printed as advice, so that they reach the same node and zone when
//! they are pasted. The environment and the profile still apply then, but options do not.
//!
//! A message must put a command for a peer in double quotes instead of backticks. With this node's URL,
//! the command would send the peer's key here.

use std::sync::OnceLock;

use clap::ArgMatches;
use clap::parser::ValueSource;

use crate::format::shell_word;

/// The commands that need no node.
const LOCAL: [&str; 4] = ["help", "profile", "run", "umount"];
/// The commands that choose their own zone, or concern the whole node.
const OF_NODE: [&str; 4] = ["--zone", "backup", "cluster", "zones"];
/// The subcommands of `zones` that do work in the current zone.
const OF_ZONE: [&str; 6] = ["join", "mount", "mounts", "peers", "shares", "unmount"];

/// The options of this invocation, each after a space.
#[derive(Default)]
struct Options {
    node: String,
    zone: String,
}

/// This is global for the same reason as the verbosity.
static OPTIONS: OnceLock<Options> = OnceLock::new();

/// Notes the options that chose the node, the key and the zone. `zone` may have come from a path.
pub(crate) fn remember(matches: &ArgMatches, zone: Option<&str>) {
    let is_typed = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
    let mut options = Options::default();
    for (id, name) in [("url", "--url"), ("key_file", "--key-file")] {
        if is_typed(id)
            && let Some(value) = matches.get_raw(id).and_then(|mut all| all.next())
        {
            options.node += &format!(" {name} {}", shell_word(&value.to_string_lossy()));
        }
    }
    // A secret is never printed. Without the placeholder, another key could lead to another zone.
    if is_typed("key") {
        options.node += " --key KEY";
    }
    let zone = zone.unwrap_or_default();
    if is_typed("zone") || zone != matches.get_one::<String>("zone").map_or("", String::as_str) {
        options.zone = format!(" --zone {}", shell_word(zone));
    }
    OPTIONS.get_or_init(|| options);
}

/// Returns the start of a command for the same node, without a zone.
pub(crate) fn on_node() -> String {
    format!("nexus{}", OPTIONS.get().map_or("", |it| &it.node))
}

/// Returns the start of a command for the same node and zone.
pub(crate) fn in_zone() -> String {
    on_node() + OPTIONS.get().map_or("", |it| &it.zone)
}

/// Completes each command in backticks. Notes, warnings and errors all pass through here.
pub(crate) fn completed(text: &str) -> String {
    OPTIONS
        .get()
        .map_or_else(|| text.to_owned(), |it| it.add_to(text))
}

impl Options {
    fn add_to(&self, text: &str) -> String {
        let mut pieces = text.split("`nexus ");
        let mut whole = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let mut words = piece.split([' ', '`']);
            let command = words.next().unwrap_or_default();
            let is_of_zone =
                command == "zones" && OF_ZONE.contains(&words.next().unwrap_or_default());
            let (node, zone) = match command {
                _ if command == "--url" || LOCAL.contains(&command) => ("", ""),
                _ if OF_NODE.contains(&command) && !is_of_zone => (self.node.as_str(), ""),
                _ => (self.node.as_str(), self.zone.as_str()),
            };
            whole += &format!("`nexus{node}{zone} {piece}");
        }
        whole
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_gets_only_the_options_that_apply_to_it() {
        let options = Options {
            node: " --url U".to_owned(),
            zone: " --zone z".to_owned(),
        };
        for (command, added) in [
            ("undo 7", " --url U --zone z"),
            ("zones mounts", " --url U --zone z"),
            ("zones list", " --url U"),
            ("--zone eng undo 7", " --url U"),
            ("profile remove", ""),
        ] {
            assert_eq!(
                options.add_to(&format!("see `nexus {command}`")),
                format!("see `nexus{added} {command}`")
            );
        }
    }
}
