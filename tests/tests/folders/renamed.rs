//! The user renames a restricted directory, or does something that looks like it.

use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use nexus_tests::Polling;

use super::*;

const MARKER: &str = "marmalade";

/// Returns the client of a second key, which cannot read the restricted directories.
fn restrict(node: &Node<'_>, directories: &[&str]) -> Http {
    let cli = node.cli();
    for directory in directories {
        nexus(&cli, &format!("restrict /p/{directory}"));
    }
    let key = nexus(&cli, "keys create eve --rights read-write");
    node.http().with_key(&key)
}

#[track_caller]
fn assert_hidden(eve: &Http) {
    let seen = on_node(eve);
    assert!(seen.values().all(|it| !it.contains(MARKER)), "{seen:#?}");
}

fn ino(http: &Http, path: &str) -> Value {
    let stat = http.get(&format!("/api/v2/stat?path=/p/{path}"));
    stat.ok().json()["ino"].clone()
}

/// Each script starts from the result of the one before. A pull comes before every second push.
#[test]
fn a_renamed_directory_stays_restricted_whatever_happens_to_its_files() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(&node, &[("secret/f", MARKER), ("a/x/f", MARKER)]);
    let eve = restrict(&node, &["secret", "a/x"]);
    let local = Local::of(&cli);
    let before = ["secret", "a", "a/x"].map(|path| ino(&http, path));
    let scripts = [
        "mv secret hr; echo edited >> hr/f",
        "mv hr staff; mv staff/f staff/g",
        "mv a b; mv b/x b/y; echo edited >> b/y/f",
        "mkdir -p new/er; mv staff new/er/d; echo edited >> new/er/d/g",
        "cd new/er; mv d d2; mkdir d; echo open > d/g",
        "cd new/er; mv d2 d3; mv d d2",
        "mv b/y y; mv b y/b",
    ];
    for (index, script) in scripts.into_iter().enumerate() {
        local.sh(script);
        local.ok(&cli, "status");
        if index % 2 == 0 {
            local.ok(&cli, "pull");
        }
        local.ok(&cli, "push");
        assert_eq!(on_node(&http), local.files(), "{script}");
        assert_hidden(&eve);
    }
    let after = ["new/er/d3", "y/b", "y"].map(|path| ino(&http, path));
    assert_eq!(after, before);
    assert_eq!(on_node(&eve)["new/er/d2/g"], "open\n");
}

#[test]
fn the_changes_of_the_node_wait_for_the_push_of_a_rename() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(&node, &[("secret/f", "1\n2\n3\n")]);
    let eve = restrict(&node, &["secret"]);
    let local = Local::of(&cli);
    local.sh("mv secret hr; echo marmalade >> hr/f");
    put(&node, &[("secret/f", "0\n1\n2\n3\n"), ("secret/g", MARKER)]);
    put(&node, &[("other", "x")]);
    let pulled = local.ok(&cli, "pull");
    assert_eq!(pulled.paths("pulled"), ["other"]);
    assert!(pulled.report["warnings"].to_string().contains("you push"));
    assert!(local.ok(&cli, "clone /p").paths("pulled").is_empty());
    local.ok(&cli, "sync");
    assert_eq!(on_node(&http)["hr/f"], "0\n1\n2\n3\nmarmalade\n");
    assert_eq!(on_node(&http), local.files());
    assert_hidden(&eve);
}

/// The pass is killed after the node has made the first of two renames.
#[test]
fn a_kill_after_the_node_has_renamed_loses_no_restriction() {
    let home = Home::new();
    let node = home.start();
    let ((cli, fault), http) = (proxy::start(&node), node.http());
    put(&node, &[("a/x/f", MARKER)]);
    let eve = restrict(&node, &["a/x"]);
    let local = Local::of(&cli);
    local.sh("mv a renamed; mv renamed/x renamed/y; echo edited >> renamed/y/f; mkdir a");
    let due = Arc::clone(&fault);
    fault.hangs.store(true, Ordering::SeqCst);
    fault.before("/p/renamed", move || {
        due.countdown.store(1, Ordering::SeqCst);
    });
    let mut command = local.command(&cli, "push");
    let mut child = command.stdout(Stdio::null()).spawn().unwrap();
    Polling::by_request().until("the node has made the rename", || {
        http.read("/p/renamed/x/f").status == 200
    });
    child.kill().unwrap();
    child.wait().unwrap();
    let cli = node.cli();
    local.ok(&cli, "pull");
    local.ok(&cli, "push");
    assert_eq!(on_node(&http), local.files());
    assert_hidden(&eve);
}

