//! Tests that each kind of operation crosses a mount, to a zone of the same node and to a peer.

use nexus_tests::{Home, Process, WAIT_MAX};
use serde_json::{Value, json};

use super::{lines, mount_both};
use crate::mcp::Program;
use crate::sharing::{ok, refused};

#[test]
fn listings_and_searches_span_all_zones() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let cli = node.cli();
    mount_both(&node, &peer);
    ok(&cli, "zone create deep --at /local/deep");
    let all = [
        "/local/a.md",
        "/local/deep/b.md",
        "/own.md",
        "/remote/d/c.md",
    ];
    for path in all {
        ok(&cli, &format!("write -p {path} roadmap"));
    }
    ok(&peer.cli(), "write /team/outside.md roadmap");

    assert_eq!(lines(&cli, "grep -l roadmap /"), all);
    assert_eq!(lines(&cli, "glob **/*.md"), all);
    assert_eq!(lines(&cli, "glob /*/d*/*.md"), [all[1], all[3]]);
    assert_eq!(ok(&cli, "cat /zone:deep/b.md"), "roadmap");
    assert_eq!(ok(&peer.cli(), "cat /team/specs/d/c.md"), "roadmap");
    let usage = node.http().get("/api/v2/usage?path=/").ok().json();
    assert_eq!(usage["files"], 4);
    let query = json!({"query": "roadmap", "wait_ms": 30_000});
    let found = node.http().post("/api/v2/search", &query).ok().text();
    assert!(all.iter().all(|path| found.contains(path)), "{found}");
    assert!(!found.contains("outside"), "{found}");

    let (mut paged, mut cursor) = (Vec::new(), String::new());
    loop {
        let target = format!("/api/v2/list?path=/&recursive=true&limit=2{cursor}");
        let page = node.http().get(&target).ok().json();
        let entries = page["entries"].as_array().unwrap().iter();
        paged.extend(entries.map(|entry| entry["path"].as_str().unwrap().to_owned()));
        let Some(next) = page["next"].as_str() else {
            break;
        };
        cursor = format!("&cursor={}", nexus_tests::http::encode(next));
    }
    let directories = ["/local", "/local/deep", "/remote", "/remote/d"];
    let mut expected = [all, directories].concat();
    expected.sort_unstable();
    assert_eq!(paged, expected);

    let mut agent = Program::start(&cli, &[]);
    let call = json!({"name": "grep", "arguments": {"pattern": "roadmap"}});
    let told = agent.ask("tools/call", &call).to_string();
    assert!(all.iter().all(|path| told.contains(path)), "{told}");
}

#[test]
fn history_locks_and_undo_cross() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let (cli, http) = (node.cli(), node.http());
    let tops = mount_both(&node, &peer);
    for top in tops {
        let path = format!("{top}/f");
        let first = http.write(&path, "one").ok().json();
        http.write(&path, "two").ok();
        let time = first["stat"]["changed"].as_str().unwrap();
        assert_eq!(ok(&cli, &format!("cat {path} --at {time}")), "one");
        assert_eq!(
            ok(&cli, &format!("cat {path} --at {}", first["revision"])),
            "one"
        );
        let versions = http
            .get(&format!("/api/v2/versions?path={path}"))
            .ok()
            .json();
        assert_eq!(versions.as_array().unwrap().len(), 2);
        assert!(ok(&cli, &format!("log {top}")).contains(&path));

        let lock = json!({"resource": path, "ttl_ms": 60_000});
        http.post("/api/v2/locks", &lock).ok();
        assert_eq!(http.post("/api/v2/locks", &lock).status, 409);
        ok(&cli, &format!("--session task write {path} three"));
        ok(&cli, &format!("--session task write {top}/new x"));
    }
    let held = json!({"resource": "/team/specs/f", "ttl_ms": 60_000});
    assert_eq!(peer.http().post("/api/v2/locks", &held).status, 409);

    ok(&cli, "--session task write /own x");
    let report = ok(&cli, "undo --session task");
    for top in tops {
        assert!(report.contains(&format!("--path {top}`")), "{report}");
        assert_eq!(ok(&cli, &format!("cat {top}/f")), "two");
        refused(&cli, &format!("cat {top}/new"), "no such file");
    }
    refused(&cli, "cat /own", "no such file");
}

