//! Runs the example as a user would, on a machine without `nexus-node`.

use std::process::Command;

use nexus_tests::{Cli, Process, WAIT_MAX, sh};

#[test]
fn a_program_with_its_own_drivers_is_a_whole_node() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let program = folder.path().join("acme");
    std::fs::hard_link(env!("CARGO_BIN_EXE_nexus-example-node"), &program).unwrap();
    let mut command = Command::new(program);
    command
        .env_clear()
        .envs([
            ("NEXUS_METASTORE", "acme:"),
            ("NEXUS_OBJECT_STORE", "acme:"),
            ("NEXUS_LISTEN", "127.0.0.1:0"),
        ])
        .current_dir(&folder);
    let printed = |node: &Process, label: &str| {
        node.wait_for_line(label, WAIT_MAX, |line| {
            line.strip_prefix(label).map(str::to_owned)
        })
    };
    let (node, text) = (Process::start(&mut command), "large ".repeat(100_000));
    let (url, key) = (
        printed(&node, "listening on "),
        printed(&node, "admin key: "),
    );
    let cli = Cli::new(&url, &key);
    cli.ok(["zones", "create", "team"]);
    cli.ok_with_input(["--zone", "team", "write", "/a"], text.as_bytes());
    cli.ok_with_input(
        ["write", "/a.pdf"],
        include_bytes!("../../samples/documents/contract.pdf"),
    );
    assert!(cli.ok(["cat", "--text", "/a.pdf"]).contains("the"));
    drop(node);

    let node = Process::start(&mut command);
    let cli = Cli::new(&printed(&node, "listening on "), &key);
    assert!(cli.ok(["--zone", "team", "cat", "/a"]) == text);
    let stores = sh(
        folder.path(),
        "find . -name acme.rows -o -name acme.blobs -o -name '*.redb' -o -name objects | sed 's|.*/||' | sort | xargs",
    );
    assert_eq!(stores.trim(), "acme.blobs acme.blobs acme.rows acme.rows");
}
