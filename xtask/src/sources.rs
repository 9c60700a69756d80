//! Finds the tests of a target in its source text, without compiling it.
//!
//! The text is assumed to be formatted by rustfmt, which `ci` checks.

use std::path::{Component, Path, PathBuf};

/// Returns the text of a file, given its path from the root of the checkout.
pub(crate) type Read<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Reads a file of the checkout.
pub(crate) fn read(path: &str) -> Option<String> {
    std::fs::read_to_string(crate::shell::root().join(path)).ok()
}

/// The macro `NAME_contract!` is defined in `NAME.rs` in this folder, and generates tests.
const CONTRACTS: &str = "crates/nexus-testkit/src";

/// The tests in the modules of one target.
#[derive(Default)]
pub(crate) struct Tests {
    /// Full names, such as `backup::a_restore_works`. For a contract macro this has the name of
    /// every test that it can generate, and may have a few more.
    pub(crate) names: Vec<String>,
    /// The files that have a doctest.
    pub(crate) doctests: Vec<String>,
}

/// Returns the tests of the target whose root module is the file `root`.
pub(crate) fn tests(root: &str, read: Read<'_>) -> Tests {
    let mut tests = Tests::default();
    let root = Path::new(root);
    tests.scan(root, &root.with_file_name(""), "", read);
    tests
}

impl Tests {
    /// Collects the tests of one module and its children. `folder` contains the files of the child
    /// modules. `prefix` is the module's path with a final `::`.
    fn scan(&mut self, file: &Path, folder: &Path, prefix: &str, read: Read<'_>) {
        let path = normalized(file);
        // Skip a module whose file is missing. The compiler reports that error.
        let Some(text) = read(&path) else { return };
        if has_doctest(&text) {
            self.doctests.push(path);
        }
        // The inline modules around the current line, each with its indentation.
        let mut inline: Vec<(usize, &str)> = Vec::new();
        let (mut is_test, mut other_file) = (false, None);
        for line in text.lines() {
            let code = line.trim_start();
            let indent = line.len() - code.len();
            let full = |name: &str| {
                let modules = inline.iter().flat_map(|(_, module)| [*module, "::"]);
                format!("{prefix}{}{name}", String::from_iter(modules))
            };
            if let Some(attribute) = code.strip_prefix("#[") {
                let name = attribute.split(['(', ']']).next().unwrap_or_default();
                is_test |= name == "test" || name.ends_with("::test");
                if attribute.starts_with("path = ") {
                    other_file = attribute.split('"').nth(1);
                }
            } else if let Some((name, _)) = declared(code, "fn").filter(|_| is_test) {
                self.names.push(full(name));
                is_test = false;
            } else if let Some((name, ";")) = declared(code, "mod") {
                let prefix = full(name) + "::";
                if let Some(other) = other_file.take() {
                    let file = file.with_file_name(other);
                    self.scan(&file, &file.with_file_name(""), &prefix, read);
                } else {
                    let mut folder = folder.to_owned();
                    folder.extend(inline.iter().map(|(_, module)| *module).chain([name]));
                    self.scan(&folder.with_extension("rs"), &folder, &prefix, read);
                }
            } else if let Some((name, " {")) = declared(code, "mod") {
                inline.push((indent, name));
            } else if let Some(contract) = invoked_contract(code) {
                let definition = read(&format!("{CONTRACTS}/{contract}.rs")).unwrap_or_default();
                let words = definition.split(|c| !is_name(c));
                let names = words.filter(|word| word.matches('_').count() >= 2);
                self.names.extend(names.map(full));
            } else if code == "}" && inline.last().is_some_and(|(at, _)| *at == indent) {
                inline.pop();
            }
        }
    }
}

pub(crate) fn is_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Returns the name that this line declares with `keyword`, and the rest of the line.
fn declared<'a>(code: &'a str, keyword: &str) -> Option<(&'a str, &'a str)> {
    let (word, rest) = code.split_once(' ')?;
    match word {
        "pub" | "pub(crate)" | "pub(super)" | "async" => declared(rest, keyword),
        _ if word == keyword => Some(rest.split_at(rest.find(|c| !is_name(c))?)),
        _ => None,
    }
}

fn invoked_contract(code: &str) -> Option<&str> {
    let code = code.strip_prefix("nexus_testkit::").unwrap_or(code);
    let (name, _) = code.split_once("_contract!")?;
    name.chars().all(is_name).then_some(name)
}

/// Returns whether a doc comment has a code block that rustdoc would compile.
fn has_doctest(text: &str) -> bool {
    let (mut fenced, mut after_blank) = (false, false);
    for line in text.lines().map(str::trim_start) {
        let Some(comment) = line.strip_prefix("///").or(line.strip_prefix("//!")) else {
            after_blank = false;
            continue;
        };
        if let Some(info) = comment.trim_start().strip_prefix("```") {
            let is_rust = |tag: &str| {
                ["", "rust", "no_run", "should_panic", "compile_fail"].contains(&tag)
                    || tag.starts_with("edition")
            };
            let first = info.trim().split([',', ' ']).next();
            if !fenced && first.is_some_and(is_rust) && !info.contains("ignore") {
                return true;
            }
            fenced = !fenced;
        } else if !fenced && after_blank && comment.starts_with("     ") {
            return true;
        }
        after_blank = comment.is_empty();
    }
    false
}

/// Returns the path with its `..` components resolved.
fn normalized(path: &Path) -> String {
    let mut normal = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => _ = normal.pop(),
            part => normal.push(part),
        }
    }
    normal.display().to_string()
}

#[cfg(test)]
mod tests;
