use super::*;

#[test]
fn what_cargo_says_of_a_dependency_is_understood() {
    let kinds: Vec<Dependency> = serde_json::from_str(
        r#"[{"name":"a","kind":null},{"name":"b","kind":"dev"},{"name":"c","kind":"build"}]"#,
    )
    .expect("three kinds");
    assert!(
        kinds
            .iter()
            .map(|one| one.kind)
            .eq([Kind::Normal, Kind::Dev, Kind::Build])
    );
    assert!(serde_json::from_str::<Dependency>(r#"{"name":"a","kind":"odd"}"#).is_err());
}

#[test]
fn this_package_is_in_this_workspace() {
    let packages = Workspace::read()
        .expect("cargo metadata works here")
        .packages;
    let xtask = packages
        .iter()
        .find(|package| package.name == "xtask")
        .expect("it is a member");
    assert_eq!(xtask.manifest_path, "xtask/Cargo.toml");
    assert!(
        xtask
            .dependencies
            .iter()
            .any(|dependency| dependency.name == "clap")
    );
}
