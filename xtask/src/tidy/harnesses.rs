//! Checks that a library enables its test harness and doctests exactly if it has such tests. With
//! them disabled, its tests would silently not run. With them enabled but no tests, the crate would
//! be compiled again for nothing.

use super::{Finding, Tree};
use crate::sources;
use crate::workspace::Package;

pub(super) fn findings(package: &Package, tree: &Tree) -> Vec<Finding> {
    let read = |path: &str| tree.file(path).map(|file| file.text.clone());
    let mut messages = Vec::new();
    for target in &package.targets {
        let tests = sources::tests(&target.src_path, &read);
        let (name, is_library) = (&target.name, target.kind() == "lib");
        match tests.names.first() {
            Some(test) if !target.test => messages.push(format!(
                "the test `{test}` never runs: set `test = true` for the target {name}"
            )),
            None if target.test && is_library => messages.push(format!(
                "{name} has no unit tests: set `test = false` under `[lib]` to save a build"
            )),
            _ => {}
        }
        match tests.doctests.first() {
            Some(file) if !target.doctest && is_library => messages.push(format!(
                "a doctest in {file} never runs: remove `doctest = false` under `[lib]`"
            )),
            None if target.doctest => messages.push(format!(
                "{name} has no doctests: set `doctest = false` under `[lib]` to save a run of rustdoc"
            )),
            _ => {}
        }
    }
    let finding = |message| Finding::in_file(&package.manifest_path, message);
    messages.into_iter().map(finding).collect()
}

#[cfg(test)]
mod tests;
