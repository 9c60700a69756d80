//! Tests batches and renames that span zones.

use nexus_tests::http::{Answer, encode};
use nexus_tests::{Home, Http, Node, Polling, Random, sh};
use serde_json::{Value, json};

use super::mount_both;
use crate::mcp::Program;
use crate::sharing::{key, ok, refused};

/// Mounts the zones `a` and `z`, whose names sort before and after that of the root zone.
fn mount_two(node: &Node<'_>) {
    ok(&node.cli(), "zone create a --at /a");
    ok(&node.cli(), "zone create z --at /a/z");
}

fn write(path: &str, content: &str) -> Value {
    json!({"op": "write", "path": path, "content": content})
}

fn batch(http: &Http, steps: &[Value]) -> Answer {
    http.post("/api/v2/batch", &json!({"steps": steps}))
}

#[track_caller]
fn fails(answer: &Answer, words: &str) {
    assert!(
        answer.status >= 400 && answer.text().contains(words),
        "{}",
        answer.text()
    );
}

#[test]
fn a_batch_changes_all_its_zones_or_none() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    mount_two(&node);
    let paths = ["/a/z/f", "/f", "/a/f"];
    let answer = batch(&http, &paths.map(|path| write(path, path)))
        .ok()
        .json();
    for (path, changed) in paths.iter().zip(answer["changes"].as_array().unwrap()) {
        assert_eq!(
            changed["stat"],
            http.get(&format!("/api/v2/stat?path={path}")).json()
        );
        assert_eq!(
            ok(&cli, &format!("cat {path} --at {}", changed["revision"])),
            *path
        );
    }
    for path in paths {
        let mut steps = paths.map(|path| write(path, "lost")).to_vec();
        steps.push(json!({"op": "remove", "path": format!("{path}-missing")}));
        let context = &batch(&http, &steps).json()["error"]["context"];
        assert_eq!(
            (&context["step"], &context["path"]),
            (&json!("3"), &steps[3]["path"])
        );
        assert_eq!(paths.map(|path| http.read(path).text()), paths);
    }

    ok(&cli, "write -p /a/old/f x");
    let steps = json!({"steps": [
        {"op": "mkdir", "path": "/a/new"},
        {"op": "copy", "from": "/f", "to": "/a/new/copy"},
        {"op": "rename", "from": "/a/z/f", "to": "/a/new/moved"},
        {"op": "rename", "from": "/a/new", "to": "/a/dir"},
        {"op": "remove", "path": "/a/old", "recursive": true},
    ]});
    http.request("POST", "/api/v2/batch")
        .header("x-nexus-session", "task")
        .json(&steps)
        .send()
        .ok();
    assert_eq!(ok(&cli, "cat /a/dir/copy /a/dir/moved"), "/f/a/z/f");
    assert_eq!(
        ["/a/z/f", "/a/old/f"].map(|path| http.read(path).status),
        [404; 2]
    );
    ok(&cli, "undo --session task");
    assert_eq!(
        ["/a/z/f", "/a/old/f", "/a/dir"].map(|path| http.read(path).status),
        [200, 200, 404]
    );

    let large = "x".repeat(20_000);
    let written = http.rpc(
        "write_batch",
        &json!({"files": paths.map(|path| [path, &*large])}),
    );
    node.kill();
    let node = home.start();
    for (zone, path) in ["z", "root", "a"].into_iter().zip(paths) {
        ok(&node.cli(), &format!("--zone {zone} gc"));
        assert!(
            ok(&node.cli(), &format!("cat {path}")) == large,
            "{written}"
        );
        assert!(ok(&node.cli(), &format!("--zone {zone} verify")).contains("all is well"));
    }
}

#[test]
fn a_file_moves_between_zones_with_its_attributes_and_only_once() {
    let home = Home::new();
    let node = home.start();
    let (cli, http, content) = (node.cli(), node.http(), Random::new(1).content(300_000));
    mount_two(&node);
    http.write("/f", content.clone()).ok();
    for line in [
        "chmod 750 /f",
        "tags add /f kept",
        "write /a/f old",
        "tags add /a/f replaced",
    ] {
        ok(&cli, line);
    }
    http.post(
        "/api/v2/metadata",
        &json!({"path": "/f", "set": {"note": "kept"}}),
    )
    .ok();
    let before = http.get("/api/v2/stat?path=/f").json();
    refused(&cli, "mv -n /f /a/f", "exists");
    let rename = |to: &str| {
        let request = http
            .request("POST", "/api/v2/rename")
            .header("idempotency-key", "once");
        request.json(&json!({"from": "/f", "to": to})).send()
    };
    let first = rename("/a/f").ok().json();
    assert_eq!(rename("/a/f").ok().json(), first);
    ok(&cli, "write /f another");
    assert_eq!(rename("/a/f").ok().json(), first);
    fails(&rename("/a/g"), "another request");
    assert_eq!(ok(&cli, "cat /f"), "another");

    let moved = http.rpc("rename", &json!({"old_path": "/a/f", "new_path": "/a/z/f"}));
    let call = json!({"name": "move", "arguments": {"from": "/a/z/f", "to": "/g"}});
    let told = Program::start(&cli, &[]).ask("tools/call", &call);
    assert!(http.read("/g").body == content, "{moved} {told}");
    assert_eq!(
        ["/a/f", "/a/z/f"].map(|path| http.read(path).status),
        [404; 2]
    );
    let after = http.get("/api/v2/stat?path=/g").json();
    for field in ["etag", "mode", "modified"] {
        assert_eq!(before[field], after[field], "{field}");
    }
    assert_eq!(
        http.get("/api/v2/tags?path=/g").json()["tags"],
        json!(["kept"])
    );
    assert!(http.get("/api/v2/metadata?path=/g").text().contains("note"));
}