#[test]
fn a_rename_does_not_get_round_a_directory_that_the_node_has_lost() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    let files = ["lost/f", "secret/f"].map(|path| (path, MARKER));
    put(&node, &files);
    put(&node, &[("top/f", "1"), ("kept", "2")]);
    let eve = restrict(&node, &["lost", "secret"]);
    let local = Local::of(&cli);
    nexus(&cli, "rm -r /p/lost");
    nexus(&cli, "rm -r /p/top");
    local.sh("mv lost mine; echo edited >> mine/f; mv secret top/hr");
    for words in ["pull", "push", "sync"] {
        assert!(
            local
                .ends(&cli, words, 4)
                .paths("conflicts")
                .contains(&"top")
        );
        assert_eq!(on_node(&http)["secret/f"], MARKER);
        assert_hidden(&eve);
    }
    local.sh("mv top/hr hr");
    assert_eq!(local.ends(&cli, "sync", 4).paths("conflicts"), ["mine"]);
    assert_eq!(on_node(&http)["hr/f"], MARKER);
    assert_hidden(&eve);
}

/// A filesystem such as ext4 gives the new directory the inode number of the removed one.
#[test]
fn a_removal_and_a_new_directory_are_no_rename() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(&node, &[("a/f", "same"), ("kept", "1")]);
    let (local, before) = (Local::of(&cli), ino(&http, "a"));
    local.sh("rm -r a; mkdir b; printf same > b/f");
    local.ok(&cli, "push");
    assert_eq!(on_node(&http), local.files());
    assert_ne!(ino(&http, "b"), before);
}

#[test]
fn what_is_not_sent_as_a_rename_opens_nothing_without_a_request() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(&node, &[("secret/f", MARKER), ("secret/in/f", MARKER)]);
    put(&node, &[("open/f", "1"), ("kept", "2")]);
    let eve = restrict(&node, &["secret"]);
    let scripts = [
        "mkdir hr; mv secret/* hr; rmdir secret",
        "mv secret t; mv open secret; mv t open",
        "rm -r open; mv secret open",
        "cp -r secret hr; rm -r secret",
    ];
    let locals = scripts.map(|script| {
        let local = Local::of(&cli);
        local.sh(script);
        local
    });
    // A pull of this file would bring the old directory back.
    put(&node, &[("secret/new", MARKER)]);
    let before = on_node(&http);
    for local in &locals {
        assert!(local.run(&cli, "pull").paths("pulled").is_empty());
        for words in ["status", "sync"] {
            assert_eq!(local.ends(&cli, words, 4).paths("conflicts"), ["secret"]);
        }
        assert_eq!(on_node(&http), before);
    }
    let [.., copied] = locals;
    copied.sh("echo more >> kept");
    assert_eq!(copied.ends(&cli, "push", 4).paths("pushed"), ["kept"]);
    assert_hidden(&eve);
    copied.ok(&cli, "sync --recreate-directories");
    assert_eq!(on_node(&eve)["hr/f"], MARKER);
}

#[test]
fn a_restricted_directory_outlasts_its_files() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(&node, &[("a/secret/in/f", MARKER), ("kept", "1")]);
    let eve = restrict(&node, &["a/secret"]);
    let local = Local::of(&cli);
    for words in ["push", "sync"] {
        local.sh("rm -r a");
        let warnings = local.ok(&cli, words).report["warnings"].to_string();
        assert!(warnings.contains("a/secret stays"), "{warnings}");
        let left = Vec::from_iter(on_node(&http).into_keys());
        assert_eq!(left, ["a/", "a/secret/", "kept"]);
        local.sh("mkdir -p a/secret/in; echo marmalade > a/secret/in/f");
        local.ok(&cli, words);
        assert_eq!(on_node(&http), local.files());
        assert_hidden(&eve);
    }
    local.sh("rm -r a");
    let warnings = local.ok(&cli, "sync --recreate-directories").report["warnings"].to_string();
    assert!(warnings.contains("a/secret is restricted"), "{warnings}");
    assert_eq!(Vec::from_iter(on_node(&http).into_keys()), ["kept"]);
}

#[test]
fn a_copy_of_the_folder_and_a_run_open_nothing() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(&node, &[("a/secret/f", MARKER), ("a/open/f", "1")]);
    let eve = restrict(&node, &["a/secret"]);
    let (local, before) = (Local::of(&cli), on_node(&http));
    let swap = "mv secret t; mv open secret; mv t open";
    for script in [swap, "mv secret old; mkdir secret"] {
        let copy = Local::empty();
        local.sh(&format!("cp -a . '{}'", copy.root.display()));
        copy.sh(&format!("cd a; {script}"));
        for words in ["pull", "sync"] {
            assert_eq!(copy.ends(&cli, words, 4).paths("conflicts"), ["a/secret"]);
        }
        assert_eq!(on_node(&http), before);
    }
    let scripts = [
        ("one", "cd a; cp -r secret copy; rm -r secret".to_owned()),
        ("two", format!("mv a b; cd b; {swap}")),
    ];
    for (name, script) in scripts {
        let mut command = cli.command(["run", "--name", name, "--on", "/p", "--in-folder"]);
        command.env("PATH", "/usr/bin:/bin");
        let output = command.args(["--", "sh", "-c", &script]).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(said.contains("its access is restricted"), "{said}");
        // The folder that stays is held back too.
        let folders = cli.folder().join(".local/share/nexus/runs/.folders");
        if name == "one" {
            let mut sync = cli.command(["folder", "sync"]);
            let output = sync.arg(folders.join(name)).output().unwrap();
            assert_eq!(output.status.code(), Some(4));
        }
        nexus(&cli, &format!("run keep {name}"));
        assert_hidden(&eve);
    }
}