#[test]
fn a_watch_follows_the_zones_below_it_and_resumes() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let cli = node.cli();
    mount_both(&node, &peer);
    let watch = Process::start(&mut cli.command(["--json", "watch", "--mounts"]));
    let cursor = |line: &str| Some(serde_json::from_str::<Value>(line).ok()?["cursor"].clone());
    let cursor = watch.wait_for_line("its first cursor", WAIT_MAX, cursor);
    drop(watch);

    ok(&cli, "write /local/a x");
    ok(&peer.cli(), "write /team/outside x");
    ok(&peer.cli(), "write /team/specs/b x");
    ok(&cli, "write /c x");
    let resume = format!(
        "watch --mounts --resume {} --exit-after 3",
        cursor.as_str().unwrap()
    );
    let seen = ok(&cli, &resume);
    for path in ["/local/a", "/remote/b", "/c"] {
        assert!(seen.contains(path), "{path}: {seen}");
    }
    assert!(ok(&cli, "watch /remote --after 0 --kind file_write --wait").contains("/remote/b"));
}

#[test]
fn a_rename_of_a_tree_between_zones_is_refused_and_mv_copies_instead() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let (cli, http) = (node.cli(), node.http());
    mount_both(&node, &peer);
    ok(&cli, "write -p /tree/sub/a one");
    ok(&cli, "ln -s sub/a /tree/link");
    ok(&cli, "chmod 750 /tree/sub/a");
    let note = json!({"path": "/tree/sub/a", "set": {"note": "kept"}});
    http.post("/api/v2/metadata", &note).ok();
    let before = http.get("/api/v2/stat?path=/tree/sub/a").json();

    let renamed = http.post(
        "/api/v2/rename",
        &json!({"from": "/tree", "to": "/local/tree"}),
    );
    assert!(renamed.json()["error"]["context"]["zone_mount"].is_string());
    ok(&cli, "mv /tree /local");
    ok(&cli, "cp -r nx:/local/tree nx:/copy");
    ok(&cli, "mv /local/tree /remote/moved");
    assert_eq!(ok(&cli, "ls /local"), "");
    assert_eq!(ok(&cli, "cat /copy/link"), "one");
    assert_eq!(ok(&cli, "cat /remote/moved/link"), "one");
    let after = http.get("/api/v2/stat?path=/remote/moved/sub/a").json();
    for field in ["etag", "mode", "modified"] {
        assert_eq!(before[field], after[field], "{field}");
    }
    assert!(
        http.get("/api/v2/metadata?path=/remote/moved/sub/a")
            .text()
            .contains("note")
    );
    assert!(
        !http
            .get("/api/v2/metadata?path=/remote/moved")
            .text()
            .contains("moving")
    );
}

#[test]
fn a_move_that_fails_keeps_its_source_and_resumes() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    ok(&cli, "zone create small --at /small --files 3");
    for name in ["a", "b", "c", "d", "e"] {
        ok(&cli, &format!("write -p /tree/{name} {name}"));
    }
    refused(&cli, "mv /tree /small/tree", "run the same command again");
    assert_eq!(lines(&cli, "ls /tree").len(), 5);

    ok(&cli, "zone set small --files 0");
    ok(&cli, "write /small/tree/a edited");
    refused(&cli, "mv /tree /small/tree", "changed since the move began");
    assert_eq!(lines(&cli, "ls /tree").len(), 5);
    ok(&cli, "rm /tree/a");
    ok(&cli, "mv /tree /small/tree");
    assert_eq!(lines(&cli, "ls /small/tree").len(), 5);
    assert_eq!(ok(&cli, "cat /small/tree/a"), "edited");
    refused(&cli, "ls /tree", "no such file");
}

#[test]
fn a_fork_or_a_copy_never_writes_to_a_mounted_zone() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    ok(&cli, "zone create eng --at /company/eng");
    ok(&cli, "write /company/eng/f live");
    ok(&cli, "write /company/own x");
    let fork = json!({"from": "/company", "to": "/draft"});
    let forked = node.http().post("/api/v2/forks", &fork).text();
    assert!(forked.contains("contains a mount"), "{forked}");
    ok(&cli, "cp -r nx:/company nx:/draft");
    assert_eq!(ok(&cli, "cat /draft/eng/f"), "live");
    ok(&cli, "write /draft/eng/f draft");
    assert_eq!(ok(&cli, "cat /company/eng/f"), "live");
}
