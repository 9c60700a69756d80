//! Tests forks and merges with the real binaries. They must behave the same in every protocol, and
//! survive when the node is killed.

use nexus_client::{MergeOptions, MergeStrategy};
use nexus_tests::{Cli, Home};
use serde_json::{Value, json};

fn shown(cli: &Cli, arguments: &[&str]) -> Value {
    let text = cli.ok([&["--json"], arguments].concat());
    serde_json::from_str(&text).expect("it is JSON")
}

/// Registers, forks, changes and merges a directory, using different protocols for the steps. The
/// node is killed before the merge.
#[test]
fn a_fork_is_made_changed_and_merged_through_every_protocol() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    cli.ok_with_input(["write", "/proj/a.txt", "-p"], b"1\n2\n3\n");
    cli.ok_with_input(["write", "/proj/sub/b.txt", "-p"], b"b\n");
    cli.ok([
        "workspace",
        "register",
        "/proj",
        "--name",
        "site",
        "--tag",
        "web",
    ]);
    let listed = http.get("/api/v2/workspaces").ok().json();
    assert_eq!(
        listed["workspaces"][0],
        shown(&cli, &["workspace", "info", "/proj"])
    );
    let by_rpc = http.rpc("list_workspaces", &json!({}));
    assert_eq!(by_rpc["result"][0]["name"], "site");

    let ask = json!({ "from": "/proj", "to": "/tries/one", "parents": true });
    http.post("/api/v2/forks", &ask).ok();
    cli.ok(["fork", "/proj", "/tries/two"]);
    let forks = http.get("/api/v2/forks?of=/proj").ok().json();
    let forks = forks["forks"].as_array().expect("it is a list").iter();
    let paths: Vec<_> = forks.map(|fork| fork["path"].clone()).collect();
    assert_eq!(paths, [json!("/tries/one"), json!("/tries/two")]);
    cli.ok_with_input(["write", "/tries/one/a.txt"], b"one\n2\n3\n");
    cli.ok_with_input(["write", "/tries/two/a.txt"], b"two\n2\n3\n");
    cli.ok(["mv", "/tries/one/sub", "/tries/one/moved"]);
    node.kill();

    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    assert_eq!(cli.ok(["cat", "/tries/one/moved/b.txt"]), "b\n");
    assert_eq!(cli.ok(["cat", "/proj/a.txt"]), "1\n2\n3\n");
    let merge = json!({ "fork": "/tries/one" });
    let merged = http.post("/api/v2/merge", &merge).ok().json();
    assert_eq!(merged["applied"], true, "{merged}");
    assert_eq!(cli.ok(["cat", "/proj/a.txt"]), "one\n2\n3\n");
    assert_eq!(cli.ok(["cat", "/proj/moved/b.txt"]), "b\n");

    let refused = cli.run(["--json", "merge", "/tries/two"]);
    assert_eq!(refused.status.code(), Some(4));
    let report: Value = serde_json::from_slice(&refused.stdout).expect("it is JSON");
    assert_eq!(report["conflicts"][0]["path"], "/proj/a.txt");
    assert_eq!(cli.ok(["cat", "/proj/a.txt"]), "one\n2\n3\n");
    let runtime = tokio::runtime::Runtime::new().expect("threads can be started");
    runtime.block_on(async {
        let options = MergeOptions {
            strategy: MergeStrategy::Markers,
            ..MergeOptions::default()
        };
        let merged = node.client().await.merge("/tries/two", options).await;
        assert!(merged.expect("conflicts are marked").applied);
    });
    let marked = cli.ok(["cat", "/proj/a.txt"]);
    assert!(marked.contains("<<<<<<< ours\none\n"), "{marked}");
    assert!(
        marked.contains("=======\ntwo\n>>>>>>> theirs\n2\n"),
        "{marked}"
    );
    let log = http
        .get("/api/v2/log?newest_first=true&limit=1")
        .ok()
        .json();
    assert_eq!(log["records"][0]["operation"], "merge", "{log}");
}

