//! Determines the zone that a command works in. Both `--zone NAME` and a path such as
//! `/zone:NAME/a` become part of the node's URL.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use nexus_api::split_zone;

use crate::io::STANDARD;
use crate::location::{Location, MARK, PastPath, RemotePath};
use crate::terminal::exit_with_usage;
use crate::usage::with_general_usage;

pub(crate) fn flag() -> Arg {
    let help = "The zone to work in, for administrators of the root zone; a path such as \
         /zone:NAME/a also selects it";
    Arg::new("zone")
        .long("zone")
        .value_name("NAME")
        .env("NEXUS_ZONE")
        .help(help)
}

/// Parses the command line. Returns the arguments, with any `/zone:NAME` prefix removed from their
/// paths, and the zone. Exits the process on a usage error.
pub(crate) fn read(
    command: &mut Command,
    mut words: Vec<OsString>,
) -> (ArgMatches, Option<String>) {
    let mut read = |words: &[OsString]| {
        let parsed = command.try_get_matches_from_mut(words);
        parsed.unwrap_or_else(|error| exit_with_usage(&with_general_usage(command, error), words))
    };
    let mut matches = read(&words);
    let mut zone = matches
        .get_one::<String>("zone")
        .filter(|zone| !zone.is_empty())
        .cloned();
    let paths = paths("", &matches);
    if let Some((named, _)) = paths.iter().find_map(|path| in_zone(path)) {
        let mut replaced = 0;
        for path in &paths {
            let Some((_, rest)) = in_zone(path).filter(|(zone, _)| *zone == named) else {
                let why = "a command works in one zone; begin each of its paths with the same /zone:NAME\n";
                clap::Error::raw(ErrorKind::ArgumentConflict, why).exit();
            };
            for word in &mut words {
                replaced += usize::from(replace(word, path, &rest));
            }
        }
        if replaced != paths.len() {
            let why = "it is ambiguous which of the arguments are paths; select the zone with \
                 --zone instead\n";
            clap::Error::raw(ErrorKind::ArgumentConflict, why).exit();
        }
        (zone, matches) = (Some(named.to_owned()), read(&words));
    }
    (matches, zone)
}

/// Removes the zone from a URL.
pub(crate) fn of_node(url: &str) -> &str {
    let url = url.trim_end_matches('/');
    match url.rsplit_once("/zone:") {
        Some((node, _)) if !node.ends_with('/') => node,
        _ => url,
    }
}

/// Returns the arguments that are paths on the node, as the user typed them.
fn paths(command: &str, matches: &ArgMatches) -> Vec<String> {
    if let Some((command, matches)) = matches.subcommand() {
        return paths(command, matches);
    }
    let typed = matches
        .ids()
        .map(clap::Id::as_str)
        .filter(|id| matches.value_source(id) == Some(ValueSource::CommandLine));
    let of_argument = |id| {
        let is_path = matches.try_get_one::<RemotePath>(id).is_ok()
            || matches.try_get_one::<PastPath>(id).is_ok();
        let is_text = matches.try_get_one::<String>(id).is_ok();
        let has_two_sides = matches.try_get_one::<Location>(id).is_ok();
        let words = matches
            .get_raw(id)
            .into_iter()
            .flatten()
            .filter_map(|word| word.to_str());
        words.filter(move |word| {
            is_path
                || is_text && names_a_path(command, id, word)
                || has_two_sides && word.starts_with(MARK)
        })
    };
    typed.flat_map(of_argument).map(str::to_owned).collect()
}

/// Returns whether an argument that is parsed as a plain string is a path on the node.
fn names_a_path(command: &str, id: &str, word: &str) -> bool {
    match (command, id) {
        ("grep", "pattern") => false,
        ("search", "words") => in_zone(word).is_some(),
        ("mv", "to") | (_, "path" | "paths") => word != STANDARD,
        (_, "from" | "to" | "target" | "resource" | "pattern" | "patterns") => {
            word.starts_with('/') || word.starts_with(MARK)
        }
        _ => false,
    }
}

fn in_zone(path: &str) -> Option<(&str, String)> {
    let mark = if path.starts_with(MARK) { MARK } else { "" };
    let (zone, rest) = split_zone(&path[mark.len()..])?;
    Some((zone, format!("{mark}{rest}")))
}

/// Replaces `path` with `by` if the word is that path or `--flag=path`. Returns whether it did.
fn replace(word: &mut OsString, path: &str, by: &str) -> bool {
    let flag = word.to_str().and_then(|word| word.strip_suffix(path));
    if let Some(flag) =
        flag.filter(|flag| flag.is_empty() || flag.starts_with("--") && flag.ends_with('='))
    {
        *word = format!("{flag}{by}").into();
        return true;
    }
    false
}
