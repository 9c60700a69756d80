//! A manual page made of a program's own help, so that the two cannot differ.

use std::path::Path;

use anyhow::Result;

use crate::shell::output;

pub(super) fn page(program: &Path, name: &str, version: &str) -> Result<String> {
    let help = output(program, ["--help"])?;
    let about = escaped(help.lines().next().unwrap_or(name));
    let mut page = format!(
        ".TH {} 1 \"\" \"Nexus {version}\"\n.SH NAME\n{name} \\- {about}\n",
        name.to_uppercase()
    );
    page.push_str(&format!(
        ".SH DESCRIPTION\n.nf\n{}\n.fi\n.SH COMMANDS\n",
        escaped(&help)
    ));
    let mut ahead: Vec<Vec<String>> = commands(&help).rev().map(|command| vec![command]).collect();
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

/// Those that a help lists.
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

/// They stand once, at the top.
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

/// Text that roff shows as it is.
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
