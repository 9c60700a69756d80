//! Checks that no program in a mount shows a restricted file to more people unnoticed.

use nexus_tests::{Home, Node, Process, WAIT_MAX, binary, sh};
use tempfile::TempDir;

use super::remote::{Remote, eventually};
use crate::sharing::{key, ok};

/// Starts a node on which only administrators can read `/hr`.
fn with_restricted_files(home: &Home) -> Node<'_> {
    let node = home.start();
    for path in ["/hr/a", "/hr/b", "/hr/old/c", "/open/d"] {
        node.http().write(path, "salaries").ok();
    }
    ok(&node.cli(), "restrict /hr");
    node
}

/// Waits for the warning about `last`, and returns the paths of all warnings so far.
fn warned_of(process: &Process, last: &str) -> Vec<String> {
    process.wait_for_log("a warning of new readers", WAIT_MAX, |lines| {
        let path = |line: &String| {
            let (before, _) = line.split_once(" can now be read by everyone")?;
            Some(before.rsplit_once('"')?.1.to_owned())
        };
        let paths = Vec::from_iter(lines.iter().filter_map(path));
        (paths.last()? == last).then_some(paths)
    })
}

#[test]
fn moves_and_links_out_of_a_restricted_directory_are_logged() {
    let home = Home::new();
    let node = with_restricted_files(&home);
    let mounted = Remote::mount(node.cli());
    let script = "mv hr/a hr/e; mv hr/old/c hr; mv open/d hr; ln hr/b open; mv hr/e open";
    sh(mounted.root(), script);
    assert_eq!(warned_of(node.process(), "/open/e"), ["/open/b", "/open/e"]);
    assert_eq!(warned_of(mounted.process(), "/open/e"), ["/open/e"]);
    mounted.unmount();
}

#[test]
fn a_deferred_move_is_logged() {
    let home = Home::new();
    let node = with_restricted_files(&home);
    let mounted = Remote::mount_with(node.cli(), &["--relaxed"]);
    let script = "mkdir hr/new open/new; echo x > hr/new/e; mv hr/new/e open/new; sync open/new";
    sh(mounted.root(), script);
    assert_eq!(warned_of(node.process(), "/open/new/e"), ["/open/new/e"]);
    mounted.unmount();
}

#[test]
fn a_move_into_a_subzone_is_logged() {
    let home = Home::new();
    let node = with_restricted_files(&home);
    ok(&node.cli(), "zones split /open");
    let mounted = Remote::mount(node.cli());
    sh(mounted.root(), "mv hr/a open");
    assert_eq!(warned_of(mounted.process(), "/open/a"), ["/open/a"]);
    mounted.unmount();
}

/// File managers and editors delete through `GLib`, which moves a file to a trash in the mount's root.
#[test]
fn a_desktops_trash_gets_no_restricted_file() {
    let home = Home::new();
    let node = with_restricted_files(&home);
    let mounted = Remote::mount(node.cli());
    let said = sh(mounted.root(), "LC_ALL=C gio trash hr/a 2>&1 || true");
    let bob = node.cli_with(&key(&node, "bob"));
    assert_eq!(ok(&bob, "grep -l salaries /"), "/open/d");
    assert!(said.contains("Unable to find or create trash"), "{said}");
    assert_eq!(sh(mounted.root(), "ls -A; cat hr/a"), "hr\nopen\nsalaries");
    sh(mounted.root(), "mkdir .Trash-notes open/.Trash-1000");
    mounted.unmount();
}

/// Runs a script in a mount, with `$nexus`, and with the runs in a folder of their own.
fn with_runs(mounted: &Remote, runs: &TempDir, script: &str) -> String {
    let script = format!(
        r#"export HOME={0} XDG_DATA_HOME={0}/data XDG_CONFIG_HOME={0}/config; nexus={1}; unset NEXUS_RUN
        refused() {{ if "$@" 2>&1; then exit 1; fi; }}
        {script}"#,
        runs.path().display(),
        binary("nexus").display()
    );
    sh(mounted.root(), &script)
}

