//! The `tidy` command, which checks the repository's rules that the compiler does not enforce. Each
//! finding explains the reason for its rule.

mod audience;
mod circles;
mod crates;
mod harnesses;
mod imports;
mod insides;
mod layers;
mod links;
mod modules;
mod protocols;
mod text;

use std::fmt;
use std::path::Path;

use anyhow::{Context, Result, bail};

use crate::console::VENDOR;
use crate::shell::{output, root};
use crate::workspace::Workspace;

/// Checks the whole repository and prints the findings.
pub(crate) fn check() -> Result<()> {
    let tree = Tree::read(&root())?;
    let packages = Workspace::read()?.packages;
    let mut findings: Vec<Finding> = Vec::new();
    for file in tree.files.iter().filter(|it| !it.path.starts_with(VENDOR)) {
        findings.extend(text::findings(file));
        findings.extend(protocols::findings(file));
        findings.extend(audience::finding(file));
        findings.extend(links::findings(file, &tree));
    }
    findings.extend(circles::findings(&tree));
    findings.extend(insides::findings(&tree));
    // Packages written against an earlier release are never changed, so these rules skip them.
    for package in packages.iter().filter(|package| !package.is_released()) {
        findings.extend(crates::findings(package, &tree));
        findings.extend(harnesses::findings(package, &tree));
        findings.extend(layers::findings(package));
    }
    for finding in &findings {
        println!("{finding}");
    }
    if !findings.is_empty() {
        bail!(
            "tidy found {} problems; they are listed above",
            findings.len()
        );
    }
    Ok(())
}

/// One violation of a rule.
#[derive(Debug, PartialEq, Eq)]
struct Finding {
    path: String,
    /// The line number, starting at 1. A value of 0 refers to the whole file.
    line: usize,
    message: String,
}

impl Finding {
    fn in_file(path: &str, message: impl Into<String>) -> Self {
        Self::at(path, 0, message)
    }

    fn at(path: &str, line: usize, message: impl Into<String>) -> Self {
        Self {
            path: path.to_owned(),
            line,
            message: message.into(),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(out, "{}: {}", self.path, self.message),
            line => write!(out, "{}:{line}: {}", self.path, self.message),
        }
    }
}

/// A file that git tracks or would add. `path` is relative to the root of the checkout.
struct SourceFile {
    path: String,
    text: String,
}

impl SourceFile {
    fn name(&self) -> &str {
        self.path
            .rsplit('/')
            .next()
            .expect("splitting yields at least one part")
    }

    fn is_rust(&self) -> bool {
        self.path.ends_with(".rs")
    }

    /// Returns the lines with their numbers, starting at 1.
    fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        self.text
            .lines()
            .enumerate()
            .map(|(index, line)| (index + 1, line))
    }
}

/// The files of the checkout. A binary file has an empty text, so that links to it are still checked.
struct Tree {
    files: Vec<SourceFile>,
}

impl Tree {
    fn read(root: &Path) -> Result<Self> {
        let listing = output(
            "git",
            [
                "ls-files",
                "-z",
                "--cached",
                "--others",
                "--exclude-standard",
            ],
        )?;
        let mut files = Vec::new();
        for path in listing.split_terminator('\0') {
            let bytes = match std::fs::read(root.join(path)) {
                Ok(bytes) => bytes,
                // The file was deleted but is still in git's index.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
                // A symbolic link to a folder, whose files are checked where they are.
                Err(error) if error.kind() == std::io::ErrorKind::IsADirectory => continue,
                Err(error) => return Err(error).with_context(|| format!("could not read {path}")),
            };
            files.push(SourceFile {
                path: path.to_owned(),
                text: String::from_utf8(bytes).unwrap_or_default(),
            });
        }
        Ok(Self { files })
    }

    fn file(&self, path: &str) -> Option<&SourceFile> {
        self.files.iter().find(|file| file.path == path)
    }

    /// Returns whether `path` is a file, or a folder that contains a file.
    fn has(&self, path: &str) -> bool {
        let folder = format!("{path}/");
        path.is_empty()
            || self
                .files
                .iter()
                .any(|file| file.path == path || file.path.starts_with(&folder))
    }
}

#[cfg(test)]
mod tests;
