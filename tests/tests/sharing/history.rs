//! Checks that undos, restores, merges and updates show restricted content to nobody unnoticed.

use nexus_tests::{Cli, Home};

use super::{key, ok};

const CONFLICT: Option<i32> = Some(4);

/// Runs `story` with an administrator, for whom `/p/hr` is restricted, and with a function that returns the files in
/// which another user can read a secret.
fn check(is_split: bool, story: impl Fn(&Cli, &dyn Fn() -> String)) {
    let home = Home::new();
    let node = home.start();
    let (admin, bob) = (node.cli(), node.cli_with(&key(&node, "bob")));
    all(&admin, "mkdir -p /p/hr; restrict /p/hr");
    if is_split {
        ok(&admin, "zones split /p/hr");
    }
    story(&admin, &|| {
        String::from_utf8_lossy(&bob.run(["grep", "-l", "secret", "/"]).stdout).into_owned()
    });
}

#[track_caller]
fn all(cli: &Cli, lines: &str) {
    lines.split("; ").for_each(|line| _ = ok(cli, line));
}

#[track_caller]
fn says(cli: &Cli, line: &str, status: Option<i32>, text: &str) {
    let output = cli.run(line.split(' '));
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), status, "{line}: {said}");
    assert!(said.contains(text), "{line}: {said}");
}

#[test]
fn an_undo_does_not_move_later_work_out_of_a_restricted_directory() {
    for is_split in [false, true] {
        check(is_split, |admin, leaks| {
            all(
                admin,
                "write -p /p/plans/deep/a open; write /p/note open; write -p /p/same/a open; \
                 --session s mv /p/plans /p/hr/plans; --session s mv /p/note /p/hr/note; \
                 --session s mv /p/same /p/hr/same; --session s write /p/hr/same/a secret; \
                 write /p/hr/plans/deep/pay secret; write /p/hr/note secret",
            );
            says(admin, "undo --session s", CONFLICT, "/p/hr/note");
            ok(admin, "undo --session s --on-conflict skip");
            assert_eq!(leaks(), "");
            assert_eq!(ok(admin, "cat /p/same/a"), "open");
            for path in ["/p/hr/plans/deep/pay", "/p/hr/note"] {
                assert_eq!(ok(admin, &format!("cat {path}")), "secret");
            }
            if !is_split {
                ok(admin, "undo --session s --on-conflict force");
                assert_eq!(leaks(), "/p/note\n/p/plans/deep/pay\n");
            }
        });
    }
}

#[test]
fn a_restriction_returns_from_a_subzone_with_the_work_behind_it() {
    for restrict in ["restrict /a/own", "restrict /a/own/x"] {
        check(false, |admin, leaks| {
            all(
                admin,
                "mkdir /a; zones split /a; write -p /p/own/x/f open; --session s mv /p/own /a/own",
            );
            ok(admin, restrict);
            all(
                admin,
                "write /a/own/x/f secret; write /a/own/x/g secret; undo --session s",
            );
            assert_eq!(ok(admin, "grep -l secret /p/own"), "/p/own/x/f\n/p/own/x/g");
            assert_eq!(leaks(), "", "{restrict}");
        });
    }
}

#[test]
fn restricted_content_does_not_return_to_what_has_been_moved_out() {
    check(false, |admin, leaks| {
        all(
            admin,
            "write -p /p/hr/d/pay secret; write /p/hr/note secret; \
             --session removal rm /p/hr/d/pay; --session redaction write /p/hr/note open; \
             mv /p/hr/d /p/d; mv /p/hr/note /p/note",
        );
        for line in [
            "undo --session removal",
            "undo --session redaction",
            "restore /p/hr/d/pay --deleted",
        ] {
            says(admin, line, CONFLICT, "more people can read");
            assert_eq!(leaks(), "", "{line}");
        }
        all(admin, "mv /p/d /p/hr/d; undo --session removal");
        assert_eq!(ok(admin, "cat /p/hr/d/pay"), "secret");
    });
}

#[test]
fn what_was_open_before_an_undone_move_returns_with_it() {
    check(false, |admin, leaks| {
        all(
            admin,
            "write /p/note open; write -p /p/d/edited open; write /p/d/removed open; write /p/d/pay open; \
             --session s mv /p/note /p/hr/note; --session s mv /p/d /p/hr/d; write /p/hr/d/pay secret; \
             --session s write /p/hr/note secret; --session s write /p/hr/d/edited secret; \
             --session s rm /p/hr/d/removed; --session s rm /p/hr/d/pay",
        );
        says(admin, "undo --session s", CONFLICT, "/d/pay");
        ok(admin, "undo --session s --on-conflict skip");
        assert_eq!(leaks(), "");
        for path in ["/p/note", "/p/d/edited", "/p/d/removed"] {
            assert_eq!(ok(admin, &format!("cat {path}")), "open");
        }
        all(
            admin,
            "--session t mv /p/d /p/hr/d; --session t write /p/hr/d/edited new; \
             --session t mv /p/hr/d /p/d; undo --session t",
        );
        assert_eq!(ok(admin, "cat /p/d/edited"), "open");
    });
}

