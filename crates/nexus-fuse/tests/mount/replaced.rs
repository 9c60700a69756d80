//! Tests atomic replacement, in which a program writes a temporary file and renames it over the old
//! file.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::thread;

use bytes::Bytes;
use nexus_fs::{MoveOptions, WriteOptions};

use crate::support::Mounted;

const TIMES: usize = 500;

/// Repeatedly reads, stats and opens a file by its path while `replace` runs.
fn use_meanwhile(path: &Path, replace: impl FnOnce() + Send) {
    thread::scope(|scope| {
        let writer = scope.spawn(replace);
        while !writer.is_finished() {
            let text = fs::read_to_string(path).expect("there is always one");
            assert!(text.parse::<usize>().is_ok(), "{text:?}");
            let found = fs::metadata(path).expect("there is always one");
            assert!(found.is_file());
            let opened = OpenOptions::new().write(true).open(path);
            opened.expect("there is always one");
        }
    });
}

/// A file that is replaced by a rename never appears to be missing: `open` and `stat` find either
/// the old file or the new one.
#[test]
fn a_file_that_is_replaced_is_there_all_the_time() {
    let mounted = Mounted::in_memory();
    let (path, new) = (mounted.path("state"), mounted.path("new"));
    fs::write(&path, "0").unwrap();
    use_meanwhile(&path, || {
        for time in 0..TIMES {
            fs::write(&new, time.to_string()).unwrap();
            fs::rename(&new, &path).unwrap();
        }
    });
}

#[test]
fn a_file_that_is_replaced_past_the_mount_is_there_all_the_time() {
    let mounted = Mounted::in_memory();
    let path = mounted.path("state");
    fs::write(&path, "0").unwrap();
    let session = mounted.session();
    use_meanwhile(&path, || {
        for time in 0..TIMES {
            let content = Bytes::from(time.to_string());
            mounted.block_on(async {
                let written = session.write("/new", content, WriteOptions::default());
                written.await.unwrap();
                let moved = session.rename("/new", "/state", MoveOptions::default());
                moved.await.unwrap();
            });
        }
    });
}

#[test]
fn a_link_that_is_replaced_leads_on_all_the_time() {
    let mounted = Mounted::in_memory();
    for name in ["one", "other"] {
        fs::create_dir(mounted.path(name)).unwrap();
        fs::write(mounted.path(name).join("state"), "1").unwrap();
    }
    let (current, new) = (mounted.path("current"), mounted.path("new"));
    symlink("one", &current).unwrap();
    use_meanwhile(&current.join("state"), || {
        for target in ["other", "one"].into_iter().cycle().take(TIMES) {
            symlink(target, &new).unwrap();
            fs::rename(&new, &current).unwrap();
        }
    });
}
