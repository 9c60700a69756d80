//! Builds the graph of imports between the modules of each crate.

use std::collections::{BTreeMap, BTreeSet};

use super::imports::imports;
use super::{SourceFile, Tree};

/// The path of a module within its crate. The path of the crate's root is empty.
pub(super) type Module = Vec<String>;
/// A map from each module to the modules that it imports.
pub(super) type Graph = BTreeMap<Module, BTreeSet<Module>>;

/// Returns the import graph of each crate, keyed by the crate's folder.
pub(super) fn graphs(tree: &Tree) -> BTreeMap<&str, Graph> {
    let mut crates: BTreeMap<&str, Vec<&SourceFile>> = BTreeMap::new();
    for file in tree.files.iter().filter(|file| is_production(&file.path)) {
        let (package, _) = file.path.split_once("/src/").expect("checked");
        crates.entry(package).or_default().push(file);
    }
    let graphs = crates.into_iter();
    graphs.map(|(name, files)| (name, graph(&files))).collect()
}

/// Returns whether `path` is library code. Tests and `main.rs` are exempt from the import rules.
pub(super) fn is_production(path: &str) -> bool {
    path.ends_with(".rs")
        && path.contains("/src/")
        && !path.ends_with("/tests.rs")
        && !path.contains("/tests/")
        && !path.ends_with("/main.rs")
}

pub(super) fn without_tests(text: &str) -> &str {
    let tests = text.find("#[cfg(test)]\nmod tests {");
    &text[..tests.unwrap_or(text.len())]
}

fn module_of(path: &str) -> Module {
    let (_, inside) = path
        .split_once("/src/")
        .expect("a source file is under src/");
    let inside = inside.trim_end_matches(".rs");
    match inside {
        "lib" => Vec::new(),
        inside => inside.split('/').map(str::to_owned).collect(),
    }
}

pub(super) fn graph(files: &[&SourceFile]) -> Graph {
    let modules: BTreeSet<Module> = files.iter().map(|file| module_of(&file.path)).collect();
    let edges = files.iter().map(|file| {
        let from = module_of(&file.path);
        let paths = imports(without_tests(&file.text)).into_iter();
        let targets = paths.filter_map(|path| target(&modules, &from, path));
        let targets = targets.filter(|to| !from.starts_with(to));
        let targets = targets.collect();
        (from, targets)
    });
    edges.collect()
}

/// Returns the module that an import path refers to, if it is in this crate.
fn target(modules: &BTreeSet<Module>, from: &Module, path: Vec<String>) -> Option<Module> {
    let mut rest = &path[..];
    let mut full = match rest.first()?.as_str() {
        "crate" => {
            rest = &rest[1..];
            Vec::new()
        }
        "super" | "self" => {
            let mut base = from.clone();
            while let Some(step @ ("super" | "self")) = rest.first().map(String::as_str) {
                if step == "super" {
                    base.pop();
                }
                rest = &rest[1..];
            }
            base
        }
        child => {
            let mut below = from.clone();
            below.push(child.to_owned());
            modules.contains(&below).then(|| from.clone())?
        }
    };
    full.extend_from_slice(rest);
    while !full.is_empty() && !modules.contains(&full) {
        full.pop();
    }
    Some(full)
}
