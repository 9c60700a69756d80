//! Tests that need privileges which not every machine grants.

use crate::shell::{Steps, succeeds};

/// A nextest filter for the tests that this machine can run. The report names the others.
pub(crate) fn runnable_tests(steps: &mut Steps) -> String {
    let mut filter = "all()".to_owned();
    for tests in NEEDY.iter().filter(|tests| !(tests.can_run)()) {
        steps.left_out(tests.name, tests.why);
        filter = format!("{filter} & not({})", tests.filter);
    }
    filter
}

/// Tests that take more than every machine lets us do.
struct NeedyTests {
    name: &'static str,
    can_run: fn() -> bool,
    /// What the report says where they can't.
    why: &'static str,
    /// Them alone, as nextest selects.
    filter: &'static str,
}

const NEEDY: [NeedyTests; 3] = [
    NeedyTests {
        name: "mount",
        can_run: can_mount,
        why: "this machine does not let us mount: it takes root and /dev/fuse",
        filter: "binary(mount)|package(nexus-node)&test(mount)|package(nexus-tests)&test(/^mount::/)",
    },
    NeedyTests {
        name: "runs",
        can_run: can_make_sandboxes,
        why: "this machine does not let us make sandboxes: their tests take root, /dev/fuse and user namespaces",
        filter: "package(nexus-tests)&test(/^(runs|marker)::/)",
    },
    NeedyTests {
        name: "writeback",
        can_run: can_make_disks,
        why: "this machine does not let us make disks that fail: it takes root, loop devices and mkfs.ext4",
        filter: "package(nexus-tests)&test(/^writeback::/)",
    },
];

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
