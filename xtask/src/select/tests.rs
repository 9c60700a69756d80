use super::*;
use crate::workspace::fixtures::{package, target};

/// Applies the filters to a fake workspace, in which the name of each target's root file lists its
/// test modules.
fn select(filters: &[&str]) -> Result<Selection> {
    let mut library = target("lib", "nexus_fs", "parse");
    library.doctest = true;
    let mut released = package("caller", vec![target("bin", "caller", "")]);
    released.manifest_path = "tests/released/caller/Cargo.toml".to_owned();
    let workspace = Workspace {
        packages: vec![
            package(
                "nexus-fs",
                vec![library, target("test", "fs", "backup undo")],
            ),
            package("nexus-node", vec![target("bin", "nexus-node", "")]),
            package(
                "nexus-tests",
                vec![target("test", "main", "backup released")],
            ),
            package("xtask", vec![target("bin", "xtask", "tidy")]),
            released,
        ],
        target_directory: "target".into(),
    };
    let read = |path: &str| {
        let module = |name| format!("mod {name} {{\n    #[test]\n    fn works() {{}}\n}}\n");
        Some(path.split_whitespace().map(module).collect::<String>())
    };
    Selection::new(filters, &workspace, &read)
}

#[test]
fn a_crate_selects_its_unit_tests_integration_tests_and_doctests() {
    let selection = select(&["nexus-fs"]).unwrap();
    let builds = ["-p nexus-fs --test fs", "-p nexus-fs --lib"];
    assert_eq!(selection.builds(Build::Default), builds);
    assert_eq!(
        selection.doctests(Build::Default).unwrap(),
        "-p nexus-fs --doc"
    );
    assert_eq!(selection.programs(Build::Default), None);
    assert_eq!(
        selection.filter(),
        "binary_id(=nexus-fs) | binary_id(=nexus-fs::fs)"
    );
}

#[test]
fn a_part_of_a_name_builds_only_the_targets_that_have_it() {
    let selection = select(&["undo::wor", "tidy::"]).unwrap();
    assert_eq!(
        selection.builds(Build::Default),
        ["-p nexus-fs -p xtask --bin xtask --test fs"]
    );
    assert_eq!(selection.doctests(Build::Default), None);
    assert_eq!(
        selection.filter(),
        "binary_id(=nexus-fs::fs) & test(~undo::wor) | binary_id(=xtask::bin/xtask) & test(~tidy::)"
    );
}

#[test]
fn a_crate_or_target_narrows_a_part_of_a_name() {
    for (filter, build) in [
        (
            "backup::",
            "-p nexus-fs -p nexus-tests --test fs --test main",
        ),
        ("main/backup::", "-p nexus-tests --test main"),
        ("nexus-fs/backup::", "-p nexus-fs --test fs"),
        ("fs", "-p nexus-fs --test fs"),
    ] {
        assert_eq!(select(&[filter]).unwrap().builds(Build::Default), [build]);
    }
}

#[test]
fn end_to_end_tests_get_the_programs_that_they_start() {
    let programs = |filter| select(&[filter]).unwrap().programs(Build::Default).unwrap();
    assert_eq!(
        programs("main/backup::"),
        "-p nexus-node -p nexus-tests --bin nexus-node --test main"
    );
    assert_eq!(
        programs("main"),
        "-p caller -p nexus-node -p nexus-tests --bin caller --bin nexus-node --test main"
    );
}

#[test]
fn a_filter_that_selects_nothing_is_an_error_even_beside_others() {
    for (filter, expected) in [
        ("nexus-fz", "there is no crate or test target `nexus-fz`"),
        ("mian/backup::", "test targets: fs, main"),
        ("bakup::", "no test has `bakup::` in its name"),
        ("main/undo::", "no test of `main` has `undo::` in its name"),
        ("nexus-node", "`nexus-node` has no tests of its own"),
        ("", "a filter is empty"),
    ] {
        let error = select(&["fs", filter]).unwrap_err().to_string();
        assert!(error.contains(expected), "{filter}: {error}");
    }
}

#[test]
fn the_full_build_replaces_only_the_node_of_end_to_end_tests() {
    let selection = select(&["main"]).unwrap();
    assert!(!selection.needs_full_build() && selection.builds(Build::Full).is_empty());
    assert_eq!(
        selection.programs(Build::Full).unwrap(),
        "-p nexus-node --bin nexus-node"
    );
}
