//! Tests the consistency guarantees between two mounts of the same zone. Either both mounts are
//! remote, or one is served by the node itself.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use nexus_tests::{Home, Process, WORK_MAX};
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use super::remote::{Remote, eventually, reads};

/// Calls `work` with a directory as seen through two mounts: first the node's own mount and a
/// remote mount, then two remote mounts. Each pair is used in both directions.
#[track_caller]
fn on_two_mounts(work: impl Fn(&Path, &Path)) {
    let home = Home::new();
    let within = home.mount_point();
    fs::create_dir(&within).expect("the folder is ours");
    let at = within.to_str().expect("it is UTF-8");
    let node = home.start_with(&[("NEXUS_MOUNT_DIRECTORY", at)]);
    let (one, other) = (Remote::mount(node.cli()), Remote::mount(node.cli()));
    let pairs = [(&*within, one.root()), (one.root(), other.root())];
    for (name, (here, there)) in ["within", "remote"].into_iter().zip(pairs) {
        let (here, there) = (here.join(name), there.join(name));
        fs::create_dir(&here).expect("it is mounted");
        eventually("the directory", || there.is_dir());
        work(&here, &there);
        work(&there, &here);
    }
    one.unmount();
    other.unmount();
    assert!(node.stop().success());
}

fn append(path: &Path, text: &str) {
    let file = OpenOptions::new().append(true).open(path);
    let written = file.expect("it is there").write_all(text.as_bytes());
    written.expect("there is room");
}

/// What an open file has now.
fn content(file: &File) -> String {
    let mut bytes = [0; 64];
    let length = file.read_at(&mut bytes, 0).expect("it can be read");
    String::from_utf8_lossy(&bytes[..length]).into_owned()
}

fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).expect("it is there");
    let name = |entry: std::io::Result<fs::DirEntry>| {
        let name = entry.expect("it can be read").file_name();
        name.into_string().expect("it is UTF-8")
    };
    let mut names: Vec<_> = entries.map(name).collect();
    names.sort();
    names
}

/// What one mount does to files and names, another shows soon, also in files that are open there.
#[test]
fn an_open_file_shows_what_another_mount_writes() {
    on_two_mounts(|here, there| {
        let (ours, theirs) = (here.join("state"), there.join("state"));
        fs::write(&ours, "old").expect("it is mounted");
        eventually("it appears", || reads(&theirs, "old"));
        let open = File::open(&theirs).expect("it is there");
        assert_eq!(content(&open), "old");
        // At once after it was read, of the same length.
        fs::write(&ours, "new").expect("it is mounted");
        eventually("it is written anew", || content(&open) == "new");
        append(&ours, " and more");
        eventually("it grows", || content(&open) == "new and more");
        let size = || open.metadata().expect("it is open").len();
        assert_eq!(size(), 12);
        let cut = OpenOptions::new().write(true).open(&ours);
        cut.and_then(|file| file.set_len(2)).expect("it is there");
        eventually("it is cut", || content(&open) == "ne" && size() == 2);
        fs::remove_file(&ours).expect("it is there");
        eventually("it goes", || !theirs.exists());
        assert_eq!(content(&open), "ne");
    });
}

#[test]
fn a_directory_shows_what_another_mount_does_to_its_names() {
    on_two_mounts(|here, there| {
        assert!(names(there).is_empty());
        for name in ["a", "b", "c"] {
            fs::write(here.join(name), name).expect("it is mounted");
        }
        eventually("they appear", || names(there) == ["a", "b", "c"]);
        fs::rename(here.join("a"), here.join("d")).expect("it is there");
        fs::rename(here.join("b"), here.join("c")).expect("it is there");
        eventually("they move", || names(there) == ["c", "d"]);
        eventually("it is replaced", || reads(&there.join("c"), "b"));
        for name in ["c", "d"] {
            fs::remove_file(here.join(name)).expect("it is there");
        }
        eventually("they go", || names(there).is_empty());
    });
}

/// A file that another mount replaces by a rename is there all the time: the old one or the new one.
#[test]
fn a_file_that_another_mount_replaces_is_there_all_the_time() {
    on_two_mounts(|here, there| {
        let (new, ours, theirs) = (here.join("new"), here.join("state"), there.join("state"));
        fs::write(&ours, "0").expect("it is mounted");
        eventually("it appears", || theirs.exists());
        thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for time in 0..100 {
                    fs::write(&new, time.to_string()).expect("there is room");
                    fs::rename(&new, &ours).expect("it is there");
                }
            });
            while !writer.is_finished() {
                let text = fs::read_to_string(&theirs).expect("there is always one");
                assert!(text.parse::<usize>().is_ok(), "{text:?}");
                assert!(
                    fs::metadata(&theirs)
                        .expect("there is always one")
                        .is_file()
                );
            }
        });
        fs::remove_file(&ours).expect("it is there");
        eventually("it goes", || !theirs.exists());
    });
}