#[test]
fn a_local_run_does_not_open_a_restricted_directory_by_removing_it() {
    let home = Home::new();
    let node = with_restricted_files(&home);
    let (mounted, runs) = (Remote::mount(node.cli()), TempDir::new().unwrap());
    let (admin, bob) = (node.cli(), node.cli_with(&key(&node, "bob")));
    ok(&admin, "restrict /hr/old");
    let script = "$nexus run --name r -- rm -r hr; $nexus run keep r; find hr; $nexus run undo r";
    let said = with_runs(&mounted, &runs, script);
    assert!(
        said.contains("hr/old was emptied but stays (and 1 more)"),
        "{said}"
    );
    assert!(said.contains("\nhr\nhr/old\n"), "{said}");
    assert!(said.contains("moved or removed hr in a mount"), "{said}");
    assert_eq!(ok(&admin, "cat /hr/old/c"), "salaries");
    assert_eq!(ok(&bob, "ls /"), "open/");

    with_runs(
        &mounted,
        &runs,
        "$nexus run --name s -- touch hr/new; $nexus run keep r",
    );
    ok(&admin, "rm -r /hr");
    eventually("it is gone", || !mounted.path("hr").exists());
    let script = "refused $nexus run undo r; $nexus run undo r --skip-conflicts || :; refused $nexus run keep s";
    let said = with_runs(&mounted, &runs, script);
    assert!(
        said.contains("hr/new: its directory was removed from a mount"),
        "{said}"
    );
    assert_eq!(ok(&admin, "ls /"), "open/");
    mounted.unmount();
}

#[test]
fn a_local_run_does_not_open_a_restricted_directory_by_renaming_it() {
    let home = Home::new();
    let node = with_restricted_files(&home);
    let (mounted, runs) = (Remote::mount(node.cli()), TempDir::new().unwrap());
    let script = "refused $nexus run --in-place -- mv hr staff
        refused $nexus run --name staged -- mv hr staff
        $nexus run exec staged -- sh -c 'mv hr/a hr/e; mkdir made; mv made new'; $nexus run keep staged";
    let said = with_runs(&mounted, &runs, script);
    assert!(said.contains("hr was not renamed"), "{said}");
    assert!(said.contains("a run in place cannot work in a mount"));
    let bob = node.cli_with(&key(&node, "bob"));
    assert_eq!(ok(&bob, "ls /"), "new/\nopen/");
    assert_eq!(ok(&node.cli(), "cat /hr/e"), "salaries");
    assert!(!said.contains("cannot check roles"), "{said}");
    let script = "$nexus run --name out -- mv hr/b open; $nexus run keep out --dry-run";
    let said = with_runs(&mounted, &runs, script);
    assert!(said.contains("moved or removed hr/b in a mount"), "{said}");
    mounted.unmount();
}

/// Commits `hr`, and makes git remove and recreate it many times. The repository is on the disk.
const SWITCH: &str = r#"git init -q -b main; git config user.name a; git config user.email a@b
    git commit -qm empty --allow-empty; git branch empty; git add hr; git commit -qm hr
    for _ in 1 2 3; do git switch -q empty; ls hr 2>&1 | wc -l; git switch -q main; done; git status -s hr"#;

#[test]
fn a_restriction_outlasts_a_switch_to_a_branch_without_its_directory() {
    for (options, is_split) in [(&[][..], false), (&["--relaxed"], false), (&[], true)] {
        let home = Home::new();
        let node = with_restricted_files(&home);
        // A relaxed mount leases an existing directory only after many changes.
        for name in 0..40 {
            node.http().write(&format!("/hr/{name}"), "salaries").ok();
        }
        if is_split {
            ok(&node.cli(), "zones split /hr");
        }
        let mounted = Remote::mount_with(node.cli(), options);
        let git = home.folder().join("git");
        let script = format!(
            "export GIT_DIR='{}' GIT_WORK_TREE=.; {SWITCH}",
            git.display()
        );
        assert_eq!(sh(mounted.root(), &script), "0\n0\n0");
        mounted.unmount();
        let bob = node.cli_with(&key(&node, "bob"));
        assert_eq!(ok(&bob, "grep -l salaries /"), "/open/d");
        assert_eq!(ok(&node.cli(), "cat /hr/old/c"), "salaries");
    }
}

#[test]
fn a_mount_neither_removes_nor_replaces_a_directory_that_keeps_somebody_out() {
    let home = Home::new();
    let node = with_restricted_files(&home);
    key(&node, "bob");
    ok(&node.cli(), "share /open --with bob --as denied");
    let mounted = Remote::mount(node.cli());
    let script = "exec 2>&1; export LC_ALL=C; mkdir new
        rmdir hr || rm -r hr open || mv -T new hr || mv hr people; find . -mindepth 1 | sort";
    let said = sh(mounted.root(), script);
    let reasons = Vec::from_iter(said.lines().filter_map(|line| line.rsplit(": ").next()));
    let (full, busy) = ("Directory not empty", "Device or resource busy");
    let left = ["./new", "./open", "./people"];
    assert_eq!(reasons, [&[full, busy, busy, busy][..], &left].concat());
    let advises = |line: &str| line.contains("use `nexus rm`").then_some(());
    mounted.process().wait_for_line("advice", WAIT_MAX, advises);
    ok(&node.cli(), "rm /people");
    mounted.unmount();
}
