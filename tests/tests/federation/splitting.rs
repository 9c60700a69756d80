//! Tests turning a directory into a zone.

use std::sync::atomic::{AtomicBool, Ordering};

use nexus_tests::Home;

use super::lines;
use crate::sharing::{key, ok, refused};

#[test]
fn paths_roles_and_earlier_history_stay() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    let [ann, bob, eve] = ["ann", "bob", "eve"].map(|name| node.cli_with(&key(&node, name)));
    ok(&ann, "write -p /team/open/f one");
    let first = node.http().revision();
    ok(&ann, "write /team/open/f two");
    ok(&ann, "ln /team/open/f /team/same");
    ok(&ann, "ln -s open/f /team/link");
    ok(&ann, "write -p /team/board/minutes secret");
    ok(&ann, "restrict /team/board");
    ok(&ann, "share /team/board --with bob");
    let before = [&ann, &bob, &eve].map(|cli| ok(cli, "ls -R /"));

    ok(&admin, "zone split /team");
    assert_eq!(ok(&admin, "cat /zone:team/open/f"), "two");
    assert_eq!([&ann, &bob, &eve].map(|cli| ok(cli, "ls -R /")), before);
    assert_eq!(ok(&eve, &format!("cat /team/open/f --at {first}")), "one");
    ok(&eve, "write /team/open/f three");
    assert_eq!(ok(&eve, "cat /team/link"), "three");
    assert_eq!(ok(&eve, "cat /team/same"), "three");
    assert_eq!(ok(&bob, "cat /team/board/minutes"), "secret");
    bob.fails(["write", "/team/board/minutes", "x"]);
    refused(&eve, "cat /team/board/minutes", "no such file");

    ok(&ann, "share /team/board --with eve");
    assert_eq!(ok(&eve, "cat /team/board/minutes"), "secret");
    ok(&admin, "share /team --with eve --as denied");
    eve.fails(format!("cat /team/open/f --at {first}").split(' '));
    for zone in ["root", "team"] {
        assert!(ok(&admin, &format!("verify --zone {zone}")).contains("all is well"));
    }
}

/// A crash skips more revisions than the new zone can make up for with empty commits.
#[test]
fn a_zone_with_many_revisions_can_be_split() {
    let home = Home::new();
    let node = home.start();
    ok(&node.cli(), "write -p /team/f one");
    node.kill();
    let node = home.start();
    let admin = node.cli();
    ok(&admin, "write /team/f two");
    assert!(node.http().revision() > 50_000);

    ok(&admin, "zone split /team");
    assert_eq!(ok(&admin, "cat /zone:team/f"), "two");
    ok(&admin, "write /team/f three");
    assert_eq!(ok(&admin, "cat /team/f"), "three");
}

#[test]
fn no_write_is_lost_or_refused_during_a_split() {
    let home = Home::new();
    let node = home.start();
    let (cli, is_split) = (node.cli(), AtomicBool::new(false));
    for number in 0..50 {
        node.http().write(&format!("/team/old/{number}"), "x").ok();
    }
    let written = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let (http, mut count, mut after) = (node.http(), 0, 0);
            while after < 3 {
                after += usize::from(is_split.load(Ordering::Acquire));
                count += 1;
                http.write(&format!("/team/new/{count}"), "x").ok();
                http.write("/team/count", count.to_string()).ok();
                assert_eq!(http.read("/team/count").ok().text(), count.to_string());
            }
            count
        });
        let split = cli.run(["zone", "split", "/team"]);
        is_split.store(true, Ordering::Release);
        assert!(split.status.success(), "{split:?}");
        writer.join().unwrap()
    });
    assert_eq!(lines(&cli, "ls /zone:team/new").len(), written);
    assert_eq!(lines(&cli, "ls /team/old").len(), 50);
}
