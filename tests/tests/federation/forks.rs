//! Tests forks, merges and workspaces below and above mounts.

use nexus_tests::Home;

use super::{all, lines, mount_both};
use crate::sharing::{key, ok, refused};

#[test]
fn a_fork_includes_nested_subzones_and_keeps_their_restrictions() {
    let home = Home::new();
    let node = home.start();
    let (admin, secret) = (node.cli(), key(&node, "ann"));
    all(
        &admin,
        "write -p /co/a/b/f one; write -p /co/a/hr/pay high; write /co/g one",
    );
    all(
        &admin,
        "restrict /co/a/hr; zones split /co/a; zones split /co/a/b",
    );
    let tree = ok(&admin, "ls -R /co");
    let ann = node.cli_with(&secret);
    all(
        &ann,
        "fork /co /try; write /try/a/b/f two; write /try/g two",
    );
    assert_eq!(ok(&admin, "ls -R /co"), tree);

    node.kill();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&secret));
    assert_eq!(lines(&ann, "ls /try/a"), ["b/"]);
    assert_eq!(ok(&admin, "cat /try/a/hr/pay"), "high");
    ok(&admin, "write /co/g other");
    ann.fails(["merge", "/try"]);
    assert_eq!(ok(&ann, "cat /co/a/b/f"), "one");
    ok(&ann, "write /try/g other");
    assert!(ok(&ann, "merge /try").contains("/co/a/b/f"));
    assert_eq!(ok(&ann, "cat /co/a/b/f"), "two");

    all(
        &admin,
        "fork /try /again; restrict /again; share /again --with ann",
    );
    ann.fails(["write", "/again/a/b/f", "three"]);
    all(
        &admin,
        "write /again/a/b/f three; merge /again; rm -r /again",
    );
    assert_eq!(ok(&ann, "cat /try/a/b/f"), "three");
    refused(&ann, "rm -r /try/a", "split off");
    all(
        &ann,
        "rm -r /try; fork /co/a /top; write /top/b/f four; merge /top",
    );
    refused(&ann, "rm /top", "not empty");
    ok(&ann, "rm -r /top");
    assert_eq!(ok(&ann, "cat /co/a/b/f"), "four");

    all(
        &ann,
        "--session s fork /co /try; --session s write /co/g five",
    );
    ok(&admin, "write /try/a/b/f theirs");
    assert!(ok(&ann, "undo --session s --on-conflict skip").contains("changes in a subzone"));
    assert_eq!(ok(&ann, "cat /co/g"), "other");
    all(&ann, "rm -r /try; fork /co /try; undo --last");
    all(
        &ann,
        "--session t fork /co /try; --session t write /try/a/b/f six; undo --session t",
    );

    ok(&admin, "zones create other --at /co/a/b/other");
    refused(&admin, "fork /co /try", "contains a mount");
    assert_eq!(lines(&admin, "ls /"), ["co/"]);
    assert!(!ok(&admin, "--zone a ls /").contains("subfork"));
}

#[test]
fn a_merge_refuses_a_move_between_zones_that_would_lose_roles() {
    let home = Home::new();
    let node = home.start();
    let (admin, bob) = (node.cli(), node.cli_with(&key(&node, "bob")));
    all(
        &admin,
        "write -p /p/a/b/priv/f secret; write /p/a/one 1; write /p/a/plain 2; write -p /p/up/f 3",
    );
    all(&admin, "share /p/a/one --with bob; zones split /p/a");
    all(
        &admin,
        "fork /p /f; --session s mv /f/a/b /f/b; restrict /p/a/b/priv",
    );
    refused(&admin, "merge /f", "path: /p/a/b/priv");
    // The new file keeps the restricted directory out of the merge's removals.
    ok(&admin, "write /p/a/b/priv/new secret");
    refused(&admin, "merge /f --strategy ours", "has roles");
    admin.fails(["ls", "/p/b"]);
    all(&admin, "undo --session s; merge /f; mv /p/a/b /p/b");
    bob.fails(["cat", "/p/b/priv/f"]);

    all(&admin, "fork /p /file; mv /file/a/one /file/one");
    refused(&admin, "merge /file", "path: /p/a/one");
    all(
        &admin,
        "fork /p /down; mv /down/up /down/a/up; restrict /p/up",
    );
    refused(&admin, "merge /down", "path: /p/up");

    all(
        &admin,
        "fork /p /ok; mv /ok/a/plain /ok/plain; rm /ok/up/f; merge /ok",
    );
    assert_eq!(ok(&admin, "cat /p/plain"), "2");
    all(&admin, "rm /ok/a/one; write /ok/plain 4");
    refused(&admin, "merge /ok", "delete the original too");
    all(&admin, "rm /p/a/one; merge /ok");
}

