//! Tests `nexus run drop --path`, and the routes behind the page of `nexus run review`.

use nexus_tests::{Http, Process, WAIT_MAX};
use serde_json::{Value, json};

use super::Desk;
use super::git::REPOSITORY;

#[test]
fn dropped_paths_show_the_real_files_and_can_be_recovered() {
    Desk::with("mkdir d e; echo old | tee a d/x d/y e/z").sh(
        r#"nexus run exec r -- sh -ec 'echo new > a; mv d moved; rm -r e; printf "SQLite format 3\0" > db; touch e db-wal t t-journal; mkdir -p n/m; touch n/m/f'
        nexus run keep r a
        refused "drop this path too" nexus run drop r --path e/z
        refused "no changes at this path" nexus run drop r --path missing
        refused "exactly one run" nexus run drop r other --path e
        has "$(nexus run drop r --path d/x --path n/m/f --path e --path db --path t-journal)" "nexus run back r 2"
        same "$(nexus run exec r -- sh -c 'echo * d/* e/*')" "a d e moved t d/x e/z"
        nexus run back r 2; nexus run keep r; same "$(echo *)" "a db e moved n t t-journal""#,
    );
}

#[test]
fn a_repository_is_not_dropped_in_part() {
    Desk::with(REPOSITORY).sh(
        r#"nexus run exec r -- sh -ec 'echo more >> a; git commit -qam agent; git config alias.x status'
        refused "only hooks and config" nexus run drop r --path .git/objects
        has "$(nexus run drop r --path .git/config 2>&1)" "commits are unchanged"
        nexus run drop r --path .; same "$(nexus run diff r)" """#,
    );
}

/// Starts `nexus run review`, and returns it with a client that has its login token, and that token.
fn review(desk: &Desk) -> (Process, Http, Value) {
    let process = Process::start(desk.nexus().args(["run", "review", "--print"]));
    let link = process.wait_for_line("the link", WAIT_MAX, |line| {
        line.strip_prefix("http://").map(str::to_owned)
    });
    let (address, token) = link.split_once("/console/#login=").expect("it signs in");
    (process, Http::new(address, token), json!({"token": token}))
}

#[test]
fn the_review_page_keeps_a_run_that_has_commits() {
    let desk = Desk::with(REPOSITORY);
    desk.exec("r", "echo more | tee -a a b; git commit -qam agent");
    desk.sh("echo mine > c; git add c; git commit -qm mine");
    let (_process, http, login) = review(&desk);
    let signed_in = http.post("/run/login", &login).ok().json();
    let http = http.with_key(signed_in["secret"].as_str().unwrap());
    let version = || http.get("/run/changes").ok().json()["version"].clone();
    let kept = http.post("/run/keep", &json!({"paths": ["a"], "version": version()}));
    assert_eq!(kept.ok().json()["files"], 1);
    let mut all = json!({"paths": ["."], "version": version(), "dry_run": true});
    http.post("/run/keep", &all).ok();
    all["dry_run"] = false.into();
    http.post("/run/keep", &all).ok();
    desk.sh(r#"has "$(git log nexus/r --format=%s)" agent; has "$(cat a)" more; git fsck"#);
}

#[test]
fn the_review_page_signs_in_once_and_keeps_and_drops_files() {
    let desk = Desk::with("mkdir d; echo old | tee a d/x");
    desk.exec("r", "echo new | tee a 'b\tc'; rm -r d");
    let (process, http, login) = review(&desk);
    http.get("/console/").ok();
    assert_eq!(http.get("/run/changes").status, 401);
    let other_host = b"GET /console/ HTTP/1.1\r\nHost: other.test\r\nConnection: close\r\n\r\n";
    assert_eq!(http.raw(other_host).status, 403);
    let signed_in = http.post("/run/login", &login).ok().json();
    assert_eq!(http.post("/run/login", &login).status, 401);

    let http = http.with_key(signed_in["secret"].as_str().unwrap());
    let files = || http.get("/run/changes").ok().json()["files"].clone();
    assert_eq!(files()[1], json!({"path": "b\\tc", "kind": "added"}));
    let diff = http.get("/run/diff?path=a").ok().json();
    assert_eq!(diff["diff"], "@@ -1 +1 @@\n-old\n+new\n");
    assert_eq!(http.post("/run/keep", &json!({"paths": []})).status, 400);
    let outdated = json!({"paths": ["a"], "version": http.get("/run/changes").json()["version"]});
    let dropped = http.post("/run/drop", &json!({"paths": ["b\\tc"]}));
    assert_eq!(dropped.ok().json()["files"], 1);
    for route in ["/run/keep", "/run/drop"] {
        assert_eq!(
            http.post(route, &outdated).json()["error"]["kind"],
            "conflict"
        );
    }
    let kept = http.post("/run/keep", &json!({"paths": ["a", "d/x"]}));
    assert_eq!(kept.ok().json()["files"], 2);
    assert_eq!(files(), json!([]));
    desk.sh(r#"same "$(ls) $(cat a)" "a new"; nexus run undo r"#);
    assert_eq!(files()[1], json!({"path": "d/x", "kind": "removed"}));
    http.post("/run/finish", &json!({})).ok();
    assert!(process.wait_for_end(WAIT_MAX).success());
}

/// Opens the review of the run `r` in the browser, and plays a script of the console's tests.
fn browse(desk: &Desk, script: &str) {
    let process = Process::start(desk.nexus().args(["run", "review", "r", "--print"]));
    let link = process.wait_for_line("the link", WAIT_MAX, |line| {
        line.starts_with("http://").then(|| line.to_owned())
    });
    nexus_tests::run(crate::console::script(script).env("LINK", link));
    assert!(process.wait_for_end(WAIT_MAX).success());
}

#[test]
fn all_of_a_run_in_place_is_dropped_in_the_browser() {
    let desk = Desk::with(REPOSITORY);
    desk.sh(r#"echo .env >> .gitignore; echo good > .env; mkdir -p private .git/hooks
        nexus run --in-place --name r -- sh -ec 'echo more >> a; git commit -qam agent; echo bad > .env
            touch .git/hooks/pre-commit; mkdir logs; chmod 700 private'"#);
    browse(&desk, "drop-run");
    desk.sh(r#"same "$(cat .env) $(stat -c %a private)" "good 755"; test ! -e logs; test ! -e .git/hooks/pre-commit
        lacks "$(git log --format=%s)" agent; lacks "$(cat a)" more; git fsck"#);
}

#[test]
fn a_run_is_reviewed_in_the_browser() {
    let desk = Desk::with("echo old | tee good bad later");
    desk.exec("r", "echo by the agent | tee good bad later");
    browse(&desk, "run");
    desk.sh(r#"same "$(echo $(grep -l agent *))" good
        nexus run keep r; same "$(echo $(grep -l agent *))" "good later""#);
}