#[test]
fn a_move_warns_of_a_lost_restriction_and_an_undo_of_its_other_part() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    mount_two(&node);
    let notes = |line: &str| String::from_utf8(cli.run(line.split(' ')).stderr).unwrap();
    for line in ["write -p /a/hr/f x", "write /a/open x", "restrict /a/hr"] {
        ok(&cli, line);
    }
    assert_eq!(notes("mv /a/open /a/z/"), "");
    ok(&cli, "share /a/z --with everyone");
    assert!(notes("mv /a/hr/f /a/z/").contains("can now be read by everyone"));
    for _ in 0..2 {
        assert!(notes("undo --last").contains("only one zone's part"));
    }
    assert_eq!([ok(&cli, "ls /a/hr"), ok(&cli, "ls /a/z")], ["f", "open"]);
}

#[test]
fn the_roles_quotas_locks_and_hooks_of_each_zone_apply() {
    let home = Home::new();
    let folder = home.folder().join("hooks");
    let log = home.folder().join("after");
    let scripts = format!(
        "mkdir hooks; cd hooks; printf '#!/bin/sh\\n! grep -q secret || exit 2' >check; \
         printf '#!/bin/sh\\ncat >>{}' >note; chmod +x *",
        log.display()
    );
    sh(home.folder(), &scripts);
    let node = home.start_with(&[("NEXUS_HOOKS_PROGRAMS", folder.to_str().unwrap())]);
    let (cli, http) = (node.cli(), node.http());
    mount_two(&node);
    let all = |content: &str| ["/a/f", "/f", "/a/z/f"].map(|path| write(path, content));
    let ann = http.with_key(&key(&node, "ann"));
    ok(&cli, "share /a --with ann");
    assert_eq!(batch(&ann, &all("ann")[..2]).status, 403);
    let only_holds = [
        json!({"op": "mkdir", "path": "/a", "exist_ok": true}),
        write("/f", "ann"),
    ];
    assert_eq!(batch(&ann, &only_holds).status, 403);
    assert_eq!(http.read("/f").status, 404);
    ok(&cli, "share /a --with ann --as editor");
    batch(&ann, &all("ann")[..2]).ok();
    assert!(ok(&cli, "--zone a log /f").contains("user:@root/ann"));

    ok(&cli, "zone set a --bytes 10");
    fails(&batch(&http, &all("more than ten bytes")), "quota");
    ok(&cli, "hooks add check check --before write");
    ok(&cli, "hooks add note note --after write");
    fails(&batch(&http, &all("secret")), "hook");
    assert_eq!(ok(&cli, "cat /a/f /f"), "annann");

    let lease = http
        .post(
            "/api/v2/locks",
            &json!({"resource": "/a/f", "ttl_ms": 600_000}),
        )
        .ok()
        .json();
    let token = lease["token"].as_u64().unwrap();
    for resource in ["/a/f", lease["resource"].as_str().unwrap()] {
        let fenced = |token: u64, content: &str| {
            let fence = encode(&format!("{token} {resource}"));
            let request = http
                .request("POST", "/api/v2/batch")
                .header("x-nexus-fence", &fence);
            request.json(&json!({"steps": all(content)})).send()
        };
        fenced(token, "ten bytes.").ok();
        fails(&fenced(token + 1, "stale"), "not held");
        assert_eq!(ok(&cli, "cat /a/z/f"), "ten bytes.");
    }
    Polling::by_system_call().until("the hook after the write", || log.exists());
}

#[test]
fn what_cannot_be_atomic_is_refused_and_changes_nothing() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let (cli, http) = (node.cli(), node.http());
    mount_both(&node, &peer);
    for line in ["zone mount local /alias", "write -p /d/f x"] {
        ok(&cli, line);
    }
    let rename = |from: &str, to: &str| json!({"op": "rename", "from": from, "to": to});
    for (step, words) in [
        (write("/remote/f", "x"), "peer"),
        (write("/alias/g", "x"), "different mounts"),
        (rename("/d", "/local/d"), "only a regular file"),
        (rename("/local/f", "/f"), "change a file and then move"),
        (rename("/local", "/moved"), "mount point"),
        (
            json!({"op": "rename", "from": "/d/f", "to": "/local/f", "replace": "exchange"}),
            "exchanged",
        ),
    ] {
        let answer = batch(&http, &[write("/local/f", "x"), step]);
        fails(&answer, words);
        fails(&answer, "zone_mount");
        assert_eq!(ok(&cli, "ls /local"), "");
    }
    for mode in ["async", "eventual"] {
        ok(&cli, &format!("zone consistency local {mode}"));
        fails(
            &batch(&http, &[write("/local/f", "x"), write("/f", "x")]),
            "async, eventual or shared",
        );
    }
    ok(&cli, "mv /d/f /local/f");
}

#[test]
fn the_prepared_part_of_zone_format_11_is_finished() {
    let home = crate::crash::sample("zone-format-11");
    let node = home.start();
    assert_eq!(ok(&node.cli(), "cat /a/moved.txt"), "moved");
    refused(&node.cli(), "cat /moved.txt", "no such file");
    assert!(
        node.process()
            .log()
            .contains("across zones was interrupted")
    );
}
