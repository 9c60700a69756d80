//! Tests `flock` and `fcntl` locks across the mounts of a zone.

use std::fs::{self, File, OpenOptions};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use nexus_fuse::{LocalVolume, Locks, Mount, Options};
use rustix::fs::{FlockOperation, fcntl_lock, flock};
use rustix::io::Errno;
use tempfile::TempDir;

use crate::support::{Mounted, memory_stores, run};

const EXCLUSIVE: FlockOperation = FlockOperation::NonBlockingLockExclusive;
const SHARED: FlockOperation = FlockOperation::NonBlockingLockShared;
const UNLOCK: FlockOperation = FlockOperation::Unlock;

type Take = fn(&File, FlockOperation) -> rustix::io::Result<()>;

const KINDS: [Take; 2] = [
    |file, how| flock(file, how),
    |file, how| fcntl_lock(file, how),
];

/// Mounts one zone twice, and calls `work` with the paths of the same file on both mounts.
fn on_two_mounts(options: &Options, work: impl FnOnce(&Path, &Path)) {
    let mounted = Mounted::with(&memory_stores(), options.clone());
    let directory = TempDir::new().unwrap();
    let volume = Arc::new(LocalVolume::new(mounted.session()));
    let other = Mount::start(volume, directory.path(), options.clone());
    let other = mounted.block_on(other).unwrap();
    fs::write(mounted.path("a"), "0123456789").unwrap();
    work(&mounted.path("a"), &directory.path().join("a"));
    mounted.block_on(other.unmount()).unwrap();
}

fn open(path: &Path) -> File {
    let opened = OpenOptions::new().read(true).write(true).open(path);
    opened.unwrap()
}

/// A lock taken on one mount excludes programs on another mount until the lock is released or the
/// file is closed.
#[test]
fn a_lock_holds_on_all_mounts() {
    on_two_mounts(&Options::default(), |here, there| {
        for lock in KINDS {
            let (ours, theirs) = (open(here), open(there));
            lock(&ours, SHARED).unwrap();
            lock(&theirs, SHARED).unwrap();
            assert_eq!(lock(&ours, EXCLUSIVE), Err(Errno::AGAIN));
            lock(&theirs, UNLOCK).unwrap();
            lock(&ours, EXCLUSIVE).unwrap();
            assert_eq!(lock(&theirs, SHARED), Err(Errno::AGAIN));
            drop(ours);
            lock(&theirs, FlockOperation::LockExclusive).unwrap();
        }
    });
}

/// A process that closes a file has no `fcntl` locks on it any more, also if the file was opened to
/// be read and is open elsewhere.
#[test]
fn a_process_that_closes_a_file_gives_back_its_fcntl_locks() {
    on_two_mounts(&Options::default(), |here, there| {
        let (ours, theirs) = (File::open(here).unwrap(), open(there));
        fcntl_lock(&ours, SHARED).unwrap();
        assert_eq!(fcntl_lock(&theirs, EXCLUSIVE), Err(Errno::AGAIN));
        drop(ours.try_clone().unwrap());
        fcntl_lock(&theirs, EXCLUSIVE).unwrap();
    });
}

/// Who closes a file has given its `flock` back, whichever thread the kernel tells of it.
#[test]
fn a_flock_is_free_once_its_file_is_closed() {
    let mut options = Options::default();
    options.threads = 4;
    let mounted = Mounted::with(&memory_stores(), options);
    let path = mounted.path("a");
    fs::write(&path, "").unwrap();
    let other = open(&path);
    for _ in 0..1_000 {
        let file = open(&path);
        flock(&file, EXCLUSIVE).unwrap();
        assert_eq!(flock(&other, EXCLUSIVE), Err(Errno::AGAIN));
        drop(file);
        flock(&other, EXCLUSIVE).unwrap();
        flock(&other, UNLOCK).unwrap();
    }
}

/// Changes a file through its memory, with a lock on it.
const MAPPED: &str = "
import fcntl, mmap, sys
ours, theirs = (open(path, 'r+b') for path in sys.argv[1:])
memory = mmap.mmap(ours.fileno(), 0)
for lock, new in (fcntl.flock, b'one'), (fcntl.lockf, b'two'):
    for then in fcntl.LOCK_UN, fcntl.LOCK_SH:
        lock(ours, fcntl.LOCK_EX)
        memory[:3] = new
        lock(ours, then)
        lock(theirs, fcntl.LOCK_SH)
        theirs.seek(0)
        assert theirs.read() == new + b'3456789', new
        lock(theirs, fcntl.LOCK_UN)
        memory[:3] = b'012'
";

/// What a program changes through its memory is there for the next who has the lock, as what it
/// writes is.
#[test]
fn the_next_holder_of_a_lock_finds_what_was_changed_through_a_mapping() {
    on_two_mounts(&Options::default(), |here, there| {
        let mut python = Command::new("python3");
        run(python.args(["-c", MAPPED]).args([here, there]));
    });
}

#[test]
fn a_mount_may_keep_its_locks_to_itself() {
    let mut options = Options::default();
    options.locks = Locks::Mount;
    on_two_mounts(&options, |here, there| {
        let (ours, theirs) = (open(here), open(there));
        flock(&ours, EXCLUSIVE).unwrap();
        flock(&theirs, EXCLUSIVE).unwrap();
        assert_eq!(flock(open(here), EXCLUSIVE), Err(Errno::AGAIN));
    });
}

/// Who waits for a lock can be ended.
#[test]
fn a_program_that_waits_for_a_lock_can_be_killed() {
    let mounted = Mounted::in_memory();
    let file = File::create(mounted.path("a")).unwrap();
    flock(&file, EXCLUSIVE).unwrap();
    let script = "import fcntl; f = open('a'); print(flush=True); fcntl.flock(f, fcntl.LOCK_EX)";
    let mut waiting = Command::new("python3")
        .args(["-c", script])
        .current_dir(mounted.root())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let said = waiting.stdout.as_mut().unwrap();
    std::io::Read::read_exact(said, &mut [0]).unwrap();
    waiting.kill().unwrap();
    assert!(!waiting.wait().unwrap().success());
    flock(open(&mounted.path("a")), SHARED).unwrap_err();
    drop(file);
    flock(open(&mounted.path("a")), FlockOperation::LockExclusive).unwrap();
}
