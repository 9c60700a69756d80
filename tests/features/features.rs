//! Checks that the manifest of this package is complete.

use std::collections::BTreeSet;
use std::process::Command;

/// The packages that a selection builds, each with its features.
fn resolved(selection: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args([
            "tree",
            "--offline",
            "--prefix",
            "none",
            "--format",
            "{p} [{f}]",
        ])
        // With a target named, cargo keeps the dependencies of build scripts apart from the others.
        .args(["--target", "host-tuple"])
        .args(selection.split(' '))
        .output()
        .expect("cargo starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    let tree = String::from_utf8_lossy(&output.stdout);
    let lines = tree.lines().map(|line| line.trim_end_matches(" (*)"));
    lines
        .filter(|line| !line.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Selecting this package gives every dependency the features that `--workspace` gives it.
#[test]
fn the_features_are_those_of_the_whole_workspace() {
    let ours = resolved("--package nexus-features");
    let mut missing = resolved("--workspace");
    // A member of the workspace, which is listed with its path, is the same in every build unless it has features.
    missing.retain(|line| !(ours.contains(line) || line.contains(" (/") && line.ends_with(" []")));
    assert!(
        missing.is_empty(),
        "`cargo xtask test FILTER` would build these again with other features. \
         Add them, or what depends on them, to tests/features/Cargo.toml: {missing:#?}"
    );
}
