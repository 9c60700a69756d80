//! Checks the layout of each crate: its folder, its lint settings and, for a driver, its standard
//! files.

use super::layers::REFERENCE_DRIVER;
use super::{Finding, Tree};
use crate::workspace::Package;

/// Returns the layout problems of this package.
pub(super) fn findings(package: &Package, tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    findings.extend(folder(package));
    findings.extend(lints(package, tree));
    findings.extend(driver_files(package, tree));
    findings.extend(node_size(package, tree));
    findings
}

fn node_size(package: &Package, tree: &Tree) -> Option<Finding> {
    const LINES_MAX: usize = 4_000;
    let files = tree.files.iter().filter(|_| package.name == "nexus-node");
    let source = files.filter(|file| file.path.starts_with("crates/nexus-node/src/"));
    let lines: usize = source.map(|file| file.lines().count()).sum();
    (lines > LINES_MAX).then(|| {
        let message = format!(
            "the node has {lines} lines of source and may have {LINES_MAX}, because it only \
             assembles; move logic to nexus-config, nexus-backends, nexus-host or a driver"
        );
        Finding::in_file(&package.manifest_path, message)
    })
}

fn folder(package: &Package) -> Option<Finding> {
    let expected = match package.name.as_str() {
        "xtask" => "xtask/Cargo.toml".to_owned(),
        "nexus-tests" => "tests/Cargo.toml".to_owned(),
        "nexus-bench" => "tests/bench/Cargo.toml".to_owned(),
        "nexus-nemesis" => "tests/nemesis/Cargo.toml".to_owned(),
        "nexus-peers" => "tests/peers/Cargo.toml".to_owned(),
        "nexus-tenants" => "tests/tenants/Cargo.toml".to_owned(),
        "nexus-features" => "tests/features/Cargo.toml".to_owned(),
        "nexus-example-node" => "tests/example-node/Cargo.toml".to_owned(),
        name => format!("crates/{name}/Cargo.toml"),
    };
    (package.manifest_path != expected).then(|| {
        let message = format!(
            "this package belongs in {expected}, because each crate's folder is named after \
             the crate"
        );
        Finding::in_file(&package.manifest_path, message)
    })
}

fn lints(package: &Package, tree: &Tree) -> Option<Finding> {
    let manifest = tree
        .file(&package.manifest_path)?
        .text
        .parse::<toml::Table>()
        .ok()?;
    let inherited = manifest
        .get("lints")
        .and_then(|lints| lints.get("workspace")?.as_bool());
    (inherited != Some(true)).then(|| {
        let message =
            "add `[lints]` with `workspace = true`, so that every crate has the same lints";
        Finding::in_file(&package.manifest_path, message)
    })
}

fn driver_files(package: &Package, tree: &Tree) -> Vec<Finding> {
    // The reference driver is exempt. It implements every kind of store, and has no settings or
    // errors of its own.
    if !package.name.starts_with("nexus-driver-") || package.name == REFERENCE_DRIVER {
        return Vec::new();
    }
    // A driver without a test harness is tested from another package.
    let is_tested_elsewhere = package
        .targets
        .iter()
        .any(|it| it.kind() == "lib" && !it.test);
    ["lib.rs", "config.rs", "driver.rs", "error.rs", "tests.rs"]
        .iter()
        .filter(|file| **file != "tests.rs" || !is_tested_elsewhere)
        .map(|file| format!("crates/{}/src/{file}", package.name))
        .filter(|path| !tree.has(path))
        .map(|path| {
            let message = format!(
                "{path} is missing; every driver has the same files, so that all drivers \
                 are laid out alike"
            );
            Finding::in_file(&package.manifest_path, message)
        })
        .collect()
}

#[cfg(test)]
mod tests;
