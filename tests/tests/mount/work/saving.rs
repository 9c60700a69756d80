//! Checks that a file keeps its version history when programs save it by renaming a new file over
//! it.

use std::fs;

use nexus_tests::{Cli, Home, sh};
use serde_json::{Value, json};

use crate::mount::remote::Remote;

const WORK: &str = r#"
printf 'one\n' > notes.txt
python3 -c 'import os; os.setxattr("notes.txt", "user.topic", b"plans")'
sed -i 's/one/two/' notes.txt
python3 - <<'END'
import os
with open("notes.new", "w") as new:
    new.write("three\n")
os.replace("notes.new", "notes.txt")
END
printf 'four\n' > x.tmp
mv x.tmp notes.txt
python3 -c 'import os; print(os.getxattr("notes.txt", "user.topic").decode())'
python3 -c 'import os; print(os.getxattr("notes.txt", "user.nexus.versions").decode())' | cut -f 1
"#;

/// Returns the number and content of each version of a file, newest first, as the command line
/// reports them.
fn versions(cli: &Cli, path: &str) -> Vec<(u64, String)> {
    let told = cli.ok(["--json", "versions", path]);
    let numbers = told.lines().map(|line| {
        let version: Value = serde_json::from_str(line).expect("a line is a JSON object");
        version["version"].as_u64().expect("it is a number")
    });
    let read = |number: u64| cli.ok(["cat", path, "--version", &number.to_string()]);
    numbers.map(|number| (number, read(number))).collect()
}

/// Replacing a file with `sed -i`, Python's `os.replace` or `mv` creates the next version of that
/// file, and `nexus rollback` restores the first version.
#[test]
fn a_file_that_programs_replace_keeps_its_versions() {
    let home = Home::new();
    let within = home.mount_point();
    fs::create_dir(&within).expect("the folder is ours");
    let at = within.to_str().expect("it is UTF-8");
    let node = home.start_with(&[("NEXUS_MOUNT_DIRECTORY", at)]);
    let cli = node.cli();
    let remote = Remote::mount(node.cli());
    for (name, root) in [("within", within.as_path()), ("remote", remote.root())] {
        let place = root.join(name);
        fs::create_dir(&place).expect("it is mounted");
        let told = sh(&place, WORK);
        let lines: Vec<&str> = told.split_whitespace().collect();
        assert_eq!(lines[0], "plans");
        let path = format!("/{name}/notes.txt");
        let contents: Vec<String> = versions(&cli, &path)
            .into_iter()
            .map(|(_, it)| it)
            .collect();
        assert_eq!(lines.len(), contents.len() + 1, "{told}");
        let written: Vec<&String> = contents.iter().filter(|it| !it.is_empty()).collect();
        assert_eq!(written, ["four\n", "three\n", "two\n", "one\n"]);
        let (first, _) = { versions(&cli, &path).into_iter() }
            .find(|(_, content)| content == "one\n")
            .expect("just seen");
        cli.ok(["rollback", &path, &first.to_string()]);
        assert_eq!(cli.ok(["cat", &path]), "one\n");
        let listed = node.http().rpc("list_versions", &json!({ "path": path }));
        assert_eq!(listed["result"][0]["parent_version_id"], first);
    }
    remote.unmount();
    assert!(node.stop().success());
}
