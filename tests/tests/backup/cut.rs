//! Tests that a backup has all zones as of one moment, and that the node knows when one has failed.

use std::process::{Command, Stdio};
use std::{fs, thread};

use nexus_tests::{Cli, Home, Polling};

use super::{Folder, fill, json, large, restored};

#[test]
fn a_backup_has_each_file_once_while_files_move_and_zones_come_and_go() {
    let (home, folder) = (Home::new(), Folder::new());
    let node = home.start();
    let cli = node.cli();
    // So many zones are copied before the cut. They lie between the two that change.
    for number in 0..15 {
        cli.ok(["zones", "create", &format!("idle{number}")]);
    }
    cli.ok("zones create a --at /a".split(' '));
    cli.ok("zones create z --at /z".split(' '));
    cli.ok(["write", "-p", "/z/hr/staff", "staff"]);
    let orders = Vec::from_iter((0..10).map(|number| format!("order{number}")));
    for order in &orders {
        node.http().write(&format!("/a/{order}"), "text").ok();
    }
    thread::scope(|scope| {
        scope.spawn(|| cli.ok_patiently(["backup", folder.name()]));
        scope.spawn(|| {
            cli.ok_patiently("--zone z zones split /hr".split(' '));
            cli.ok_patiently("zones destroy idle9 --confirm idle9".split(' '));
        });
        for order in &orders {
            cli.ok_patiently(["mv", &format!("/a/{order}"), &format!("/z/{order}")]);
        }
    });

    let new = restored(node.key(), &[], &[folder.name()]);
    let node = new.start();
    let cli = node.cli();
    let names = cli.ok(["ls", "/a"]) + &cli.ok(["ls", "/z"]);
    for order in &orders {
        assert_eq!(names.matches(order.as_str()).count(), 1, "{names}");
    }
    assert_eq!(cli.ok(["cat", "/z/hr/staff"]), "staff");
    assert_eq!(failure(&cli), "");
}

fn failure(cli: &Cli) -> String {
    let status = json(cli, &["backup", "status"]);
    status["error"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn a_failed_backup_shows_until_one_succeeds_in_its_destination() {
    let (home, folder, other) = (Home::new(), Folder::new(), Folder::new());
    let node = home.start();
    let cli = node.cli();
    cli.ok(["backup", folder.name()]);
    fill(&cli);

    // The client is killed while it waits to write a content of the second zone.
    let obstacle = folder.content(&large(2)).with_added_extension("part");
    fs::create_dir_all(obstacle.parent().unwrap()).unwrap();
    nexus_tests::run(Command::new("mkfifo").arg(&obstacle));
    let mut client = cli
        .command(["backup", folder.name()])
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    Polling::by_request().until("it has begun", || folder.content(&large(1)).exists());
    assert_eq!(failure(&cli), "");
    client.kill().unwrap();
    client.wait().unwrap();
    Polling::by_process().until("the node notices", || failure(&cli).contains("interrupted"));
    node.kill();
    let node = home.start();
    let cli = node.cli();
    assert!(failure(&cli).contains("interrupted"));

    fs::remove_file(&obstacle).unwrap();
    fs::create_dir(&obstacle).unwrap();
    cli.fails(["backup", folder.name()]);
    cli.ok(["backup", other.name()]);
    assert!(
        failure(&cli).contains("Is a directory"),
        "{}",
        failure(&cli)
    );
    let metrics = node.http().get("/metrics").ok().text();
    assert!(
        metrics.contains("\nnexus_backup_failures_total 2"),
        "{metrics}"
    );
    crate::doctor::wait_for_risk(&cli, "backup", folder.name());

    fs::remove_dir(obstacle).unwrap();
    cli.ok(["backup", folder.name()]);
    assert_eq!(failure(&cli), "");

    fs::write(folder.content(&large(1)), "damaged").unwrap();
    cli.fails(["backup", "check", folder.name()]);
    cli.ok(["backup", folder.name()]);
    assert!(failure(&cli).contains("is damaged"));
    fs::remove_file(folder.content(&large(1))).unwrap();
    cli.ok(["backup", folder.name(), "--check"]);
    assert_eq!(failure(&cli), "");
}