/// What cannot be merged, or registered, says why through the command line.
#[test]
fn a_merge_of_what_is_no_fork_is_refused() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok_with_input(["write", "/a/x", "-p"], b"1");
    cli.ok_with_input(["write", "/b/x", "-p"], b"1");
    cli.ok(["fork", "/a", "/f"]);
    assert!(cli.fails(["merge", "/a"]).contains("not a fork"));
    assert!(
        cli.fails(["merge", "/f", "--into", "/b"])
            .contains("unrelated to the fork")
    );
    assert!(cli.fails(["fork", "/a/x", "/g"]).contains("directory"));
    assert!(
        cli.fails(["workspace", "info", "/a"])
            .contains("not a workspace")
    );
}

#[test]
fn a_fork_starts_from_a_snapshot_and_is_updated_in_all_its_zones() {
    use crate::sharing::{ok, refused};
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let start = "write -p /p/a one; write -p /p/sub/b one; snapshot create /p release; write /p/a two; \
        fork /p /old --at release";
    start.split("; ").for_each(|line| _ = ok(&cli, line));
    assert_eq!(ok(&cli, "cat /old/a"), "one");
    assert!(ok(&cli, "update /old").contains("updated /old"));
    assert_eq!(ok(&cli, "cat /old/a"), "two");

    let work = "rm -r /old; zones split /p/sub; fork /p /try; write /try/a ours; write /try/new new; \
        write /p/a theirs; write /p/sub/b two";
    work.split("; ").for_each(|line| _ = ok(&cli, line));
    let again = format!("fork /p /again --at {}", node.http().revision());
    refused(&cli, &again, "only within one zone");
    cli.fails(["update", "/try"]);
    node.kill();
    let node = home.start();
    let cli = node.cli();
    let read = |path: &str| ok(&cli, &format!("cat {path}"));
    assert_eq!(
        ["/try/a", "/try/new", "/try/sub/b"].map(read),
        ["ours", "new", "two"]
    );
    cli.fails(["merge", "/try"]);
    ok(&cli, "update /try --strategy theirs");
    ok(&cli, "merge /try");
    assert_eq!(["/p/a", "/p/new"].map(read), ["ours", "new"]);

    ok(&cli, "write /try/sub/b dropped");
    ok(&cli, "update /try --discard");
    assert_eq!(read("/try/sub/b"), "two");
    refused(&cli, "update /p", "not a fork");
}

#[test]
fn the_updated_fork_of_zone_format_15_has_its_base_its_past_and_its_conflict() {
    let home = crate::crash::sample("zone-format-15");
    let node = home.start();
    let cli = node.cli();
    assert_eq!(cli.ok(["cat", "/try/followed"]), "new");
    assert_eq!(cli.ok(["cat", "/try/followed", "--at", "before"]), "old");
    assert_eq!(cli.ok(["cat", "/try/contested"]), "fork");
    cli.fails(["merge", "/try"]);
    cli.ok(["merge", "/try", "--strategy", "theirs"]);
    assert_eq!(cli.ok(["cat", "/p/contested"]), "fork");
}

#[test]
fn a_merge_names_the_hard_links_that_become_copies() {
    use crate::sharing::ok;
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let work = "write -p /p/a one; fork /p /f; ln /f/a /f/link; write /f/plain two";
    work.split("; ").for_each(|line| _ = ok(&cli, line));
    assert!(ok(&cli, "merge /f --dry-run").contains("/p/link: a hard link in the fork"));
    let report = shown(&cli, &["merge", "/f"]);
    assert_eq!(report["copied_links"], json!(["/p/link"]));
    assert_eq!(ok(&cli, "cat /p/link"), "one");
}

#[test]
fn a_merge_warns_if_changes_may_have_arrived_by_another_route() {
    use crate::sharing::ok;
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let one_route = "write -p /p/a one; fork /p /f; fork /p /g; fork /p /h; write /f/new two; \
        merge /f --into /g; merge /g; merge /h; merge /g; rm /f/new";
    for line in one_route.split("; ") {
        assert!(!ok(&cli, line).contains("warning"), "{line}");
    }
    // The fork equals its base again, but `/p` has received `new` through `/g`.
    for line in ["merge /g --into /f --dry-run", "merge /f"] {
        assert!(ok(&cli, line).contains("can miss a deletion"), "{line}");
    }
    assert_eq!(shown(&cli, &["merge", "/f"])["other_route"], true);
}
