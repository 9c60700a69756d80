//! Runs the same changes of attributes in each kind of mount and on the local disk, which judges.

use nexus_tests::{Home, sh};

use super::remote::Remote;

/// Sets the attributes of a new file, takes one more step, and prints them before and after the close.
const OPEN_FILES: &str = "mkdir d; cd d; python3 - <<'END'
import os
def show(step, it):
    print(step, oct(it.st_mode), it.st_uid, it.st_size, it.st_nlink, min(it.st_mtime, 99))
steps = {
    'link': lambda name: os.link(name, 'linked'),
    'rename': lambda name: (os.rename(name, 'moved'), os.rename('moved', name)),
    'list': lambda name: [it.stat() for it in os.scandir()],
    'chown': lambda name: os.chown(name, -1, -1),
    'xattr': lambda name: os.setxattr(name, 'user.a', b'b'),
}
for name, step in steps.items():
    file = os.open(name, os.O_CREAT | os.O_WRONLY, 0o600)
    os.write(file, b'content')
    os.fchown(file, 12, -1); os.fchmod(file, 0o644); os.utime(file, (5, 7))
    step(name)
    show(name, os.fstat(file))
    os.close(file)
    show(name, os.stat(name))
END";

/// Prints the mode that each kind of change by each kind of user leaves. A file that is created for
/// writing only bypasses the page cache.
const SET_IDS: &str = "mkdir -m 755 d; cd d; echo text > source; python3 - <<'END'
import contextlib, os
source = os.open('source', os.O_RDONLY)
steps = {
    'write': lambda: os.write(file, b'x'),
    'uncached': lambda: os.write(file, b'x'),
    'truncate': lambda: os.truncate(name, 1),
    'open': lambda: os.close(os.open(name, os.O_WRONLY | os.O_TRUNC)),
    'fallocate': lambda: os.posix_fallocate(file, 0, 9),
    'copy': lambda: os.copy_file_range(source, file, 4, 0, 0),
    'chown': lambda: os.fchown(file, -1, -1),
    'chgrp': lambda: os.fchown(file, -1, 1000),
}
users = [(0o6777, 0, []), (0o6777, 1000, [77]), (0o6777, 1001, []),
         (0o6767, 0, []), (0o6767, 1000, []), (0o6767, 1001, [5, 77])]
for kind, step in steps.items():
    for mode, user, groups in users:
        name = f'{kind}-{mode:o}-{user}'
        file = os.open(name, os.O_CREAT | (os.O_WRONLY if kind == 'uncached' else os.O_RDWR))
        os.fchown(file, 1000, 77); os.fchmod(file, mode)
        os.setgroups(groups); os.setegid(user); os.seteuid(user)
        with contextlib.suppress(PermissionError):
            step()
        os.seteuid(0); os.setegid(0)
        print(name, oct(os.fstat(file).st_mode))
        os.close(file)
END";

fn assert_as_on_disk(script: &str) {
    let disk = tempfile::tempdir().expect("it is writable");
    let expected = sh(disk.path(), script);
    let home = Home::new();
    let mounted = home.mount();
    assert_eq!(sh(mounted.root(), script), expected, "the node's own mount");
    mounted.unmount();
    for options in [&[][..], &["--relaxed"]] {
        let home = Home::new();
        let node = home.start();
        let remote = Remote::mount_with(node.cli(), options);
        assert_eq!(sh(remote.root(), script), expected, "{options:?}");
        remote.unmount();
    }
}

#[test]
fn a_new_open_file_shows_the_attributes_that_were_set() {
    assert_as_on_disk(OPEN_FILES);
}

#[test]
fn set_id_bits_are_cleared_as_on_a_disk() {
    assert_as_on_disk(SET_IDS);
}
