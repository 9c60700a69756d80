//! What a change has to pass.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use crate::shell::{Cargo, Steps, output, succeeds};
use crate::{setup, tidy};

/// The binaries and the tests in one go: built apart, their dependencies would be resolved with other features and
/// compiled twice.
const BUILD: &str = "build --workspace --all-targets";

/// Clippy is a compiler with more lints. `cargo clippy` would go through all code and its dependencies once more.
const BY_CLIPPY: &str = "--config build.rustc-workspace-wrapper='clippy-driver'";

/// Formatting, tidy, bans, lints and tests, the cheap ones first.
pub(crate) fn everything(cargo: Cargo) -> Result<()> {
    let mut steps = Steps::default();
    // `cargo fmt` resolves nothing, so it knows no `--locked`.
    steps.step("fmt", || Cargo { locked: false }.run("fmt --all --check"));
    steps.step("tidy", tidy::check);
    if succeeds("cargo", ["deny", "--version"]) {
        // Its advisory database is a download; licences and bans need none.
        steps.step("deny", || {
            Cargo { locked: false }.run("deny check bans licenses sources")
        });
    }
    set_up_and_build(&mut steps, cargo);
    steps.step("clippy", || deny_warnings(cargo));
    test_steps(&mut steps, cargo);
    steps.finish()
}

/// Every test of the workspace, and first what they need.
pub(crate) fn test(cargo: Cargo) -> Result<()> {
    let mut steps = Steps::default();
    set_up_and_build(&mut steps, cargo);
    test_steps(&mut steps, cargo);
    steps.finish()
}

/// The tests that do so many times as much when they are asked to.
pub(crate) fn wide(cargo: Cargo, times: u32) -> Result<()> {
    let mut steps = Steps::default();
    set_up_and_build(&mut steps, cargo);
    let tests = "a_file_holds_what_random_operations_left_in_it after_kills_and_restarts_under_load \
         while_nodes_come_and_go what_a_cluster_of as_the_leader_after_every_change every_tree_agree with_forks_agrees \
         power_loss:: a_large_directory_is_listed_whole killed_at_every_commit doubles_no_step runs_go_on_where";
    let line = format!(
        "NEXUS_WIDE={times} cargo test --workspace --lib --test main --test fs --test stores --test automation {BY_CLIPPY} -- {tests}"
    );
    steps.step("wide", || crate::shell::run("env", line.split(' ')));
    steps.finish()
}

/// What `ci` leaves out, since wasmtime takes minutes to build.
pub(crate) fn plugins(cargo: Cargo) -> Result<()> {
    let mut steps = Steps::default();
    let tests = format!(
        "test --workspace --features nexus-node/driver-wasm --test main {BY_CLIPPY} -- a_plugin_has_a_say"
    );
    steps.step("engine", || {
        cargo.run(&format!(
            "test -p nexus-driver-wasm --features engine {BY_CLIPPY}"
        ))
    });
    steps.step("build", || {
        cargo.run(&format!(
            "build --workspace --features nexus-node/driver-wasm --bins --test main {BY_CLIPPY}"
        ))
    });
    steps.step("node", || cargo.run(&tests));
    steps.finish()
}

/// At the same time, since much of setting up is waiting for downloads.
fn set_up_and_build(steps: &mut Steps, cargo: Cargo) {
    std::thread::scope(|scope| {
        let setup = scope.spawn(setup::install);
        steps.step("build", || cargo.run(&format!("{BUILD} {BY_CLIPPY}")));
        steps.step("setup", || {
            setup
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
    });
}

fn test_steps(steps: &mut Steps, cargo: Cargo) {
    let left_out: Vec<_> = NEEDY.iter().filter(|tests| !(tests.can_run)()).collect();
    for tests in &left_out {
        steps.left_out(tests.name, tests.why);
    }
    if succeeds("cargo", ["nextest", "--version"]) {
        steps.step("tests", || tests_with_nextest(cargo, &left_out));
        steps.step("doctests", || {
            cargo.run(&format!("test --workspace --doc --quiet {BY_CLIPPY}"))
        });
    } else {
        steps.step("tests", || plain_tests(cargo, &left_out));
    }
}

/// Tests that take more than every machine lets us do.
struct NeedyTests {
    name: &'static str,
    can_run: fn() -> bool,
    /// What the report says where they can't.
    why: &'static str,
    /// Them alone, as nextest selects.
    filter: &'static str,
    /// How plain `cargo test` leaves them out. It knows names only, so a few others go with them.
    exclude: &'static [&'static str],
    skip: &'static [&'static str],
}