#[test]
fn a_split_strands_no_work_in_earlier_forks() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    all(
        &cli,
        "write -p /co/old/b/f one; write /co/g one; write /co/h one; write /co/i one",
    );
    all(
        &cli,
        "fork /co /above; fork /co/old /at; fork /co/old/b /inside; fork /co /beside",
    );
    all(
        &cli,
        "fork /beside /second; fork /co /co.run-1; mv /co/old /co/a; mv /co/h /co/a/h",
    );
    all(
        &cli,
        "rm /above/h; write /at/n new; write /inside/f two; rm /second/old/b/f; write /beside/g two",
    );
    refused(
        &cli,
        "zones split /co/a",
        ": /above, /at, /inside, /second;",
    );
    all(
        &cli,
        "merge /above; --session s merge /at; merge /inside; rm -r /second",
    );
    refused(&cli, "zones split /co/a", ": /co.run-1");
    all(
        &cli,
        "rm -r /co.run-1; zones split /co/a; merge /beside; merge /at; merge /inside",
    );
    assert_eq!(ok(&cli, "cat /co/g"), "two");

    all(&cli, "rm /above/old/b/f; rm /at/n; rm /inside/f");
    for fork in ["/above", "/at", "/inside"] {
        refused(&cli, &format!("merge {fork}"), "became a zone");
    }
    ok(&cli, "undo --session s");
    refused(&cli, "merge /at", "was undone");
    all(&cli, "mv /co/i /co/a/i; rm /beside/i");
    cli.fails(["merge", "/beside"]);

    all(&cli, "fork /co /late; rm /late/a/b/f");
    refused(&cli, "zones split /co/a/b", "`nexus rm -r`: /late");
    all(
        &cli,
        "zones split /co/a/b --independent; mv /co/a/b /co/a/c",
    );
    refused(&cli, "merge /late", "became a zone");
}

#[test]
fn a_merge_needs_roles_only_on_what_it_changes_in_a_subzone() {
    let home = Home::new();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    all(
        &admin,
        "write -p /co/a/open/f one; write /co/a/g one; restrict /co/a",
    );
    all(
        &admin,
        "share /co/a/open --with ann --as editor; zones split /co/a",
    );
    all(
        &ann,
        "fork /co /co.run-1; write /co.run-1/a/open/f two; merge /co.run-1",
    );
    assert_eq!(ok(&ann, "cat /co/a/open/f"), "two");
    ok(&admin, "write /co.run-1/a/g two");
    refused(&ann, "merge /co.run-1", "not shared with you");
    ok(&admin, "share /co/a --with ann");
    refused(&ann, "merge /co.run-1 --dry-run", "not shared with you");
    assert_eq!(ok(&ann, "cat /co/a/g"), "one");
}

#[test]
fn guests_fork_and_merge_below_borders_and_their_runs_are_private() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let admin = node.cli();
    all(&peer.cli(), "mkdir /secret; fork /secret /secret-try");
    for top in mount_both(&node, &peer) {
        let script = "write -p @/d/f one; fork @/d @/try; write @/try/f two; merge @/try";
        all(&admin, &script.replace('@', top));
        assert_eq!(ok(&admin, &format!("cat {top}/d/f")), "two");
        ok(&admin, &format!("workspaces register {top}/d"));
        assert!(ok(&admin, "workspaces list").contains(&format!("{top}/d")));
        let forks = ok(&admin, "workspaces forks");
        assert!(
            forks.contains(&format!("{top}/try")) && !forks.contains("secret"),
            "{forks}"
        );
        refused(&admin, &format!("fork {top} /out"), "different zones");
    }
    let [ann, eve] = ["ann", "eve"].map(|name| node.cli_with(&key(&node, name)));
    ok(&admin, "share /local --with everyone --as editor");
    let agent = node.cli_with(&ok(&ann, "delegate agent:bot write /local --for 1h"));
    all(
        &agent,
        "fork /local/d /local/d.run-1; write /local/d.run-1/f three",
    );
    assert_eq!(ok(&ann, "cat /local/d.run-1/f"), "three");
    assert_eq!(lines(&eve, "ls /local"), ["d/", "try/"]);
}

#[test]
fn undoing_a_merge_by_revision_names_its_part_in_a_subzone() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    all(
        &cli,
        "write -p /co/a/f one; write /co/g one; zones split /co/a; fork /co /try",
    );
    all(&cli, "write /try/a/f two; write /try/g two");
    let merged = node
        .http()
        .post("/api/v2/merge", &serde_json::json!({"fork": "/try"}));
    let undone = cli.run(["undo", &merged.ok().json()["revision"].to_string()]);
    let said = String::from_utf8([undone.stdout, undone.stderr].concat()).unwrap();
    assert_eq!(undone.status.code(), Some(4), "{said}");
    let (_, advice) = said.split_once("this zone; run `nexus ").unwrap();
    ok(&cli, advice.split('`').next().unwrap());
    assert_eq!(ok(&cli, "cat /co/a/f") + &ok(&cli, "cat /co/g"), "oneone");
}

#[test]
fn a_merge_is_reviewed_and_chosen_across_subzones() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    all(
        &admin,
        "write -p /co/a/f one; write /co/g one; zones split /co/a; fork /co /try",
    );
    all(
        &admin,
        "write /try/a/f inner; write /try/a/new added; write /try/g outer",
    );
    let token = |shown: &str| shown.split_whitespace().last().unwrap().to_owned();
    let shown = ok(&admin, "merge /try --dry-run --diff");
    for line in ["+++ /co/a/f", "+inner", "+added", "+++ /co/g", "+outer"] {
        assert!(shown.contains(line), "{shown}");
    }
    ok(&admin, "write /try/a/f unseen");
    let stale = format!("merge /try --reviewed {}", token(&shown));
    refused(&admin, &stale, "the fork has changed");
    assert_eq!(ok(&admin, "cat /co/g"), "one");

    ok(&admin, "merge /try --only /co/a/new");
    let texts = ["/co/a/new", "/co/a/f", "/co/g"].map(|it| ok(&admin, &format!("cat {it}")));
    assert_eq!(texts, ["added", "one", "one"]);
    let shown = ok(&admin, "merge /try --dry-run --diff");
    assert!(!shown.contains("/co/a/new"), "{shown}");
    ok(&admin, &format!("merge /try --reviewed {}", token(&shown)));
    assert_eq!(ok(&admin, "cat /co/a/f"), "unseen");
    assert_eq!(ok(&admin, "cat /co/g"), "outer");
}
