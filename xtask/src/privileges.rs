//! Detects which tests cannot run because the machine does not grant the privileges that they need.

use crate::shell::{Steps, succeeds};

/// Returns a nextest filter for the tests that the current machine can run, and lists the skipped
/// groups in the report.
pub(crate) fn runnable_tests(steps: &mut Steps) -> String {
    let mut filter = "all()".to_owned();
    for tests in NEEDY.iter().filter(|tests| !(tests.can_run)()) {
        steps.left_out(tests.name, tests.why);
        filter = format!("{filter} & not({})", tests.filter);
    }
    filter
}

/// A group of tests that needs special privileges.
struct NeedyTests {
    name: &'static str,
    can_run: fn() -> bool,
    /// The reason that the report gives when the group is skipped.
    why: &'static str,
    /// The nextest filter that selects exactly this group.
    filter: &'static str,
}

const NEEDY: [NeedyTests; 3] = [
    NeedyTests {
        name: "mount",
        can_run: can_mount,
        why: "this machine does not allow FUSE mounts; the tests need root and /dev/fuse",
        filter: "binary(mount)|package(nexus-node)&test(mount)|package(nexus-tests)&test(/^mount::/)",
    },
    NeedyTests {
        name: "runs",
        can_run: can_make_sandboxes,
        why: "this machine does not allow `nexus run` to isolate a command; the tests need \
             root, /dev/fuse and user namespaces",
        filter: "package(nexus-tests)&test(/^(runs|marker)::/)",
    },
    NeedyTests {
        name: "writeback",
        can_run: can_make_disks,
        why: "this machine does not allow creating disks that fail; the tests need root, loop \
             devices and mkfs.ext4",
        filter: "package(nexus-tests)&test(/^writeback::/)",
    },
];

/// Returns whether FUSE mounts are possible. A container may lack both `/dev/fuse` and the
/// permission to mount.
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

/// Returns whether a file can be formatted and mounted as a loop device.
fn can_make_disks() -> bool {
    let script = r#"file=$(mktemp) && trap 'rm "$file"' EXIT
        truncate -s 4M "$file" && mkfs.ext4 -q "$file" && mount -o loop "$file" /mnt"#;
    // The mount disappears with its namespace, and the loop device with the mount.
    succeeds("unshare", ["--mount", "sh", "-c", script])
}
