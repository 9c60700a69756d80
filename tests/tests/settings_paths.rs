//! Tests the expansion of `~` and environment variables in the paths of the node's configuration
//! and the command line's settings.

use std::fs;
use std::path::Path;
use std::process::Command;

use nexus_tests::{Home, Process, WAIT_MAX, binary, run};
use tempfile::TempDir;

/// Returns a command that starts a node in `folder/work` with this configuration, and with `folder`
/// as the home folder.
fn node(folder: &Path, configuration: &str) -> Command {
    fs::create_dir_all(folder.join("work")).expect("it is writable");
    fs::write(folder.join("node.toml"), configuration).expect("it is writable");
    let mut node = Command::new(binary("nexus-node"));
    node.current_dir(folder.join("work"))
        .env("HOME", folder)
        .env("STORES", folder.join("a$b"))
        .env_remove("MISSING")
        .arg("--config=~/node.toml");
    node
}

#[test]
fn a_node_keeps_its_data_where_the_expanded_paths_say() {
    let folder = TempDir::new().unwrap();
    let folder = folder.path();
    fs::create_dir(folder.join("a$b")).unwrap();
    let configuration = r#"listen = "127.0.0.1:0"
        data = "~/x"
        metastore = "redb:$STORES/meta.redb"
        object_store = "local:${STORES}/objects""#;
    let started = Process::start(&mut node(folder, configuration));
    started.wait_for_line("that it listens", WAIT_MAX, |line| {
        line.starts_with("listening on").then_some(())
    });
    started.terminate();
    for made in ["x/FORMAT", "a$b/meta.redb", "a$b/objects"] {
        assert!(folder.join(made).exists(), "{made}");
    }
    assert_eq!(fs::read_dir(folder.join("work")).unwrap().count(), 0);

    // The output of `config show` has the same meaning when it is used as the configuration file.
    let shown = run(node(folder, configuration).args(["config", "show"]));
    assert!(shown.contains("a$$b/meta.redb"), "{shown}");
    let again = run(node(folder, &shown).args(["config", "show"]));
    assert!(again.contains("a$$b/meta.redb"), "{again}");
}

#[test]
fn a_folder_that_an_earlier_version_named_with_a_tilde_is_not_left_behind() {
    let folder = TempDir::new().unwrap();
    fs::create_dir_all(folder.path().join("work/~/x")).unwrap();
    let refused = node(folder.path(), "data = '~/x'").output().unwrap();
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && said.contains("work/~/x"),
        "{said}"
    );
    assert!(!folder.path().join("x").exists());
}

#[test]
fn an_unset_variable_stops_the_node_and_is_named() {
    let folder = TempDir::new().unwrap();
    let mut node = node(folder.path(), r#"data = "$MISSING/x""#);
    let output = node.args(["config", "check"]).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success());
    for word in ["variable MISSING", "data", "node.toml"] {
        assert!(said.contains(word), "{said}");
    }
    run(node.env("NEXUS_DATA", "~/other"));
}

#[test]
fn the_command_line_expands_its_key_file_and_refuses_an_unknown_line_in_its_profile() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    fs::write(cli.folder().join("key"), node.key()).unwrap();
    let mut list = cli.command(["ls", "/"]);
    run(list
        .env_remove("NEXUS_API_KEY")
        .env("NEXUS_KEY_FILE", "~/key"));

    cli.ok(["profile", "save"]);
    let file = cli.folder().join(".config/nexus/profile.toml");
    let profile = fs::read_to_string(&file).unwrap();
    fs::write(&file, format!("{profile}zone = \"corp\"\n")).unwrap();
    let mut list = cli.command(["ls", "/"]);
    let output = list
        .env_remove("NEXUS_URL")
        .env_remove("NEXUS_API_KEY")
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        said.contains("zone") && !said.contains(node.key()),
        "{said}"
    );
}
