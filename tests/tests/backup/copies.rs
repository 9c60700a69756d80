//! Tests of restored and copied nodes that run beside their original.

use nexus_tests::{Cli, Home, Node, Polling, run, sh};

use super::{Folder, node_command, node_fails, restored, said};
use crate::automation::{Receiver, until};
use crate::federation::share_and_join;
use crate::sharing::{ok, refused};

/// Makes `branch` a site of the zone at `/team`, and mounts `/specs` there.
fn connect(hq: &Cli, branch: &Cli) {
    ok(hq, "zones create team --at /team");
    ok(hq, "zones consistency team eventual");
    let invitation = ok(hq, "zones share /team --replica");
    ok(
        branch,
        &format!("zones join {invitation} /team --replica --known-as branch"),
    );
    share_and_join(hq, "/specs", branch, "/specs");
    ok(branch, "write /team/kept text");
    await_file(hq, "/team/kept");
}

fn await_file(cli: &Cli, path: &str) {
    Polling::by_process().until(path, || cli.run(["cat", path]).status.success());
}

/// Waits until the peer refuses a node, and returns the command that it advises.
fn await_refusal(node: &Node<'_>) -> String {
    let mut error = String::new();
    Polling::by_process().until("the node is refused", || {
        error = said(&node.cli().run(["ls", "/specs"]));
        error.contains("two nodes have one identity")
    });
    error.split('`').nth(1).unwrap().replace("nexus ", "")
}

#[test]
fn a_copy_changes_nothing_around_the_original() {
    let (homes, backups, receiver) = (
        [(); 3].map(|()| Home::new()),
        Folder::new(),
        Receiver::start(),
    );
    let settings = [
        ("NEXUS_OUTBOUND_HOSTS", "127.0.0.1"),
        ("NEXUS_MOUNTABLE", "file:"),
    ];
    let (hq, live) = (homes[0].start(), homes[1].start_with(&settings));
    let (cli, store) = (live.cli(), tempfile::tempdir().unwrap());
    connect(&hq.cli(), &cli);
    ok(
        &cli,
        &format!("stores attach file://{} /store", store.path().display()),
    );
    ok(&cli, "write /store/kept text");
    ok(
        &cli,
        &format!("webhooks add ci {} --path /news", receiver.url),
    );
    cli.ok(["backup", backups.name()]);

    let restore = ["restore", backups.name(), "--copy"];
    let contents = format!("local:{}/objects", homes[1].data().display());
    let shared = [("NEXUS_OBJECT_STORE", &*contents)];
    node_fails(&homes[1], &[], &restore);
    assert!(node_fails(&homes[2], &shared, &restore).contains("without `object_store`"));
    let report = run(&mut node_command(&homes[2], &[], &restore));
    for part in [
        "site branch",
        "peer bob",
        "attached at /store",
        "webhook ci",
    ] {
        assert!(report.contains(part), "{report}");
    }
    let start = ["--listen", "127.0.0.1:0"];
    assert!(node_fails(&homes[2], &shared, &start).contains("without `object_store`"));

    homes[2].knows_admin_key(live.key());
    let node = homes[2].start_with(&settings);
    let copy = node.cli();
    ok(&copy, "rm /team/kept");
    for line in [
        "write /specs/new text",
        "rm /store/kept",
        "zones share /team --replica",
    ] {
        refused(&copy, line, "--copy");
    }
    refused(&copy, "zones leave team --force", "no other sites");
    refused(&copy, &format!("backup {}", backups.name()), "another node");
    let prune = format!("backup prune {} --keep 0", backups.name());
    refused(&copy, &prune, "--copy");
    ok(&copy, "zones unmount /specs");
    ok(&copy, "write -p /news/practice text");
    until(&copy, "webhooks deliveries ci --json", |it| {
        it.contains("--copy")
    });
    ok(&copy, "verify");

    ok(&cli, "write /specs/new text");
    ok(&cli, "write /team/later text");
    await_file(&hq.cli(), "/team/later");
    ok(&hq.cli(), "cat /team/kept");
    assert!(store.path().join("kept").exists());
    cli.ok(["backup", backups.name()]);
    node.kill();
    // A folder is pruned even if no node answers.
    ok(&copy, &prune);
    assert_eq!(cli.ok(["backup", "list", backups.name()]), "");
}

#[test]
fn a_copy_has_a_format_that_earlier_releases_refuse() {
    let (home, backups) = (Home::new(), Folder::new());
    let node = home.start();
    node.cli().ok(["backup", backups.name()]);
    let other = restored(node.key(), &[], &[backups.name(), "--copy"]);
    let copy = other.start();
    let cli = copy.cli();
    ok(&cli, "zones export root.nxa");
    let archive = std::fs::read(cli.folder().join("root.nxa")).unwrap();
    let row = archive.windows(7).position(|it| it == b"vformat").unwrap();
    // The row's revision is followed by its value of four bytes, which begins with the format.
    let mut rest = archive[row..][..24].windows(4);
    assert!(rest.any(|it| it == [0x1a, 4, 8, 14]));
}

#[test]
fn the_newer_of_two_nodes_is_refused_until_it_is_chosen_and_a_lost_one_is_replaced() {
    let (homes, backups) = ([(); 4].map(|()| Home::new()), Folder::new());
    let (node, live) = (homes[0].start(), homes[1].start());
    let hq = node.cli();
    connect(&hq, &live.cli());
    live.cli().ok(["backup", backups.name()]);
    for home in &homes[2..] {
        home.knows_admin_key(live.key());
    }
    assert!(live.stop().success());
    sh(
        homes[1].folder(),
        &format!("cp -a data {}", homes[2].data().display()),
    );

    let live = homes[1].start();
    let reader = homes[2].start_with(&[("NEXUS_READ_ONLY", "true")]);
    ok(&reader.cli(), "ls /specs");
    refused(&reader.cli(), "zones leave team --force", "read-only");
    reader.kill();

    let twin = homes[2].start();
    let choose = await_refusal(&twin);
    until(&hq, "zones status team", |it| {
        it.contains("Two nodes act as")
    });
    assert!(said(&hq.run(["doctor"])).contains("Two nodes act as the peer alice"));
    ok(&twin.cli(), "write /team/from-twin text");
    ok(&live.cli(), "write /team/from-live text");
    // This ends the long poll that began at the restart.
    ok(&hq, "write /team/from-hq text");
    await_file(&hq, "/team/from-live");
    hq.fails(["cat", "/team/from-twin"]);

    refused(&hq, "zones choose nobody", "such a node");
    ok(&hq, &choose);
    await_file(&hq, "/team/from-twin");
    ok(&twin.cli(), "write /specs/new text");
    await_refusal(&live);
    ok(&live.cli(), "zones leave team --force");

    twin.kill();
    let report = run(&mut node_command(
        &homes[3],
        &[],
        &["restore", backups.name()],
    ));
    assert!(
        report.contains("site branch") && report.contains("--copy"),
        "{report}"
    );
    let restored = homes[3].start();
    await_file(&restored.cli(), "/specs/new");
    await_file(&restored.cli(), "/team/from-twin");
}
