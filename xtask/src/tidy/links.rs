//! Checks that the relative links in Markdown files are not broken.

use super::{Finding, SourceFile, Tree};

/// Returns one finding for each link in a Markdown file whose target file or heading does not
/// exist.
pub(super) fn findings(file: &SourceFile, tree: &Tree) -> Vec<Finding> {
    if !file.path.ends_with(".md") {
        return Vec::new();
    }
    let mut findings = Vec::new();
    for (number, line) in prose(file) {
        for target in targets(line).filter(|target| !leads_outside(target)) {
            if let Some(reason) = broken(file, target, tree) {
                let message = format!("the link `{target}` is broken: {reason}");
                findings.push(Finding::at(&file.path, number, message));
            }
        }
    }
    findings
}

fn broken(file: &SourceFile, target: &str, tree: &Tree) -> Option<String> {
    let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = if path.is_empty() {
        file.path.clone()
    } else {
        resolve(&file.path, path)
    };
    if !tree.has(&path) {
        return Some(format!("there is no {path}"));
    }
    let has_heading = match tree.file(&path) {
        Some(document) if path.ends_with(".md") => prose(document)
            .filter_map(|(_, line)| line.strip_prefix('#'))
            .any(|heading| slug(heading) == anchor),
        _ => true,
    };
    (!anchor.is_empty() && !has_heading).then(|| format!("{path} has no heading `{anchor}`"))
}

/// Returns the lines outside fenced code blocks.
fn prose(file: &SourceFile) -> impl Iterator<Item = (usize, &str)> {
    let mut fenced = false;
    file.lines().filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        fenced ^= is_fence;
        !fenced && !is_fence
    })
}

/// Returns the link targets in a line, which are the text inside `](…)`.
fn targets(line: &str) -> impl Iterator<Item = &str> {
    line.split("](")
        .skip(1)
        .filter_map(|rest| rest.split([')', ' ']).next())
}

fn leads_outside(target: &str) -> bool {
    target.contains("://") || target.starts_with("mailto:")
}

/// Resolves `target`, a link in the file `from`, to a path relative to the root of the checkout.
fn resolve(from: &str, target: &str) -> String {
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            name => parts.push(name),
        }
    }
    parts.join("/")
}

/// Returns the anchor that GitHub generates for a heading.
fn slug(heading: &str) -> String {
    let kept = heading.trim_start_matches('#').trim().to_lowercase();
    kept.chars()
        .filter(|letter| letter.is_alphanumeric() || matches!(letter, ' ' | '-' | '_'))
        .map(|letter| if letter == ' ' { '-' } else { letter })
        .collect()
}

#[cfg(test)]
mod tests;