#[test]
fn a_partial_undo_shows_nothing_that_was_always_restricted() {
    let carried = "@ mv /p/d /p/hr/e; @ mv /p/hr/x/pay /p/hr/e/pay";
    let left = "@ mv /p/hr/x/pay /p/hr/pay; @ mv /p/hr/x /p/x";
    let (skip, taken) = ("--on-conflict skip", "write /p/hr/x/pay new");
    let stories = [
        (format!("{carried}; {taken}"), skip),
        (format!("{carried}; @ rm -r /p/hr/e; {taken}"), skip),
        (
            format!("{carried}; @ write /p/hr/e/a edit"),
            "--path /p/d --on-conflict skip",
        ),
        (format!("{left}; write /p/hr/x new"), skip),
        (format!("{left}; write /p/hr/x new"), "--on-conflict force"),
        (left.into(), "--path /p/hr --on-conflict skip"),
        (
            "@ mv /p/d /p/hr/e; write /p/hr/e/b secret; @ rm -r /p/hr/e".into(),
            skip,
        ),
        (
            "@ mv /p/d /p/hr/x/e; write /p/hr/x/e/b secret; @ rm -r /p/hr/x".into(),
            skip,
        ),
        (
            "@ mv /p/d/a /p/hr/a; write /p/hr/a secret; @ rm /p/hr/a".into(),
            skip,
        ),
    ];
    for (story, options) in stories {
        check(false, |admin, leaks| {
            all(admin, "write -p /p/d/a open; write -p /p/hr/x/pay secret");
            all(admin, &story.replace('@', "--session s"));
            let output = admin.run(format!("undo --session s {options}").split(' '));
            assert!(
                matches!(output.status.code(), Some(0) | CONFLICT),
                "{story}: {output:?}"
            );
            assert_eq!(leaks(), "", "{story}; undo {options}");
        });
    }
}

#[test]
fn a_deleted_directory_returns_to_its_open_place_unless_others_wrote_in_it() {
    check(false, |admin, leaks| {
        all(
            admin,
            "write -p /p/d/a open; write /p/hr/pay secret; --session s mv /p/d /p/hr/d; \
             --session s mv /p/hr/pay /p/hr/d/a; --session s rm -r /p/hr/d; undo --session s",
        );
        assert_eq!(ok(admin, "cat /p/d/a"), "open");
        all(
            admin,
            "--session t mv /p/d /p/hr/d; write /p/hr/d/b secret; --session t rm -r /p/hr/d",
        );
        says(admin, "undo --session t", CONFLICT, "more people can read");
        assert_eq!(leaks(), "");
    });
}

#[test]
fn only_what_was_deleted_before_its_directory_left_is_a_conflict() {
    check(false, |admin, leaks| {
        all(
            admin,
            "write -p /p/hr/d/pay secret; --session s rm /p/hr/d/pay; mv /p/hr/d /p/d; \
             write /p/d/menu soup; --session s rm /p/d/menu",
        );
        says(admin, "undo --session s", CONFLICT, "more people can read");
        ok(admin, "undo --session s --path /p/d/menu");
        assert_eq!(leaks(), "");
    });
}

#[test]
fn a_rollback_warns_if_only_a_restricted_directory_had_that_version() {
    for is_split in [false, true] {
        check(is_split, |admin, leaks| {
            all(
                admin,
                "write /p/hr/note secret; write /p/hr/note redacted; mv /p/hr/note /p/note; write /p/note later",
            );
            let published = admin.run(["rollback", "/p/note", "v2"]);
            let said = String::from_utf8_lossy(&published.stderr);
            assert!(published.status.success(), "{said}");
            assert!(!said.contains("can now be read"), "{said}");
            assert_eq!(leaks(), "");
            says(admin, "rollback /p/note v1", Some(0), "everyone with a key");
        });
    }
}

#[test]
fn a_merge_warns_of_a_restriction_that_only_the_fork_has() {
    check(false, |admin, _| {
        all(
            admin,
            "mkdir /p/team; fork /p/team /f; mkdir /f/own; restrict /f/own; write /f/own/pay secret",
        );
        for line in ["merge /f --dry-run", "merge /f"] {
            says(admin, line, Some(0), "everyone with a key");
        }
    });
}

#[test]
fn an_update_brings_no_restricted_directory_into_an_open_fork() {
    check(false, |admin, leaks| {
        all(
            admin,
            "mkdir -p /p/team/old; fork /p/team /f; restrict /p/team/old; write /p/team/old/pay secret",
        );
        says(admin, "update /f", CONFLICT, "/f/old");
        all(
            admin,
            "restrict /f/old; update /f; mkdir /p/team/new; restrict /p/team/new; write /p/team/new/pay secret",
        );
        says(admin, "update /f", CONFLICT, "/f/new");
        all(admin, "restrict /f; update /f");
        assert_eq!(ok(admin, "cat /f/new/pay"), "secret");
        assert_eq!(leaks(), "");
    });
}

#[test]
fn a_restore_does_not_pass_over_the_replacement_of_a_subzone() {
    check(true, |admin, leaks| {
        all(
            admin,
            "write /p/hr/pay secret; snapshots create /p good; mv /p/hr /p/old; mkdir /p/hr; write /p/hr/pay new",
        );
        says(
            admin,
            "restore /p/hr --to good",
            CONFLICT,
            "restore the directory above it",
        );
        ok(admin, "restore /p --to good");
        assert_eq!(ok(admin, "cat /p/hr/pay"), "secret");
        assert_eq!(leaks(), "");
    });
}
