//! Tests access to the forks that Nexus creates for runs. `nexus fork` with the name of a run fork
//! sends the same request as `nexus run --on`, so these tests need no mount.

use nexus_tests::{Cli, Home, Node};

use super::{key, ok, refused};

const SECRET: &str = "ninety-thousand";

/// Creates the test directories and returns the keys of Hana, Bob and Eve. `/hr` is restricted to
/// Hana and Bob, and `/hr/board` to Hana.
fn office(node: &Node<'_>) -> [String; 3] {
    let keys = ["hana", "bob", "eve"].map(|name| key(node, name));
    for line in [
        &format!("write -p /hr/pay {SECRET}"),
        "write -p /hr/board/minutes merger",
        "restrict /hr",
        "restrict /hr/board",
        "share /hr --with hana --as owner",
        "share /hr --with bob --as editor",
        "share /hr/board --with hana --as editor",
    ] {
        ok(&node.cli(), line);
    }
    keys
}

/// Returns a command's standard output and standard error, whether or not it fails.
fn said(cli: &Cli, line: &str) -> String {
    let output = cli.run(line.split(' '));
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
fn a_run_fork_is_its_makers_alone_also_in_history_and_after_a_restart() {
    let home = Home::new();
    let node = home.start();
    let keys = office(&node);
    let hana = node.cli_with(&keys[0]);
    let before = node.http().revision();
    ok(&hana, "fork /hr /hr.run-tidy");
    ok(&hana, "write /hr.run-tidy/note done");
    ok(&node.cli(), "snapshot create / during");
    let check = |node: &Node<'_>| {
        for other in keys[1..].iter().map(|key| node.cli_with(key)) {
            for line in [
                "ls -R /",
                "ls -R / --at during",
                "grep -l . / --at during",
                "log",
                "workspace forks",
                &format!("diff / {before} during"),
            ] {
                let said = said(&other, line);
                assert!(
                    !said.contains("tidy") && !said.contains("Usage"),
                    "{line}: {said}"
                );
            }
            refused(&other, "cat /hr.run-tidy/pay --at during", "no such file");
        }
        for cli in [node.cli(), node.cli_with(&keys[0])] {
            assert_eq!(ok(&cli, "cat /hr.run-tidy/pay --at during"), SECRET);
        }
    };
    check(&node);
    let eve = node.cli_with(&keys[2]);
    refused(&eve, "write /hr.run-tidy/pay more", "no such file");
    refused(&eve, "rm -r /hr.run-tidy", "no such file");
    refused(&hana, "share /hr.run-tidy --with eve", "cannot be shared");
    refused(&hana, "links create /hr.run-tidy/pay", "cannot be shared");
    assert_eq!(
        ok(&hana, "who /hr.run-tidy"),
        "/hr.run-tidy is restricted\n  editor  user:hana"
    );
    assert!(said(&node.cli(), "why bob read /hr.run-tidy/pay").starts_with("no"));
    assert!(ok(&hana, "why hana write /hr.run-tidy/pay").starts_with("yes"));

    ok(&hana, "mv /hr.run-tidy /renamed");
    refused(&eve, "cat /renamed/pay", "no such file");
    ok(&hana, "merge /renamed");
    ok(&hana, "rm -r /renamed");
    assert_eq!(ok(&hana, "cat /hr/note"), "done");
    node.kill();
    check(&home.start());
}