/// Each renames `a/secret` or its parent, and the open directory next to it, and gives their new paths.
const FIRST_RENAMES: [(&str, &str, &str); 3] = [
    ("mv a/secret a/hr; mv a/open a/pub", "a/hr", "a/pub"),
    ("mv a b", "b/secret", "b/open"),
    (
        "mv a/secret t; mv a/open u; mkdir c; mv t c/open; mv u c/secret",
        "c/open",
        "c/secret",
    ),
];

/// Pushes a rename, and then empties both directories into new ones. Only the restricted one is held back.
#[track_caller]
fn rename_and_move_out(local: &Local, cli: &Cli, (rename, secret, open): (&str, &str, &str)) {
    local.sh(rename);
    local.ok(cli, "push");
    local.sh(&format!("mkdir free; mv {open}/* free; rmdir {open}"));
    assert_eq!(local.ok(cli, "push").report["warnings"], json!([]));
    local.sh(&format!("mkdir out; mv {secret}/* out; rmdir {secret}"));
    for words in ["status", "push"] {
        assert_eq!(local.ends(cli, words, 4).paths("conflicts"), [secret]);
    }
}

#[test]
fn a_directory_that_a_proposal_has_renamed_is_still_restricted() {
    for (rename, is_split) in FIRST_RENAMES.into_iter().zip([true, false, false]) {
        let home = Home::new();
        let node = home.start();
        let (admin, http) = (node.cli(), node.http());
        put(&node, &[("a/secret/f", MARKER), ("a/open/g", "1")]);
        if is_split {
            nexus(&admin, "zones split /p");
        }
        let eve = restrict(&node, &["a/secret"]);
        let key = nexus(&admin, "keys create coder --agent --rights propose");
        nexus(&admin, "share /p/a/secret --with agent:coder --as editor");
        let agent = node.cli_with(&key);
        let local = Local::of(&agent);
        rename_and_move_out(&local, &agent, rename);
        assert_hidden(&eve);

        let held = local.ends(&agent, "push", 4);
        let id = held.report["proposal"].as_str().unwrap();
        nexus(&admin, &format!("proposals show {id}"));
        nexus(&admin, &format!("proposals accept {id}"));
        assert_eq!(on_node(&http)[&format!("{}/f", rename.1)], MARKER);
        assert_eq!(on_node(&eve)["free/g"], "1");
        assert_hidden(&eve);
    }
}

#[test]
fn a_directory_that_a_run_has_renamed_is_still_restricted() {
    for rename in FIRST_RENAMES {
        let home = Home::new();
        let node = home.start();
        let (cli, http) = (node.cli(), node.http());
        put(&node, &[("a/secret/f", MARKER), ("a/open/g", "1")]);
        let eve = restrict(&node, &["a/secret"]);
        // The folder of a run stays if it has an ignored file.
        let script = "echo notes > .gitignore; echo mine > notes";
        let mut command = cli.command(["run", "--name", "one", "--on", "/p", "--in-folder"]);
        command.env("PATH", "/usr/bin:/bin");
        let output = command.args(["--", "sh", "-c", script]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let local = Local {
            root: cli.folder().join(".local/share/nexus/runs/.folders/one"),
            ..Local::empty()
        };
        rename_and_move_out(&local, &cli, rename);
        assert_hidden(&eve);

        nexus(&cli, "run keep one");
        assert_eq!(on_node(&http)[&format!("{}/f", rename.1)], MARKER);
        assert_eq!(on_node(&eve)["free/g"], "1");
        assert_hidden(&eve);
    }
}

#[test]
fn a_key_that_is_confined_to_a_fork_learns_nothing_of_its_origin() {
    let home = Home::new();
    let node = home.start();
    let (admin, http) = (node.cli(), node.http());
    put(&node, &[("denied/f", "1"), ("open/f", "2")]);
    nexus(&admin, "keys create eve --rights read-write");
    let create = "keys create ann --rights read-write";
    let key = nexus(&admin, create);
    nexus(&admin, "share /p/denied --with user:eve --as denied");
    nexus(&node.cli_with(&key), "fork /p /p.run-one");
    let confined = nexus(&admin, &format!("{create} --prefix /p.run-one"));
    let answers = |key: &str| {
        ["denied", "open"].map(|name| {
            let url = format!("/api/v2/shares?path=/p.run-one/{name}&origin=true");
            http.with_key(key).get(&url).ok().json()["origin_restricted"].clone()
        })
    };
    assert_eq!(answers(&key), [true, false]);
    assert_eq!(answers(&confined), [true, true]);
}
