//! Tests modes, owners and times on a mount.

use std::fs::{self, File, FileTimes, OpenOptions, Permissions};
use std::io::Write;
use std::os::unix::fs::{
    MetadataExt, OpenOptionsExt, PermissionsExt, chown, fchown, lchown, symlink,
};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use nexus_fs::{At, LogQuery};
use rustix::fs::{CWD, FileType, Mode, XattrFlags};

use crate::support::{Mounted, errno, memory_stores, names};

#[test]
fn modes_owners_and_times_are_kept() {
    let mounted = Mounted::in_memory();
    let path = mounted.path("a");
    fs::write(&path, "a").unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o4751)).unwrap();
    chown(&path, Some(12), Some(34)).unwrap();
    let accessed = UNIX_EPOCH + Duration::new(1_000_000_001, 123_456_789);
    let modified = UNIX_EPOCH + Duration::new(1_600_000_002, 987_654_321);
    let times = FileTimes::new()
        .set_accessed(accessed)
        .set_modified(modified);
    let file = OpenOptions::new().write(true).open(&path).unwrap();
    file.set_times(times).unwrap();
    drop(file);
    let found = fs::metadata(&path).unwrap();
    assert_eq!((found.uid(), found.gid()), (12, 34));
    // Changing the owner clears the setuid bit.
    assert_eq!(found.mode() & 0o7777, 0o751);
    assert_eq!(found.accessed().unwrap(), accessed);
    assert_eq!(found.modified().unwrap(), modified);
}

/// `cp -p` and archivers write a file, set its modification time and then close it.
#[test]
fn a_time_that_was_set_stays_when_the_file_is_closed() {
    let mounted = Mounted::in_memory();
    let time = UNIX_EPOCH + Duration::from_secs(1_000_000_000);
    let mut file = File::create(mounted.path("a")).unwrap();
    file.write_all(b"content").unwrap();
    file.set_modified(time).unwrap();
    drop(file);
    let found = fs::metadata(mounted.path("a")).unwrap();
    assert_eq!(found.modified().unwrap(), time);
    assert_eq!(fs::read(mounted.path("a")).unwrap(), b"content");
}

/// Writes a new file and sets its attributes as `tar` does, and leaves it open.
fn unpack(mounted: &Mounted, name: &str) -> File {
    let mut options = File::options();
    options.write(true).create_new(true).mode(0o600);
    let mut file = options.open(mounted.path(name)).unwrap();
    file.write_all(b"content").unwrap();
    file.set_modified(UNIX_EPOCH).unwrap();
    fchown(&file, Some(12), Some(34)).unwrap();
    file.set_permissions(Permissions::from_mode(0o644)).unwrap();
    file
}

#[test]
fn the_attributes_of_a_new_file_are_committed_with_its_content() {
    let mounted = Mounted::new(&memory_stores());
    let session = mounted.session();
    let file = unpack(&mounted, "a");
    let open = file.metadata().unwrap();
    assert_eq!(
        (open.mode() & 0o7777, open.uid(), open.mtime()),
        (0o644, 12, 0)
    );
    drop(file);
    let stored = mounted.block_on(session.lstat("/a", At::Latest)).unwrap();
    assert_eq!((stored.mode, stored.uid, stored.gid), (0o644, 12, 34));
    assert_eq!((stored.size, stored.modified.0), (7, 0));
    assert_eq!(
        stored.changed.0,
        open.ctime() * 1_000_000_000 + open.ctime_nsec()
    );
    let query = LogQuery {
        path_prefix: Some("/a".into()),
        ..LogQuery::default()
    };
    let log = mounted.block_on(session.log(query)).unwrap();
    assert_eq!(log.records.len(), 2);
}

#[test]
fn later_changes_replace_the_buffered_attributes() {
    let mounted = Mounted::new(&memory_stores());
    let session = mounted.session();
    let stored = || mounted.block_on(session.lstat("/a", At::Latest)).unwrap();
    let mut file = unpack(&mounted, "a");
    file.write_all(b", and more").unwrap();
    file.set_permissions(Permissions::from_mode(0o600)).unwrap();
    assert_eq!((stored().mode, stored().uid), (0o600, 12));
    drop(file);
    assert_eq!((stored().mode, stored().size), (0o600, 17));
    assert!(stored().modified.0 > 0);
}

