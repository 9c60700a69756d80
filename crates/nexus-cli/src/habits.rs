//! Rewrites what people type from habit into a form that the argument parser accepts: `ls -lh`,
//! `du -sh`, `log -5`, `find -name`, `snapshots` without `list`, and `search status code`.

use std::ffi::OsString;

use clap::Command;
use clap::error::ErrorKind;

use crate::location::MARK;
use crate::usage;

/// Rewrites the command line if it has one of these forms.
pub(crate) fn translate(nexus: &mut Command, words: &mut Vec<OsString>) {
    let Some(at) = position(nexus, words) else {
        return;
    };
    let Some(own) = nexus.find_subcommand(&words[at]) else {
        return;
    };
    let name = own.get_name().to_owned();
    let rewritten = match name.as_str() {
        "ls" | "du" | "log" | "history" | "find" => unix_options(nexus, &name, words, at),
        "search" => status_as_a_word(nexus, words, at),
        // Without a path, the singular of `versions` asks for the version of the program.
        "versions" if words[at..] == ["version"] => Some(inserted(&words[..at], at, "--version")),
        _ => listing(nexus, words, at),
    };
    if let Some(rewritten) = rewritten {
        *words = rewritten;
    }
}

/// The index of the command's name: the first word that is neither an option nor its value.
pub(crate) fn position(nexus: &Command, words: &[OsString]) -> Option<usize> {
    let takes_value = |long: &str| {
        let mut options = nexus.get_arguments();
        options.any(|option| option.get_long() == Some(long) && option.get_action().takes_values())
    };
    let mut at = 1;
    loop {
        let word = words.get(at)?.to_string_lossy();
        if !word.starts_with('-') {
            return Some(at);
        }
        at += 1 + usize::from(word.strip_prefix("--").is_some_and(takes_value));
    }
}

/// Respells the options of the Unix tool of the same name, unless the words parse as they are.
fn unix_options(
    nexus: &mut Command,
    name: &str,
    words: &[OsString],
    at: usize,
) -> Option<Vec<OsString>> {
    let (head, own) = words.split_at(at + 1);
    let is_long = own.iter().any(|word| {
        let letters = word.to_str().and_then(letters);
        letters.is_some_and(|letters| letters.contains('l'))
    });
    let respell: fn(&str) -> Option<String> = match name {
        // Alone, `-h` asks for help.
        "ls" if is_long => |word| Some(format!("-{}", letters(word)?.replace('h', "l"))),
        "du" if own != ["-h"] => |word| Some(format!("-{}", letters(word)?.replace('h', "s"))),
        "log" | "history" => |word| Some(format!("-n{}", letters(word)?.parse::<usize>().ok()?)),
        "find" => |word| {
            ["-name", "-type"]
                .contains(&word)
                .then(|| format!("-{word}"))
        },
        _ => return None,
    };
    let respelled = own.iter().map(|word| {
        let other = word.to_str().and_then(respell);
        other.map_or_else(|| word.clone(), OsString::from)
    });
    let all: Vec<OsString> = head.iter().cloned().chain(respelled).collect();
    (all != words && nexus.try_get_matches_from_mut(words).is_err()).then_some(all)
}

/// Turns `search status WORDS` into a search for all of those words. `search status` remains the
/// subcommand if it is followed only by options and at most one path.
fn status_as_a_word(nexus: &mut Command, words: &[OsString], at: usize) -> Option<Vec<OsString>> {
    if words.get(at + 1)? != "status" {
        return None;
    }
    let search = inserted(words, at + 1, "--words");
    let matches = nexus.try_get_matches_from_mut(&search).ok()?;
    let own = matches.subcommand_matches("search")?;
    let query: Vec<&String> = own.get_many::<String>("words")?.collect();
    let is_path =
        |word: &str| word == "." || ["/", "./", MARK].iter().any(|mark| word.starts_with(mark));
    let is_search = match query[..] {
        [_] => false,
        [_, second] => !is_path(second),
        _ => true,
    };
    is_search.then_some(search)
}

/// Inserts `list` after the name of a collection that has no subcommand after it.
///
/// The plural may also be followed by the options or the path that `list` takes. The singular may
/// not, because `snapshot /docs` reads like a request to create a snapshot.
fn listing(nexus: &mut Command, words: &[OsString], at: usize) -> Option<Vec<OsString>> {
    let own = nexus.find_subcommand(&words[at])?;
    let is_subcommand = |word: &OsString| own.find_subcommand(word).is_some();
    let rest = &words[at + 1..];
    if own.find_subcommand("list").is_none() || rest.iter().any(is_subcommand) {
        return None;
    }
    let is_plural = words[at] == own.get_name();
    let error = nexus.try_get_matches_from_mut(words).err()?;
    let begins_with = |mark: char| rest[0].to_string_lossy().starts_with(mark);
    let is_misspelt = error.kind() == ErrorKind::InvalidSubcommand;
    let means_list = rest.is_empty()
        || usage::lacks_subcommand(&error)
        || is_plural && (begins_with('/') || begins_with('-') && !is_misspelt);
    let list = inserted(words, at + 1, "list");
    (means_list && nexus.try_get_matches_from_mut(&list).is_ok()).then_some(list)
}

fn inserted(words: &[OsString], at: usize, word: &str) -> Vec<OsString> {
    let mut all = words.to_vec();
    all.insert(at, word.into());
    all
}

/// The letters of a group of short options, such as `lh` of `-lh`.
fn letters(word: &str) -> Option<&str> {
    word.strip_prefix('-').filter(|rest| !rest.starts_with('-'))
}

#[cfg(test)]
mod tests;