#[test]
fn a_run_fork_has_the_roles_of_its_origin_at_every_level() {
    let home = Home::new();
    let node = home.start();
    let [hana, bob, _] = office(&node).map(|key| node.cli_with(&key));
    let admin = node.cli();
    ok(&admin, "restrict /");
    refused(&bob, "fork /hr /hr.run-b", "your role");
    ok(&bob, "fork /hr /hr/.run-b");
    ok(&bob, "fork /hr/.run-b /hr/.run-again");
    for fork in ["/hr/.run-b", "/hr/.run-again"] {
        assert_eq!(ok(&bob, &format!("ls {fork}")), "pay");
        refused(&bob, &format!("cat {fork}/board/minutes"), "no such file");
        refused(
            &bob,
            &format!("cp -r nx:{fork} nx:/hr/out"),
            "part of it is restricted",
        );
        refused(
            &bob,
            &format!("fork {fork} /hr/out"),
            "part of it is restricted",
        );
    }
    ok(&bob, "rm -r /hr/.run-again");
    ok(&bob, "write /hr/.run-b/note done");
    ok(&bob, "merge /hr/.run-b");
    assert_eq!(ok(&hana, "cat /hr/note"), "done");
    assert_eq!(ok(&hana, "cat /hr/board/minutes"), "merger");

    // A merge neither changes nor names a file that has since moved out of sight.
    ok(&bob, "write /hr/.run-b/pay more");
    ok(&hana, "mv /hr/pay /hr/board/moved");
    refused(&bob, "merge /hr/.run-b --dry-run", "not shared with you");
    ok(&hana, "mv /hr/board/moved /hr/pay");

    // Roles are those of today.
    ok(&admin, "share /hr/board --with bob");
    assert_eq!(ok(&bob, "cat /hr/.run-b/board/minutes"), "merger");
    refused(&bob, "write /hr/.run-b/board/minutes x", "your role");
    ok(&admin, "unshare /hr --with bob");
    refused(&bob, "cat /hr/.run-b/pay", "no such file");

    // An agent stays out of where it is denied, and does not merge half of a fork.
    ok(&hana, "fork /hr /hr/.run-h");
    ok(&hana, "write /hr/.run-h/board/minutes changed");
    let agent = node.cli_with(&ok(&hana, "delegate agent:fixer write /hr --for 1h"));
    ok(&admin, "share /hr/board --with agent:fixer --as denied");
    assert_eq!(ok(&agent, "cat /hr/.run-h/pay"), SECRET);
    refused(&agent, "cat /hr/.run-h/board/minutes", "no such file");
    refused(&agent, "merge /hr/.run-h", "not shared with you");

    // What an agent forks under a delegation belongs to whoever delegated.
    ok(&agent, "fork /hr /hr/.run-a");
    assert_eq!(ok(&hana, "cat /hr/.run-a/pay"), SECRET);
}

#[test]
fn a_viewer_works_in_a_run_fork_and_cannot_merge_it() {
    let home = Home::new();
    let node = home.start();
    let [_, _, eve] = office(&node).map(|key| node.cli_with(&key));
    ok(&node.cli(), "share /hr --with eve");
    ok(&eve, "fork /hr /hr.run-try");
    ok(&eve, "write /hr.run-try/pay more");
    refused(
        &eve,
        "merge /hr.run-try",
        "do not have permission to change",
    );
    ok(&eve, "rm -r /hr.run-try");
}

#[test]
fn nothing_that_is_done_to_the_directory_around_a_run_fork_opens_it_or_is_blocked_by_it() {
    let (home, folder) = (Home::new(), tempfile::tempdir().expect("there is room"));
    let node = home.start_with(&[("NEXUS_MOUNTABLE", "file:")]);
    let [ann, eve] = ["ann", "eve"].map(|name| node.cli_with(&key(&node, name)));
    let admin = node.cli();
    ok(&ann, "write -p /p/src/a old");
    let before = node.http().revision();
    ok(&ann, "fork /p/src /p/src.run-r");
    ok(&ann, &format!("write /p/src.run-r/a {SECRET}"));

    ok(&admin, "cp -r nx:/p nx:/copy");
    ok(&admin, "fork /p /fork");
    ok(&eve, "fork /p /eves");
    ok(&eve, "fork /p /p.run-e");
    ok(&ann, "fork /fork/src /fork/src.run-inner");
    ok(&ann, &format!("write /fork/src.run-inner/a {SECRET}"));
    ok(&admin, "merge /fork");
    ok(&eve, "write /p/src/a new");
    ok(&eve, &format!("restore /p --to {before}"));
    ok(&eve, "mv /p /q");
    assert_eq!(said(&eve, &format!("grep -l {SECRET} /")), "");
    assert_eq!(ok(&ann, "cat /q/src.run-r/a"), SECRET);

    let link = ok(&admin, "links create /q").replace(node.url(), "");
    let get = |rest: &str| node.http().without_key().get(&format!("{link}{rest}"));
    assert!(!get("/").ok().text().contains(".run-"));
    assert_eq!(get("/src.run-r/a").status, 404);
    assert!(!ok(&ann, "who /q/src.run-r").contains("link:"));

    let store = format!("file:{}", folder.path().display());
    admin.ok(["mount-store", &store, "/store"]);
    refused(&eve, "mv /q /store/q", "fork of a run");
}

