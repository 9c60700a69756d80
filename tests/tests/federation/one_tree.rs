//! Tests symbolic links, comparisons and measurements over subzones, and where they end.

use nexus_tests::Home;
use nexus_tests::http::file;
use serde_json::json;

use crate::sharing::{key, ok, refused};

#[test]
fn links_and_comparisons_pass_subzones_and_end_at_borders() {
    let home = Home::new();
    let node = home.start();
    let (admin, ann, http) = (node.cli(), node.cli_with(&key(&node, "ann")), node.http());
    for line in [
        "write -p /in/f top",
        "write -p /co/in/f inner",
        "ln -s /in /co/in/absolute",
    ] {
        ok(&admin, line);
    }
    let members = json!({ "queue": "/co/in", "submitters": ["everyone"], "workers": ["user:ann"] });
    let queue = http.post("/api/v2/queues/share", &members).ok().json();
    for line in [
        "zone split /co",
        "zone split /co/in",
        "ln -s ../../in/f /co/in/relative",
        "ln -s /loop /co/loop",
        "ln -s /co/loop /loop",
        "zone create other --at /co/other",
        "write /co/other/f inner",
        "ln -s ../../in/f /co/other/out",
    ] {
        ok(&admin, line);
    }
    assert_eq!(http.get("/api/v2/queues").json()["queues"][0], queue);
    assert_eq!(ok(&ann, "cat /co/in/absolute/f"), "top");
    let diff = http.get("/api/v2/diff?path=/co/in/relative&to_path=/co/in/f&from=v1");
    assert_eq!(diff.ok().json()["added"], 1);
    ok(&ann, "write /co/in/relative inner");
    http.write("/co/in/absolute/large", vec![7; 5 << 20]).ok();
    ok(&ann, "mv /co/in/absolute/large /in/moved");
    refused(&ann, "cat /loop", "too many symbolic links");
    refused(&admin, "cat /co/other/out", "leads out");
    ok(&admin, "restrict /in");
    refused(&ann, "cat /co/in/relative", "no such file");

    for path in ["/co/new", "/in/new"] {
        let write = http.request("PUT", &file(path)).body("new");
        write.header("x-nexus-session", "work").send().ok();
    }
    let viewer = http.with_key(&key(&node, "ann"));
    let undone = viewer.post("/api/v2/undo", &json!({ "session": "work" }));
    assert_eq!(undone.ok().json()["remaining"][0]["cause"], "hidden");

    ok(&admin, "share /co --with ann");
    ok(&admin, "restrict /co");
    let snapshot = |path| json!({ "path": path, "name": "one" });
    http.post("/api/v2/snapshots", &snapshot("/in")).ok();
    let statuses = [&viewer, &http].map(|it| it.post("/api/v2/snapshots", &snapshot("/co")).status);
    assert_eq!(statuses, [403, 409]);

    ok(&admin, "mkdir /co/in/hidden");
    ok(&admin, "restrict /co/in/hidden");
    refused(&ann, "cp -r nx:/co nx:/copy", "part of it is restricted");

    let leaving_out = |route: &str, mount: &str| {
        let answer = http.get(&format!("/api/v2/{route}")).ok();
        assert_eq!(answer.header("x-nexus-left-out"), mount, "{route}");
        answer.text()
    };
    assert!(leaving_out("duplicates?path=/", "/co/other").contains(r#"["/co/in/f","/in/f"]"#));
    assert!(leaving_out("storage?path=/co", "/co/other").contains(r#""/co/in""#));
    let lineage = http.get("/api/v2/lineage?path=/in/f").ok();
    assert!(lineage.header("x-nexus-left-out").starts_with("/co"));
    for route in [
        "log",
        "activity?since=1",
        "diff/tree?path=/&to_path=/in&from=latest",
    ] {
        leaving_out(route, "/co");
    }
}
