use super::*;

/// Returns the packages that a selection depends on, each with its features.
fn resolved(selection: &str) -> BTreeSet<String> {
    // With a target named, cargo keeps the dependencies of build scripts apart from the others.
    let command =
        format!("tree --prefix none --format {{p}}[{{f}}] --target host-tuple {selection}");
    let tree = output("cargo", command.split(' ')).unwrap();
    let lines = tree.lines().map(|line| line.trim_end_matches(" (*)"));
    // A member of the workspace, which is listed with its path, is the same in every build unless it has features.
    let varies = |line: &&str| !(line.is_empty() || line.contains(" (/") && line.ends_with("[]"));
    lines.filter(varies).map(str::to_owned).collect()
}

fn names<'a>(packages: impl IntoIterator<Item = &'a String>) -> Vec<&'a str> {
    Vec::from_iter(packages.into_iter().filter_map(|it| it.split(' ').next()))
}

#[test]
fn no_selection_of_tests_builds_a_library_again() {
    let workspace = Workspace::read().unwrap();
    for build in [Build::Default, Build::Full] {
        let (features, packages) = (build.features(), build.packages(&workspace));
        let missing = &resolved(&format!("{features} {packages}")) - &resolved(features);
        assert!(
            missing.is_empty(),
            "add these, or what depends on them, to tests/features/Cargo.toml: {missing:#?}"
        );
    }
}

#[test]
fn the_full_build_reuses_the_default_build() {
    let changed = &resolved(Build::Default.features()) - &resolved(Build::Full.features());
    assert_eq!(
        names(&changed),
        ["nexus-backends", "nexus-features", "nexus-node"]
    );
}

#[test]
fn the_default_build_compiles_no_large_optional_library() {
    let packages = Build::Default.packages(&Workspace::read().unwrap());
    let compiled = resolved(&packages.replace("-p nexus-features ", ""));
    for large in [
        "aws-sdk-s3",
        "azure_core",
        "fred",
        "google-cloud-storage",
        "raft",
        "rten",
    ] {
        assert!(!names(&compiled).contains(&large), "{large}");
    }
}

#[test]
fn the_builds_have_what_tests_start_and_what_has_no_harness() {
    let workspace = Workspace::read().unwrap();
    let builds = [Build::Default, Build::Full].map(|it| it.all_targets(&workspace) + " ");
    for built in [
        "--bin nexus ",
        "--bin nexus-node ",
        "--bin released-caller ",
        "--bench handles ",
    ] {
        assert!(builds[0].contains(built), "{built}: {builds:?}");
    }
    assert!(builds[1].contains("--bin nexus-node "), "{builds:?}");
    for only_checked in [
        "--bin nexus-bench",
        "--bin nexus-nemesis",
        "--bin nexus-peers",
        "conformance",
    ] {
        assert!(
            !builds.concat().contains(only_checked),
            "{only_checked}: {builds:?}"
        );
    }
}