/// git notes the attributes of an open file, and takes it for changed if they move.
#[test]
fn closing_a_file_changes_no_attribute_that_was_seen() {
    let mounted = Mounted::in_memory();
    let mut file = File::create(mounted.path("a")).unwrap();
    file.write_all(b"content").unwrap();
    let open = file.metadata().unwrap();
    drop(file);
    let closed = fs::metadata(mounted.path("a")).unwrap();
    assert_eq!(open.modified().unwrap(), closed.modified().unwrap());
    let changed = |found: &fs::Metadata| (found.ctime(), found.ctime_nsec());
    assert_eq!(changed(&open), changed(&closed));
}

#[test]
fn a_directory_changes_with_its_names() {
    let mounted = Mounted::in_memory();
    let directory = mounted.path("d");
    fs::create_dir(&directory).unwrap();
    let old = UNIX_EPOCH + Duration::from_secs(1_000_000_000);
    File::open(&directory).unwrap().set_modified(old).unwrap();
    assert_eq!(fs::metadata(&directory).unwrap().modified().unwrap(), old);
    let before = fs::metadata(&directory).unwrap();
    fs::write(directory.join("f"), "").unwrap();
    let after = fs::metadata(&directory).unwrap();
    assert!(after.modified().unwrap() > old);
    let changed = |found: &fs::Metadata| (found.ctime(), found.ctime_nsec());
    assert!(changed(&after) > changed(&before));
}

#[test]
fn what_is_made_in_a_directory_with_a_set_group_id_gets_its_group() {
    let mounted = Mounted::in_memory();
    let directory = mounted.path("d");
    fs::create_dir(&directory).unwrap();
    chown(&directory, None, Some(77)).unwrap();
    fs::set_permissions(&directory, Permissions::from_mode(0o2775)).unwrap();
    fs::write(directory.join("f"), "").unwrap();
    fs::create_dir(directory.join("inner")).unwrap();
    assert_eq!(fs::metadata(directory.join("f")).unwrap().gid(), 77);
    let inner = fs::metadata(directory.join("inner")).unwrap();
    assert_eq!((inner.gid(), inner.mode() & 0o2000), (77, 0o2000));
}

#[test]
fn a_read_only_mount_refuses_every_change() {
    let stores = memory_stores();
    {
        let mounted = Mounted::new(&stores);
        fs::write(mounted.path("a"), "a").unwrap();
        fs::create_dir(mounted.path("d")).unwrap();
    }
    let mut options = nexus_fuse::Options::default();
    options.read_only = true;
    let mounted = Mounted::with(&stores, options);
    let read_only = rustix::io::Errno::ROFS.raw_os_error();
    assert_eq!(fs::read(mounted.path("a")).unwrap(), b"a");
    let (file, free) = (mounted.path("a"), mounted.path("b"));
    let pipe = || rustix::fs::mknodat(CWD, &free, FileType::Fifo, Mode::RUSR, 0);
    let changes = [
        fs::write(&file, "b"),
        fs::write(&free, "b"),
        OpenOptions::new().append(true).open(&file).map(drop),
        fs::create_dir(&free),
        fs::remove_dir(mounted.path("d")),
        fs::remove_file(&file),
        fs::rename(&file, &free),
        fs::hard_link(&file, &free),
        symlink("a", &free),
        pipe().map_err(Into::into),
        fs::set_permissions(&file, Permissions::from_mode(0o600)),
        chown(&file, Some(1), None),
        lchown(&file, Some(1), None),
        OpenOptions::new().write(true).open(&file).map(drop),
        rustix::fs::setxattr(&file, "user.a", b"a", XattrFlags::empty()).map_err(Into::into),
    ];
    for (n, change) in changes.into_iter().enumerate() {
        assert_eq!(errno(change), read_only, "change {n}");
    }
    assert_eq!(names(mounted.root()), ["a", "d"]);
    assert_eq!(fs::read(&file).unwrap(), b"a");
}

#[test]
fn set_id_bits_go_with_a_new_owner_and_when_another_user_writes() {
    let mounted = Mounted::in_memory();
    let file = mounted.path("program");
    let mode = || fs::metadata(&file).unwrap().mode() & 0o7777;
    let set = || fs::set_permissions(&file, Permissions::from_mode(0o6777)).unwrap();
    fs::write(&file, "one").unwrap();
    set();
    fs::write(&file, "root may").unwrap();
    assert_eq!(mode(), 0o6777);
    for script in ["echo two >> program", "echo three > program"] {
        set();
        let mut shell = Command::new("sh");
        shell
            .args(["-c", script])
            .current_dir(mounted.root())
            .uid(1000)
            .gid(1000);
        assert!(shell.status().unwrap().success(), "{script}");
        assert_eq!(mode(), 0o777, "{script}");
    }
    set();
    chown(&file, Some(1000), None).unwrap();
    assert_eq!(mode(), 0o777);
}
