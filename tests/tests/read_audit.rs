//! Tests the record of reads, and the read hooks that share its point in the code.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::os::unix::fs::PermissionsExt;

use nexus_api::At;
use nexus_kernel::Durability;
use nexus_tests::http::file;
use nexus_tests::{Cli, Home, Http, Node, Polling};

use crate::federation::share_and_join;

/// Runs commands that are separated by semicolons, and returns the output of the last.
#[track_caller]
fn all(cli: &Cli, lines: &str) -> String {
    let mut output = String::new();
    for line in lines.split("; ") {
        output = cli.ok(line.split(' '));
    }
    output.trim().to_owned()
}

/// Returns the selected reads as `ACTION PATH`, oldest first, from pages of three.
fn reads(http: &Http, query: &str) -> Vec<String> {
    let (mut found, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = http
            .get(&format!("/api/v2/audit/reads?limit=3&{query}{cursor}"))
            .ok()
            .json();
        for read in page["reads"].as_array().unwrap() {
            found.insert(
                0,
                ["action", "path"]
                    .map(|it| read[it].as_str().unwrap())
                    .join(" "),
            );
        }
        match page["next"].as_str() {
            Some(next) => cursor = format!("&cursor={next}"),
            None => return found,
        }
    }
}

#[test]
fn every_way_out_of_a_directory_is_recorded() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    all(
        &cli,
        "write -p /co/hr/pay.md one; write /co/hr/pay.md salary; write /co/open.md salary",
    );
    all(
        &cli,
        "snapshot create / before; audit start /co/hr --keep 1d",
    );
    let cases = [
        ("cat /co/open.md", ""),
        ("cat /co/hr/pay.md --version 1", "read /co/hr/pay.md"),
        ("cat /co/hr/pay.md --at before", "read /co/hr/pay.md"),
        ("diff /co/hr/pay.md v1 v2", "diff /co/hr/pay.md"),
        ("grep salary /co", "grep /co/hr/pay.md"),
        ("search salary --wait", "search /co/hr/pay.md"),
        ("cp nx:/co/hr/pay.md nx:/copy.md", "copy /co/hr/pay.md"),
        ("fork /co /fork", "fork /co/hr"),
        ("cat /fork/hr/pay.md", "read /co/hr/pay.md"),
        ("fork /co/hr /co/hr/draft", "fork /co/hr"),
        (
            "cat /co/hr/draft/pay.md",
            "read /co/hr/draft/pay.md, read /co/hr/pay.md",
        ),
        ("ln /co/hr/pay.md /link.md", "hard-link /co/hr/pay.md"),
        ("cat /link.md", "read /co/hr/pay.md"),
        ("mv /co/open.md /co/hr/late.md", ""),
        ("cat /co/open.md --at before", "read /co/hr/late.md"),
        ("mv /co/hr/late.md /out.md", "move /co/hr/late.md"),
        ("mv /out.md /co/hr/back.md", ""),
        (
            &format!("zones export {}/zone.nxa", home.folder().display()),
            "export /co/hr",
        ),
    ];
    for (number, (line, expected)) in cases.into_iter().enumerate() {
        all(&cli, &format!("--session s{number} {line}"));
        let mut found = reads(&http, &format!("session=s{number}"));
        found.dedup();
        assert_eq!(found.join(", "), expected, "{line}");
    }
    all(&cli, "undo --last");
    assert_eq!(
        reads(&http, "path=/out.md").last().unwrap(),
        "move /co/hr/back.md"
    );
    let link = all(&cli, "links create /co/hr/pay.md");
    http.without_key()
        .get(link.strip_prefix(node.url()).unwrap())
        .ok();
    assert!(all(&cli, "audit reads /co/hr/pay.md -n 1").contains("session link-"));
    tokio::runtime::Runtime::new()
        .unwrap()
        .block_on(Box::pin(check_mounts(&node)));
    check_replacements(&cli, &http);
}

fn check_replacements(cli: &Cli, http: &Http) {
    all(
        cli,
        "write -p /r/f 1; audit start /r --keep 1d; fork /r /rf; --session early cat /r/f",
    );
    all(cli, "write /r/new 2; mv /r/new /r/f; mv /r/f /r/g");
    assert_eq!(reads(http, "path=/r/g&session=early"), ["read /r/f"]);
    all(cli, "rm -r /r; mkdir /r; --session late cat /rf/f");
    assert_eq!(reads(http, "session=late"), ["read /r/f"]);
    assert!(
        http.get("/api/v2/problems")
            .text()
            .contains("Reads of /r are not recorded")
    );
}

async fn check_mounts(node: &Node<'_>) {
    let key = all(&node.cli(), "keys create eve --rights read-only");
    let eve = node.client_with(&key).await;
    let (inodes, recorded) = (eve.inodes(Durability::Sync), || {
        reads(&node.http(), "actor=user:eve")
    });
    let ino = eve.stat("/co/hr/pay.md", At::latest()).await.unwrap().ino;
    assert!(inodes.open_ahead(vec![ino]).await.unwrap().is_empty());
    inodes
        .read_past(ino, 0, 99, &At::from("before"))
        .await
        .unwrap();
    node.http().write("/co/hr/pay.md", "three").ok();
    inodes.open(ino, false, 99).await.unwrap();
    assert_eq!(recorded(), ["open /co/hr/pay.md"; 2]);
}