/// Runs a program on both mounts at once, each in a process of its own.
#[track_caller]
fn at_once(here: &Path, there: &Path, program: &str) {
    let start = |directory: &Path| {
        let mut python = Command::new("python3");
        Process::start(python.args(["-S", "-c", program]).current_dir(directory))
    };
    let both = [here, there].map(start);
    for process in both {
        process.wait_for_success(WORK_MAX);
    }
}

fn total(path: &PathBuf) -> String {
    fs::read_to_string(path).expect("it is there")
}

/// Adds to a number that is in another file than the lock.
const COUNT: &str = "
import fcntl
for _ in range(25):
    with open('lock', 'w') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with open('count') as file: count = int(file.read())
        with open('count', 'w') as file: file.write(str(count + 1))
";

/// An `flock` holds across mounts, and who gets it finds what the last one who had it left.
#[test]
fn who_has_a_flock_has_it_on_all_mounts() {
    on_two_mounts(|here, there| {
        fs::write(here.join("count"), "0").expect("it is mounted");
        fs::write(here.join("lock"), "").expect("it is mounted");
        eventually("they appear", || there.join("lock").exists());
        at_once(here, there, COUNT);
        assert_eq!(total(&here.join("count")), "50");
        assert_eq!(total(&there.join("count")), "50");
    });
}

/// Who closes a file gives its own `flock` back and nobody else's, whatever was closed just before.
#[test]
fn a_flock_goes_with_its_file_and_with_no_other() {
    let home = Home::new();
    let node = home.start();
    let mounted = Remote::mount(node.cli());
    let path = mounted.root().join("lock");
    fs::write(&path, "").expect("it is mounted");
    let open = || {
        File::options()
            .write(true)
            .open(&path)
            .expect("it is there")
    };
    let locked = || {
        let file = open();
        flock(&file, FlockOperation::NonBlockingLockExclusive).expect("nobody has it");
        file
    };
    let other = open();
    for _ in 0..100 {
        drop(locked());
        let file = locked();
        let refused = flock(&other, FlockOperation::NonBlockingLockExclusive);
        assert_eq!(refused, Err(Errno::AGAIN));
        drop(file);
    }
    drop(other);
    mounted.unmount();
}

/// Adds to a number in a database.
const DATABASE: &str = "
import sqlite3
base = sqlite3.connect('base', timeout=200, isolation_level=None)
for _ in range(15):
    base.execute('begin immediate')
    count, = base.execute('select count from counts').fetchone()
    base.execute('update counts set count = ?', (count + 1,))
    base.execute('commit')
base.close()
";

/// Opens a database in WAL mode on one mount, and then on the other. SQLite would retry the refused lock
/// for ten seconds, so the program asks for that lock itself.
const WAL: &str = "
import fcntl, sqlite3, subprocess, sys
def insert(directory):
    base = sqlite3.connect(directory + '/wal.db', isolation_level=None)
    base.executescript('pragma journal_mode = wal; create table if not exists t (n); insert into t values (1)')
    return base
def may_connect(path):
    lock = 'import fcntl, sys; fcntl.lockf(open(sys.argv[1]), fcntl.LOCK_SH | fcntl.LOCK_NB, 1, 128)'
    ended = subprocess.run([sys.executable, '-Sc', lock, path], capture_output=True)
    assert ended.returncode == 0 or b'busy' in ended.stderr, ended
    return ended.returncode == 0
here, there = sys.argv[1:]
first = insert(here)
assert may_connect(here + '/wal.db-shm') and not may_connect(there + '/wal.db-shm')
first.close()
second = insert(there)
assert second.execute('select count(*) from t').fetchone() == (2,)
second.execute('drop table t')
second.close()
with open(here + '/other', 'w+') as other:
    fcntl.lockf(other, fcntl.LOCK_SH, 1, 128)
    assert may_connect(there + '/other')
";

#[test]
fn sqlite_in_wal_mode_is_open_on_one_mount_at_a_time() {
    on_two_mounts(|here, there| {
        let mut python = Command::new("python3");
        nexus_tests::run(python.args(["-Sc", WAL]).args([here, there]));
    });
}

/// An SQLite database that two mounts write to keeps every commit.
#[test]
fn sqlite_keeps_the_commits_of_two_mounts() {
    on_two_mounts(|here, there| {
        let make = "
import sqlite3
with sqlite3.connect('base') as base:
    base.execute('create table counts (count)')
    base.execute('insert into counts values (0)')
";
        nexus_tests::run(Command::new("python3").args(["-c", make]).current_dir(here));
        eventually("the database", || there.join("base").exists());
        at_once(here, there, DATABASE);
        let read = "
import sqlite3
base = sqlite3.connect('base')
assert base.execute('pragma integrity_check').fetchone()[0] == 'ok'
count, = base.execute('select count from counts').fetchone()
assert count == 30, count
";
        at_once(here, there, read);
        fs::remove_file(here.join("base")).expect("it is there");
        eventually("it goes", || !there.join("base").exists());
    });
}