const NEEDY: [NeedyTests; 3] = [
    NeedyTests {
        name: "mount",
        can_run: can_mount,
        why: "this machine does not let us mount: it takes root and /dev/fuse",
        filter: "binary(mount)|package(nexus-node)&test(mount)|package(nexus-tests)&test(/^mount::/)",
        exclude: &["--exclude", "nexus-fuse"],
        skip: &["mount"],
    },
    NeedyTests {
        name: "runs",
        can_run: can_make_sandboxes,
        why: "this machine does not let us make sandboxes: their tests take root, /dev/fuse and user namespaces",
        filter: "package(nexus-tests)&test(/^(runs|marker)::/)",
        exclude: &[],
        skip: &["runs::", "marker::"],
    },
    NeedyTests {
        name: "writeback",
        can_run: can_make_disks,
        why: "this machine does not let us make disks that fail: it takes root, loop devices and mkfs.ext4",
        filter: "package(nexus-tests)&test(/^writeback::/)",
        exclude: &[],
        skip: &["writeback::"],
    },
];

fn tests_with_nextest(cargo: Cargo, left_out: &[&NeedyTests]) -> Result<()> {
    let filters: Vec<_> = left_out.iter().map(|tests| tests.filter).collect();
    let which = match filters.is_empty() {
        true => String::new(),
        false => format!("-E not({})", filters.join("|")),
    };
    cargo.run(&format!("nextest run --workspace {BY_CLIPPY} {which}"))
}

fn plain_tests(cargo: Cargo, left_out: &[&NeedyTests]) -> Result<()> {
    let locked = if cargo.locked { &["--locked"][..] } else { &[] };
    let arguments = ["test", "--workspace", "--quiet"];
    let excluded = left_out.iter().flat_map(|tests| tests.exclude);
    let skipped = left_out.iter().flat_map(|tests| tests.skip);
    let skipped = skipped.flat_map(|name| ["--skip", name]);
    let arguments = arguments.iter().chain(locked).chain(excluded).copied();
    let arguments = arguments.chain(BY_CLIPPY.split(' '));
    crate::shell::run("cargo", arguments.chain(["--"]).chain(skipped))
}

/// Whether this machine lets us mount: a container may have neither the device nor the right.
pub(crate) fn can_mount() -> bool {
    let device = std::fs::OpenOptions::new()
        .read(true)
        .write(true)
        .open("/dev/fuse");
    device.is_ok() && succeeds("unshare", ["--mount", "true"])
}

fn can_make_sandboxes() -> bool {
    can_mount()
        && succeeds(
            "unshare",
            ["--map-root-user", "--pid", "--fork", "--mount-proc", "true"],
        )
}

/// Whether this machine lets us make a disk out of a file, and mount it.
fn can_make_disks() -> bool {
    let script = r#"file=$(mktemp) && trap 'rm "$file"' EXIT
        truncate -s 4M "$file" && mkfs.ext4 -q "$file" && mount -o loop "$file" /mnt"#;
    // The mount is gone with its namespace, and the device with the mount.
    succeeds("unshare", ["--mount", "sh", "-c", script])
}

/// Cargo repeats the warnings of what is built already. Denied while compiling, one would keep the tests from running.
fn deny_warnings(cargo: Cargo) -> Result<()> {
    let locked = cargo.locked.then_some("--locked");
    let arguments = format!("{BUILD} {BY_CLIPPY} --quiet --message-format=json");
    let mut warnings = BTreeSet::new();
    for line in output("cargo", arguments.split(' ').chain(locked))?.lines() {
        let said: serde_json::Value = serde_json::from_str(line)?;
        warnings.extend(said["message"]["rendered"].as_str().map(str::to_owned));
    }
    ensure!(warnings.is_empty(), "{}", String::from_iter(warnings));
    Ok(())
}
