//! Local changes to what the node has renamed or removed.

use super::*;

#[test]
fn changes_follow_a_renamed_directory_and_stay_restricted() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(&node, &[("d/c", "c\n"), ("d/e", "e\n"), ("f", "f\n")]);
    let eve = node.cli_with(&nexus(&cli, "keys create eve --rights read-write"));
    nexus(&cli, "restrict /p/d");
    let local = Local::of(&cli);
    nexus(&cli, "mkdir /p/x");
    for (from, to) in [("/p/d", "/p/x/d2"), ("/p/f", "/p/g")] {
        let body = json!({"from": from, "to": to});
        http.post("/api/v2/rename", &body).ok();
    }
    local.sh("echo secret >> d/c; echo secret > d/new; echo more >> f");
    local.ok(&cli, "status");
    local.ok(&cli, "sync");
    let files = on_node(&http);
    assert_eq!(files, local.files());
    assert!(!files.contains_key("d/") && !files.contains_key("f"));
    let contents = ["x/d2/c", "x/d2/new", "g"].map(|path| files[path].as_str());
    assert_eq!(contents, ["c\nsecret\n", "secret\n", "f\nmore\n"]);
    let seen = Local::of(&eve).files();
    assert!(seen.values().all(|text| !text.contains("secret")));
}

#[test]
fn changes_do_not_follow_out_of_a_restricted_directory() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(
        &node,
        &[("hr/d/c", "c\n"), ("hr/f", "f\n"), ("hr/g", "g\n")],
    );
    let eve = node.cli_with(&nexus(&cli, "keys create eve --rights read-write"));
    nexus(&cli, "restrict /p/hr");
    let local = Local::of(&cli);
    nexus(&cli, "mkdir /p/hr/in");
    for (from, to) in [("hr/d", "d"), ("hr/f", "f"), ("hr/g", "hr/in/g")] {
        let body = json!({"from": format!("/p/{from}"), "to": format!("/p/{to}")});
        http.post("/api/v2/rename", &body).ok();
    }
    local.sh("echo secret | tee -a hr/d/c hr/d/new hr/f hr/g");
    for words in ["push", "sync"] {
        assert!(
            local
                .ends(&cli, words, 4)
                .paths("conflicts")
                .contains(&"hr/d")
        );
        let seen = Local::of(&eve).files();
        assert_eq!([&seen["d/c"], &seen["f"]], ["c\n", "f\n"]);
        assert!(seen.values().all(|text| !text.contains("secret")));
    }
    let files = local.files();
    assert_eq!(
        [&files["hr/d/new"], &files["hr/f"]],
        ["secret\n", "f\nsecret\n"]
    );
    assert_eq!(on_node(&http)["hr/in/g"], "g\nsecret\n");
}

#[test]
fn a_removed_directory_is_created_again_only_on_request() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(&node, &[("d/c", "c\n"), ("kept", "k\n")]);
    nexus(&cli, "restrict /p/d");
    let local = Local::of(&cli);
    nexus(&cli, "rm -r /p/d");
    local.sh("echo secret >> d/c; echo secret > d/new; echo more >> kept");
    for words in ["sync", "push", "sync --full"] {
        assert_eq!(local.ends(&cli, words, 4).paths("conflicts"), ["d"]);
        assert_eq!(Vec::from_iter(on_node(&http).into_values()), ["k\nmore\n"]);
    }
    local.ends(&cli, "sync --recreate-directories", 4);
    assert_eq!(on_node(&http)["d/new"], "secret\n");
    assert_eq!(on_node(&http), local.files());
}

/// A push sends these two steps to remove a directory.
#[test]
fn the_removal_of_a_directory_spares_a_file_in_its_place() {
    let home = Home::new();
    let node = home.start();
    let http = node.http();
    put(&node, &[("d", "theirs")]);
    let guard = json!({"op": "mkdir", "path": "/p/d", "exist_ok": true});
    let body = json!({"steps": [guard, {"op": "remove", "path": "/p/d"}]});
    assert!(http.post("/api/v2/batch", &body).status >= 400);
    assert_eq!(on_node(&http)["d"], "theirs");
}

/// A batch has no step for a mode or a link, so each of those takes one more commit.
#[test]
fn a_small_push_is_one_commit() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(&node, &[("a", "1"), ("d/c", "2"), ("f", "3"), ("k", "4")]);
    let local = Local::of(&cli);
    local.sh("mkdir n; echo x > n/a; echo x >> a; mv f g; rm -r d");
    let revision = http.revision();
    local.ok(&cli, "push");
    assert_eq!(http.revision(), revision + 1);
    local.sh("mkdir o; echo y >> a; chmod +x k; ln -s a link; echo y > z");
    assert_eq!(local.ok(&cli, "push").report["commits"], 3);
    assert_eq!(on_node(&http), local.files());
}