#[test]
fn what_leaves_for_a_peer_or_another_zone_is_recorded() {
    let homes = [Home::new(), Home::new()];
    let [node, peer] = homes.each_ref().map(Home::start);
    let (cli, http) = (node.cli(), node.http());
    all(&cli, "write -p /hr/a 1; write /hr/b 2; write /hr/c 3");
    all(
        &cli,
        "zones create other --at /other; audit start /hr --keep 1d",
    );
    share_and_join(&cli, "/hr", &peer.cli(), "/partner");
    all(&peer.cli(), "cat /partner/a");
    assert_eq!(reads(&http, "path=/hr"), ["read /hr/a"]);
    assert!(all(&cli, "audit reads /hr/a").contains("@peer.alice/"));

    all(
        &cli,
        "--session out cp nx:/hr/b nx:/other/b; --session out mv /hr/c /other/c",
    );
    let mut found = reads(&http, "session=out");
    found.dedup();
    assert_eq!(found, ["read /hr/b", "read /hr/c"]);
}

#[test]
fn the_record_follows_renames_splits_and_restarts() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    all(
        &cli,
        "write -p /hr/a/f 1; write -p /x/y/g 1; audit start /hr --keep 1d; audit start /x/y --keep 1d",
    );
    all(
        &cli,
        "cat /hr/a/f; mv /hr /staff; cat /staff/a/f; zones split /staff/a; zones split /x",
    );
    all(&cli, "mv /staff/a /staff/b; cat /staff/b/f");
    node.stop();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    all(&cli, "cat /x/y/g");
    let expected = [
        "read /hr/a/f",
        "read /staff/a/f",
        "read /staff/b/f",
        "read /x/y/g",
    ];
    assert_eq!(reads(&http, "path=/staff/b/f"), expected[..3]);
    assert_eq!(reads(&http, "actor=user:admin"), expected);
    assert!(!all(&cli, "audit stop /staff; audit stop /x/y; audit list").contains("recording"));
    all(&cli, "--session late cat /staff/b/f");
    assert_eq!(reads(&http, "path=/"), expected);

    all(
        &cli,
        "zones create z; --zone z write -p /d/f 1; --zone z zones export z.nxa",
    );
    all(&cli, "--zone z audit start /d --keep 1d; --zone z cat /d/f");
    let restored = cli.run("zones restore z --from z.nxa --replace".split(' '));
    let said = String::from_utf8_lossy(&restored.stdout);
    assert!(said.contains("the record of reads has lost"), "{said}");
    assert!(all(&cli, "--zone z audit list").contains("/d  recording"));

    all(&cli, "write /staff/h 1; audit start /staff");
    for number in 0..20 {
        http.request("GET", &file("/staff/h"))
            .header("x-nexus-session", &format!("s{number}"))
            .send()
            .ok();
    }
    node.kill();
    let node = home.start();
    let found = reads(&node.http(), "path=/staff/h");
    match found.last().unwrap().as_str() {
        "gap /staff" => assert!(
            node.http()
                .get("/api/v2/problems")
                .text()
                .contains("a gap in the record")
        ),
        _ => assert_eq!(found.len(), 20),
    }

    node.stop();
    let node = home.start_with(&[("NEXUS_DISK_RESERVE", "100000GiB")]);
    assert_eq!(node.http().read("/staff/h").status, 503);
    assert!(reads(&node.http(), "path=/staff/h").starts_with(&found));
}

#[test]
fn a_full_record_and_hooks_refuse_reads() {
    let (home, programs) = (Home::new(), tempfile::tempdir().unwrap());
    let guard = programs.path().join("guard");
    std::fs::write(
        &guard,
        "#!/bin/sh\ncat >/dev/null; echo forbidden >&2; exit 2\n",
    )
    .unwrap();
    std::fs::set_permissions(guard, PermissionsExt::from_mode(0o755)).unwrap();
    let node = home.start_with(&[("NEXUS_HOOKS_PROGRAMS", programs.path().to_str().unwrap())]);
    let (cli, http) = (node.cli(), node.http());
    let refused = |line: &str, words: &str| {
        let said = cli.fails(line.split(' '));
        assert!(said.contains(words), "{line}: {said}");
    };
    all(&cli, "write -p /hr/f secret; write /open text");
    refused("audit start /hr", "--keep 90d");
    refused("audit stop /hr", "no record of reads");
    all(
        &cli,
        "audit start /hr --keep 1d --max-size 1; cat /hr/f; cat /open",
    );
    refused("cat /hr/f", "the record is full");
    let agent = all(&cli, "keys create bot --agent --rights admin");
    for line in ["stop /hr", "start /hr --keep 1s", "reads"] {
        refused(&format!("--key {agent} audit {line}"), "an agent cannot");
    }
    let problems = http.get("/api/v2/problems").json();
    let problem = problems
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["component"] == "audit");
    all(
        &cli,
        problem.unwrap()["fix"]
            .as_str()
            .unwrap()
            .strip_prefix("nexus ")
            .unwrap(),
    );
    all(&cli, "cat /hr/f");
    Polling::by_process().until("the reads expire", || {
        all(&cli, "--json audit start /hr --keep 1s").contains("\"bytes\":0")
    });

    all(
        &cli,
        "hooks add one guard --before read --path /hr --timeout 30s; grep secret /",
    );
    let found = all(
        &cli,
        "write /hr/a.md plums; write /b.md plums!; search plums --wait",
    );
    assert!(found.contains("/b.md") && !found.contains("/hr"), "{found}");
    for line in [
        "cat /hr/f --version 1",
        "diff /hr/f v1 v1",
        "cp nx:/hr/f nx:/g",
    ] {
        refused(line, "forbidden");
    }
    all(
        &cli,
        "hooks add many guard --before bulk-read --path /hr --timeout 30s",
    );
    for line in ["grep secret /", "fork /hr /fork"] {
        refused(line, "forbidden");
    }
}
