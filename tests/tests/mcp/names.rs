//! Checks that the MCP tools accept paths as models write them, and have input schemas that SDKs
//! accept.

use nexus_tests::Home;
use serde_json::json;

use super::client::Client;
use crate::sharing::ok;

/// Each line has a tool, its arguments, and text that its result must contain.
const RELATIVE: &str = r#"
read {"path": "./src/a.py"} => sign
write {"path": "/project/src/a.py", "content": "sign it"} => Written
edit {"path": "src/a.py", "old_string": "it", "new_string": "in"} => Edited
list {"path": "."} => /project/src/
glob {"pattern": "src/**/*.py"} => /project/src/a.py
glob {"pattern": "./*.py", "path": "src"} => /project/src/a.py
glob {"pattern": "../shared/*"} => /shared/b.py
glob {"pattern": "**/*.py"} => /shared/b.py
grep {"pattern": "sign", "glob": "src/**/*.py"} => /project/src/a.py
grep {"pattern": "sign", "glob": "*.py"} => /shared/b.py
grep {"pattern": "sign", "path": "src"} => /project/src/a.py
history {"path": "src/a.py"} => version 3
call_operation {"name": "stat", "arguments": {"path": "src/a.py"}} => b3-
call_operation {"name": "copy", "arguments": {"from": "src/a.py", "to": "c.py"}} => revision
move {"from": "c.py", "to": "~/d.py"} => Moved
delete {"path": "d.py"} => Deleted
undo {"run": "shared", "path": "src", "preview": true} => /project/src/a.py
"#;

#[test]
fn relative_paths_begin_at_the_keys_first_directory() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    ok(&admin, "write -p /project/src/a.py sign");
    ok(&admin, "write -p /shared/b.py sign");
    let key = "keys create bob --agent --rights read-write --prefix /project --prefix /shared";
    let cli = node.cli_with(&ok(&admin, key));
    let mut client = Client::process(&cli, "files");
    for line in RELATIVE.trim().lines() {
        let (call, expected) = line.split_once(" => ").unwrap();
        let (tool, arguments) = call.split_once(' ').unwrap();
        let answer = client.ok(tool, arguments.parse().unwrap());
        assert!(answer.contains(expected), "{line}: {answer}");
    }
    client.refused("delete", json!({ "path": "", "recursive": true }), "empty");
    let mut client = Client::process(&cli, "filesystem");
    assert_eq!(
        client.ok("read_text_file", json!({ "path": "../shared/b.py" })),
        "sign"
    );
}

#[test]
fn a_name_that_only_looks_the_same_gets_the_existing_one_as_a_hint() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let existing = "/Cafe\u{301}/Shot 9.15\u{202f}AM.txt";
    cli.ok(["write", "-p", existing, "pixels"]);
    let (typed, hint) = (
        "/Caf\u{e9}/Shot 9.15 AM.txt",
        r"/Cafe\u0301/Shot 9.15\u202fAM.txt",
    );
    let (path, write) = (
        json!({ "path": typed }),
        json!({ "path": typed, "content": "" }),
    );
    let mut files = Client::process(&cli, "files");
    files.refused("read", path.clone(), existing);
    files.refused("delete", path.clone(), hint);
    files.refused("move", json!({ "from": typed, "to": "/b" }), hint);
    files.refused("write", write.clone(), hint);
    assert!(files.ok("glob", json!({ "pattern": typed })).contains(hint));
    let mut filesystem = Client::http(node.http(), "filesystem", &[]);
    filesystem.refused("read_text_file", path, hint);
    filesystem.refused("write_file", write, hint);
    let several = filesystem.ok("read_multiple_files", json!({ "paths": [typed] }));
    assert!(several.contains(hint), "{several}");
    files.ok(
        "write",
        json!({ "path": "/Cafe\u{301}/Shot 9.16 AM.txt", "content": "" }),
    );
}

#[test]
fn recursive_listings_skip_git_unless_it_is_named() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    for path in ["/r/.git/refs/HEAD", "/r/sub/.git/HEAD", "/r/.gitignore"] {
        cli.ok(["write", "-p", path, "x"]);
    }
    let mut files = Client::process(&cli, "files");
    let mut filesystem = Client::process(&cli, "filesystem");
    for (path, expected) in [("/r", ".gitignore"), ("/r/.git", "HEAD")] {
        for listed in [
            files.ok("list", json!({ "path": path, "recursive": true })),
            files.ok("glob", json!({ "path": path, "pattern": "**" })),
            filesystem.ok("directory_tree", json!({ "path": path })),
            filesystem.ok("search_files", json!({ "path": path, "pattern": "**" })),
        ] {
            assert!(listed.contains(expected), "{listed}");
            assert_eq!(listed.contains("HEAD"), expected == "HEAD", "{listed}");
        }
    }
    assert!(
        files
            .ok("list", json!({ "path": "/r" }))
            .contains("/r/.git/")
    );
    assert!(
        files
            .ok("glob", json!({ "pattern": "**/.git/HEAD" }))
            .contains("HEAD")
    );
}

#[test]
fn a_listing_that_fills_its_answer_continues_without_a_gap() {
    let home = Home::new();
    let node = home.start();
    let deep = format!("/{}", "d".repeat(240)).repeat(7);
    for number in 0..40 {
        node.cli().ok(["mkdir", "-p", &format!("{deep}/{number}")]);
    }
    let mut client = Client::process(&node.cli(), "files");
    let first = client.ok("list", json!({ "path": deep }));
    let (first, cursor) = first
        .split_once("[there are more; continue with cursor ")
        .unwrap();
    let rest = client.ok(
        "list",
        json!({ "path": deep, "cursor": cursor.trim_end_matches(']') }),
    );
    assert_eq!(first.lines().count() + rest.lines().count(), 40);
}

/// Google's Python SDK fails at `additionalProperties: true` or `false`.
#[test]
fn no_input_schema_has_a_boolean_subschema() {
    let home = Home::new();
    let node = home.start();
    for profile in ["files", "filesystem", "memory"] {
        let listed = Client::process(&node.cli(), profile).ask("tools/list", json!({}));
        for tool in listed["tools"].as_array().unwrap() {
            let schema = tool["inputSchema"].to_string();
            assert!(!schema.contains("additionalProperties"), "{schema}");
        }
    }
    let unknown = json!({ "path": "/a", "pth": 1 });
    Client::process(&node.cli(), "files").refused("read", unknown, "unknown field");
}
