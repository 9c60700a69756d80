//! Tests the definitions of the command-line arguments.

use clap::{CommandFactory, Parser};

use super::*;
use crate::shared_args::mode;

#[test]
fn the_arguments_hold_together() {
    Cli::command().debug_assert();
    crate::invocation::command().debug_assert();
}

#[test]
fn every_plural_command_has_its_singular_as_an_alias() {
    for command in Cli::command().get_subcommands() {
        let name = command.get_name();
        let singular = match (name.strip_suffix("ies"), name.strip_suffix('s')) {
            _ if ["ls", "status", "find-duplicates"].contains(&name) => continue,
            (Some(stem), _) => format!("{stem}y"),
            (None, Some(stem)) => stem.to_owned(),
            (None, None) => continue,
        };
        let mut aliases = command.get_all_aliases();
        assert!(aliases.any(|alias| alias == singular), "{name}");
    }
}

#[test]
fn quiet_is_not_taken_from_the_arguments_of_a_program() {
    for (line, id) in [
        ("nexus run make -q", "command"),
        ("nexus run exec one -- make -q", "command"),
        ("nexus locks run name:a -q -- make -q", "command"),
        ("nexus plugins run one two -q", "arguments"),
    ] {
        let all = crate::invocation::command().try_get_matches_from(line.split(' '));
        let all = all.unwrap();
        let mut own = &all;
        while let Some((_, inner)) = own.subcommand() {
            own = inner;
        }
        let mut passed_on = own.get_raw(id).unwrap();
        assert!(passed_on.any(|word| word == "-q"), "{line}");
    }
}

#[test]
fn every_command_explains_itself() {
    for command in Cli::command().get_subcommands() {
        assert!(command.get_about().is_some(), "{}", command.get_name());
    }
}

#[test]
fn modes_are_octal() {
    assert_eq!(mode("644"), Ok(0o644));
    assert_eq!(mode("0755"), Ok(0o755));
    assert!(mode("888").is_err());
    assert!(mode("17777").is_err());
    assert!(mode("u+x").is_err());
}

#[test]
fn every_command_can_act_for_somebody() {
    for arguments in [
        ["nexus", "--as", "agent:alice", "ls"],
        ["nexus", "ls", "--as", "agent:alice"],
        ["nexus", "mount", "--as=agent:alice", "work"],
    ] {
        let cli = Cli::parse_from(arguments);
        let named = cli.connection.on_behalf_of.as_deref();
        assert_eq!(named, Some("agent:alice"), "{arguments:?}");
    }
    let nobody = Cli::try_parse_from(["nexus", "--as", "", "ls"]);
    assert!(nobody.is_err(), "an empty name is not passed over");
    for command in ["ls", "mount"] {
        let help = Cli::try_parse_from(["nexus", command, "--help"]).unwrap_err();
        assert!(help.to_string().contains("--as <PRINCIPAL>"), "{help}");
    }
}

#[test]
fn the_key_is_not_shown_when_debugging() {
    let cli = Cli::parse_from(["nexus", "--key", "sk-secret", "--session", "run-7", "ls"]);
    let shown = format!("{cli:?}");
    assert!(
        shown.contains("run-7") && !shown.contains("sk-secret"),
        "{shown}"
    );
}
