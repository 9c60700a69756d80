//! Generates a manual page from a program's own help, so that the two cannot differ.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::shell::output;

pub(super) fn page(program: &Path, name: &str, version: &str) -> Result<String> {
    let help = output(program, ["--help"])?;
    let about = escaped(help.lines().next().unwrap_or(name));
    let mut page = format!(
        ".TH {} 1 \"\" \"Nexus {version}\"\n.SH NAME\n{name} \\- {about}\n",
        name.to_uppercase()
    );
    page.push_str(&section("DESCRIPTION", &help));
    let mut top: Vec<String> = commands(&help).collect();
    // `nexus --help` is only an overview. Its commands and its global options are help topics.
    if top.is_empty() {
        let options = output(program, ["help", "options"])?;
        page.push_str(&section("OPTIONS", &options));
        top = grouped_commands(&output(program, ["help", "all"])?);
    }
    ensure!(!top.is_empty(), "the help of {name} lists no commands");
    page.push_str(".SH COMMANDS\n");
    let mut ahead: Vec<Vec<String>> = top.into_iter().rev().map(|command| vec![command]).collect();
    while let Some(words) = ahead.pop() {
        let help = output(program, words.iter().map(String::as_str).chain(["--help"]))?;
        let title = escaped(&words.join(" "));
        page.push_str(&format!(
            ".SS {name} {title}\n.nf\n{}\n.fi\n",
            escaped(&without_global_options(&help))
        ));
        ahead.extend(
            commands(&help)
                .rev()
                .map(|command| [&words[..], &[command]].concat()),
        );
    }
    Ok(page)
}

/// Formats a section of the page whose text is shown verbatim.
fn section(heading: &str, text: &str) -> String {
    format!(".SH {heading}\n.nf\n{}\n.fi\n", escaped(text))
}

/// Returns the command names in the output of `nexus help all`, where each is on an indented line.
fn grouped_commands(all: &str) -> Vec<String> {
    all.lines()
        .filter_map(|line| line.strip_prefix("  ")?.split(' ').next())
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Returns the names in the `Commands:` or `Actions:` section of a help text.
fn commands(help: &str) -> impl DoubleEndedIterator<Item = String> {
    let list = help.split("\n\n").find_map(|part| {
        part.strip_prefix("Commands:\n")
            .or(part.strip_prefix("Actions:\n"))
    });
    let names = list
        .unwrap_or("")
        .lines()
        .filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names
        .filter(|name| !["", "help"].contains(name))
        .map(str::to_owned)
}

/// Removes the global options from a command's help, because the page lists them once at the top.
fn without_global_options(help: &str) -> String {
    let mut is_global = false;
    let lines = help.lines().filter(|line| {
        if line.starts_with(|c: char| !c.is_whitespace()) {
            is_global = *line == "Global options:";
        }
        !is_global
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Escapes text so that roff shows it verbatim.
fn escaped(text: &str) -> String {
    let line = |line: &str| {
        let line = line
            .trim_end()
            .replace('\\', "\\e")
            .replace('-', "\\-")
            .replace('\'', "\\(aq")
            .replace('`', "\\(ga");
        if line.starts_with('.') {
            format!("\\&{line}")
        } else {
            line
        }
    };
    text.trim_end()
        .lines()
        .map(line)
        .collect::<Vec<_>>()
        .join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_found_under_every_heading_of_help_all() {
        let all = "Getting started:\n  run     Run a command\n  status  Show the node\n\n\
                   Searching:\n  find-duplicates  Find files\n\n\
                   Run `nexus help COMMAND` to see the options of a command, with examples.\n";
        assert_eq!(grouped_commands(all), ["run", "status", "find-duplicates"]);
        assert_eq!(commands(all).count(), 0);
    }

    #[test]
    fn subcommands_are_found_in_the_help_of_a_command() {
        let help = "Usage: nexus keys <COMMAND>\n\n\
                    Commands:\n  create  Create a key\n          and print it\n  help    Print help";
        assert_eq!(commands(help).collect::<Vec<_>>(), ["create"]);
    }
}