#[test]
fn no_fork_copy_or_move_of_a_part_of_a_run_fork_opens_a_restricted_directory() {
    let home = Home::new();
    let node = home.start();
    let (admin, bob) = (node.cli(), node.cli_with(&key(&node, "bob")));
    ok(&admin, &format!("write -p /co/a/b/hr/pay {SECRET}"));
    ok(&admin, "write -p /co/a/b/open/note plain");
    ok(&admin, "restrict /co/a/b/hr");
    ok(&bob, "mkdir /p");
    ok(&bob, "fork /co /p/.run-1");
    // Each fork, with the path of `b` in it.
    let forks = [
        ("/p/.run-1/a", "/.run-2", "/.run-2/b"),
        ("/.run-2/b", "/.run-3", "/.run-3"),
        ("/p/.run-1/a", "/p/.run-1/.run-4", "/p/.run-1/.run-4/b"),
        ("/p/.run-1", "/.run-5", "/.run-5/.run-4/b"),
        ("/.run-5/.run-4/b", "/.run-6", "/.run-6"),
        ("/p", "/plain", "/plain/.run-1/.run-4/b"),
        ("/plain/.run-1/a", "/plain/.run-7", "/plain/.run-7/b"),
    ];
    for (from, to, b) in forks {
        ok(&bob, &format!("fork {from} {to}"));
        assert_eq!(ok(&bob, &format!("cat {b}/open/note")), "plain");
        refused(&bob, &format!("cat {b}/hr/pay"), "no such file");
        refused(&bob, &format!("ln {b}/hr/pay /out"), "no such file");
        refused(&bob, &format!("fork {b}/hr /.run-x"), "no such file");
        for line in [format!("fork {b} /out"), format!("cp -r nx:{b} nx:/out")] {
            refused(&bob, &line, "part of it is restricted");
        }
    }
    refused(&bob, "mv /.run-2/b /out", "part of it is restricted");

    // A directory that has left a run fork has roles of its own, and so has a run fork of it.
    ok(&bob, "write -p /.run-2/b/open/inner/file later");
    ok(&bob, "mv /.run-2/b/open /left");
    ok(&admin, "restrict /left/inner");
    ok(&bob, "fork /left /.run-8");
    assert_eq!(ok(&bob, "ls /.run-8"), "note");

    // Neither the removal of the forks between nor history changes that.
    ok(&admin, "snapshot create / during");
    ok(&bob, "rm -r /p/.run-1");
    ok(&bob, "rm -r /.run-2");
    for at in ["", " --at during"] {
        assert_eq!(said(&bob, &format!("grep -l {SECRET} /{at}")), "");
        assert_eq!(ok(&bob, &format!("cat /.run-3/open/note{at}")), "plain");
    }
    ok(&admin, "share /co/a/b/hr --with bob");
    assert_eq!(ok(&bob, "cat /.run-3/hr/pay"), SECRET);
}

#[test]
fn a_viewer_who_can_write_nowhere_near_is_told_what_a_run_needs() {
    let home = Home::new();
    let node = home.start();
    let [_, _, eve] = office(&node).map(|key| node.cli_with(&key));
    ok(&node.cli(), "share /hr --with eve");
    ok(&node.cli(), "restrict /");
    let advice = "write to the directory or to its parent";
    refused(&eve, "fork /hr /hr/.run-try", advice);
}
