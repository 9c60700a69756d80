//! What people type from habit and the parser cannot take: `ls -lh`, `log -5`, `find -name`.

use std::ffi::OsString;

use clap::Command;

/// Respells such words. What is right as it stands is left alone.
pub(crate) fn translate(command: &mut Command, words: &mut Vec<OsString>) {
    let is_command = |word: &OsString| command.find_subcommand(word).is_some();
    let Some(at) = words.iter().skip(1).position(is_command) else {
        return;
    };
    let own = &words[at + 2..];
    let is_long = own.iter().any(|word| {
        let letters = word.to_str().and_then(letters);
        letters.is_some_and(|letters| letters.contains('l'))
    });
    let respell: fn(&str) -> Option<String> = match words[at + 1].to_str() {
        // Alone, `-h` asks for help.
        Some("ls") if is_long => |word| Some(format!("-{}", letters(word)?.replace('h', "l"))),
        Some("log") => |word| Some(format!("-n{}", letters(word)?.parse::<usize>().ok()?)),
        Some("find") => |word| {
            ["-name", "-type"]
                .contains(&word)
                .then(|| format!("-{word}"))
        },
        _ => return,
    };
    let respelled = own.iter().map(|word| {
        let other = word.to_str().and_then(respell);
        other.map_or_else(|| word.clone(), OsString::from)
    });
    let all: Vec<_> = words[..at + 2].iter().cloned().chain(respelled).collect();
    if all != *words && command.try_get_matches_from_mut(&*words).is_err() {
        *words = all;
    }
}

/// Of short options.
fn letters(word: &str) -> Option<&str> {
    word.strip_prefix('-').filter(|rest| !rest.starts_with('-'))
}
