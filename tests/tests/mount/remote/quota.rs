//! Checks how programs on a remote mount see a zone's quota.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};

use nexus_tests::Home;

use super::Remote;
use crate::sharing::ok;

/// The write that exceeds the quota fails, earlier writes are kept, and freed space is available
/// immediately.
#[test]
fn a_write_beyond_the_quota_is_refused_as_it_is_made() {
    let home = Home::new();
    let node = home.start();
    let key = ok(&node.cli(), "zone create a --bytes 100");
    let remote = Remote::mount(node.cli_with(&key));
    fs::write(remote.path("other"), [0; 30]).unwrap();
    let mut file = File::create(remote.path("file")).unwrap();
    file.write_all(&[1; 70]).unwrap();
    for refused in [file.write_all(&[2]), file.set_len(71)] {
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::QuotaExceeded);
    }
    fs::remove_file(remote.path("other")).unwrap();
    file.write_all(&[1; 30]).unwrap();
    file.sync_all().unwrap();
    drop(file);
    let mut file = File::options()
        .append(true)
        .open(remote.path("file"))
        .unwrap();
    let refused = file.write_all(&[2]).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::QuotaExceeded);
    drop(file);
    assert_eq!(fs::read(remote.path("file")).unwrap(), [1; 100]);
    fs::write(remote.path("file"), [b'x'; 100]).unwrap();
    remote.unmount();
    assert_eq!(ok(&node.cli_with(&key), "cat /file"), "x".repeat(100));
}

/// A local mount behaves in the same way.
#[test]
fn df_shows_the_quota_that_a_write_runs_into() {
    let check = |root: &std::path::Path| {
        let [zone, dir] = ["", "d"].map(|name| rustix::fs::statvfs(root.join(name)).unwrap());
        assert_eq!(zone.f_blocks * zone.f_frsize, 1 << 30);
        assert_eq!(
            (dir.f_blocks, dir.f_bavail, dir.f_files, dir.f_ffree),
            (4, 3, 10, 9)
        );
        let refused = fs::write(root.join("d/g"), [0; 16 << 10]).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::QuotaExceeded);
        fs::remove_file(root.join("d/g")).unwrap();
    };
    let home = Home::new();
    let node = home.start();
    ok(&node.cli(), "write -p /d/f text");
    ok(&node.cli(), "quotas set / --storage 1GiB");
    ok(&node.cli(), "quotas set /d --bytes 16KiB --files 10");
    let remote = Remote::mount(node.cli());
    check(&remote.path(""));
    remote.unmount();
    node.stop();
    let local = home.mount_with(&[]);
    check(local.root());
    local.unmount();
}
