//! Tests a relaxed mount that answers changes below its own directories before the node has them.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::Path;

use nexus_tests::{Cli, Home, sh};
use rustix::process::Signal;

use super::{Remote, eventually, reads, requests};
use crate::sharing::ok;

fn relaxed(cli: Cli) -> Remote {
    Remote::mount_with(cli, &["--relaxed"])
}

/// Creates a directory with `count` files, each of which contains its name.
fn fill(directory: &Path, count: usize) {
    fs::create_dir(directory).unwrap();
    for name in (0..count).map(|n| n.to_string()) {
        fs::write(directory.join(&name), &name).unwrap();
    }
}

fn sync(directory: &Path) -> std::io::Result<()> {
    File::open(directory)?.sync_all()
}

#[test]
fn changes_travel_in_batches_and_keep_their_times_and_their_program() {
    let home = Home::new();
    let node = home.start();
    let remote = relaxed(node.cli());
    let work = "
import os
os.makedirs('top/below')
for n in range(100):
    with open('top/new', 'w') as file: file.write(str(n))
    os.chmod('top/new', 0o600)
    os.rename('top/new', f'top/below/{n % 60}')
os.symlink('below/7', 'top/link')
os.unlink('top/below/0')
os.link('top/below/2', 'top/below/0'); os.unlink('top/below/2')
os.utime('top/below/1', (5, 7))";
    let list = "find top -printf '%p %i %s %m %T@ %C@ %l\\n' | sort";
    let script = format!("NEXUS_SESSION=batch python3 - <<'END'\n{work}\nEND\n{list}");
    let shown = sh(remote.root(), &script);
    assert_eq!(shown.lines().count(), 62);
    let one_by_one = ["Make", "Write", "Rename", "Remove", "SetAttributes"];
    assert_eq!(requests(&node, &one_by_one), 1);
    remote.unmount();

    let remote = Remote::mount(node.cli());
    assert_eq!(sh(remote.root(), list), shown);
    assert!(reads(&remote.path("top/link"), "67"));
    remote.unmount();
    node.cli().ok(["undo", "--session", "batch"]);
    assert_eq!(node.cli().ok(["ls", "/"]), "");
}

/// This is how uv installs a file that it cannot link.
#[test]
fn a_new_file_that_is_opened_twice_is_deferred_and_stays_open_until_its_last_close() {
    let home = Home::new();
    let node = home.start();
    let remote = relaxed(node.cli());
    fs::create_dir(remote.path("top")).unwrap();
    let temporary = remote.path("top/temporary");
    let first = File::create_new(&temporary).unwrap();
    fs::write(&temporary, "copied").unwrap();
    fs::rename(&temporary, remote.path("top/installed")).unwrap();
    assert_eq!(requests(&node, &["Write", "Rename"]), 0);
    first.write_all_at(b" and more", 6).unwrap();
    drop(first);
    assert_eq!(node.http().read("/top/installed").text(), "copied and more");
    remote.unmount();
}

#[test]
fn another_client_finds_every_change_that_a_program_was_told_of() {
    let home = Home::new();
    let node = home.start();
    let other = Remote::mount(node.cli());
    let looks: [&dyn Fn(&str) -> bool; 4] = [
        &|top| node.http().read(&format!("/{top}/39")).text() == "39",
        &|top| node.cli().ok(["grep", "-l", "39", "/"]).contains(top),
        &|top| reads(&other.path(&format!("{top}/39")), "39"),
        &|top| {
            node.cli().ok(["mv", &format!("/{top}/39"), "/moved"]);
            true
        },
    ];
    for (number, finds_it) in looks.iter().enumerate() {
        // A mount requests no lease for a while after a recall.
        let (remote, top) = (relaxed(node.cli()), format!("top{number}"));
        fill(&remote.path(&top), 40);
        assert!(finds_it(&top), "{top}");
        fs::write(remote.path(&format!("{top}/later")), "later").unwrap();
        assert_eq!(node.http().read(&format!("/{top}/later")).text(), "later");
        remote.unmount();
    }
    other.unmount();
}

#[test]
fn a_new_file_that_is_open_behaves_like_any_other() {
    let home = Home::new();
    let node = home.start();
    let remote = relaxed(node.cli());
    let program = r#"
import fcntl, os
os.mkdir("top")
def new(name, flags=os.O_RDWR): return os.open(f"top/{name}", os.O_CREAT | flags)
def text(name): return open(f"top/{name}", "rb").read()
fd = new("sparse"); os.pwrite(fd, b"b", 3); os.pwrite(fd, b"aa", 0); os.pwrite(fd, b"cc", 3)
assert os.fstat(fd).st_size == 5 and text("sparse") == b"aa\0cc"
os.ftruncate(fd, 4); os.close(fd)
fd = new("unlinked"); os.write(fd, b"one"); os.unlink("top/unlinked"); os.write(fd, b"two")
os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
assert os.pread(fd, 9, 0) == b"onetwo"; os.close(fd)
fd = new("renamed"); os.write(fd, b"one"); os.rename("top/renamed", "top/moved")
os.write(fd, b"two"); os.fsync(fd); os.close(fd)
first, second = (new("log", os.O_WRONLY | os.O_APPEND) for _ in range(2))
for fd in first, second, first: os.write(fd, b"%d" % (fd == first))
fcntl.flock(first, fcntl.LOCK_EX); os.close(first); os.close(second)
with open("top/large", "wb") as file:
    for n in range(30): file.write(bytes([n]) * 100000)
with open("top/facts", "w") as file: file.write("facts")
assert os.getxattr("top/facts", "user.nexus.etag").startswith(b"b3-")
"#;
    sh(remote.root(), &format!("python3 - <<'END'\n{program}\nEND"));
    remote.unmount();
    let large: Vec<u8> = (0..30).flat_map(|n| vec![n; 100_000]).collect();
    let expected = [
        ("sparse", &b"aa\0c"[..]),
        ("moved", b"onetwo"),
        ("log", b"101"),
        ("large", &large),
    ];
    for (name, content) in expected {
        assert!(
            node.http().read(&format!("/top/{name}")).body == content,
            "{name}"
        );
    }
    assert_eq!(node.http().read("/top/unlinked").status, 404);
}

#[test]
fn a_redirection_of_the_shell_leaves_no_empty_version() {
    let home = Home::new();
    let node = home.start();
    node.http().write("/file", "one").ok();
    let remote = relaxed(node.cli());
    let script = r#"echo two > file; python3 -c 'import os; print(int(os.getxattr("file", "user.nexus.version")))'"#;
    assert_eq!(sh(remote.root(), script).trim(), "2");
    sh(remote.root(), ": > file");
    remote.unmount();
    assert_eq!(node.http().read("/file").ok().text(), "");
}

#[test]
fn a_program_learns_of_a_full_quota_from_the_call_that_exceeds_it() {
    let home = Home::new();
    let node = home.start();
    // The second quota has room for a lease at first.
    for (zone, files) in [("small", 20), ("large", 1100)] {
        let key = ok(&node.cli(), &format!("zone create {zone} --files {files}"));
        let remote = relaxed(node.cli_with(&key));
        let top = remote.path("top");
        fs::create_dir(&top).unwrap();
        let create = |n: usize| std::os::unix::fs::symlink("x", top.join(n.to_string())).err();
        let refused = (1..).find_map(|n| Some((n, create(n)?.kind())));
        assert_eq!(refused, Some((files, ErrorKind::QuotaExceeded)));
        sync(&top).unwrap();
        remote.unmount();
    }
}

#[test]
fn a_late_refusal_fails_the_next_fsync_and_keeps_what_came_before() {
    let home = Home::new();
    let node = home.start();
    let key = ok(&node.cli(), "zone create a");
    let remote = relaxed(node.cli_with(&key));
    let top = remote.path("top");
    fill(&top, 2);
    sync(&top).unwrap();
    ok(&node.cli(), "zone set a --files 3");
    // On a slow machine the lease has ended, and the call itself fails.
    let created = File::create(top.join("one too many")).map(drop);
    let is_late = created.is_ok();
    let refused = created.and(sync(&top)).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::QuotaExceeded);
    // Another program is told too, but not about a file that is whole.
    assert!(!is_late || sync(remote.root()).is_err());
    sync(&top.join("1")).unwrap();
    assert_eq!(ok(&node.cli_with(&key), "cat /top/1"), "1");
}

#[test]
fn changes_that_arrive_after_their_key_was_revoked_are_refused() {
    let home = Home::new();
    let node = home.start();
    let key = ok(&node.cli(), "zone create a");
    ok(&node.cli_with(&key), "keys create other --rights admin");
    let remote = relaxed(node.cli_with(&key));
    let top = remote.path("top");
    fill(&top, 2);
    let directory = File::open(&top).unwrap();
    directory.sync_all().unwrap();
    // The mount is stopped, so it learns nothing of the recall until it continues.
    remote.signal(Signal::STOP);
    let id = key.split('-').nth(1).unwrap();
    ok(&node.cli(), &format!("keys revoke --zone a {id}"));
    remote.signal(Signal::CONT);
    let written = fs::write(top.join("late"), "x");
    assert!(written.and(directory.sync_all()).is_err());
    assert_eq!(ok(&node.cli(), "ls --zone a /top").lines().count(), 2);
}

#[test]
fn a_mount_that_stalls_stops_nobody_and_overwrites_nothing() {
    let home = Home::new();
    let node = home.start();
    let remote = relaxed(node.cli());
    let top = remote.path("top");
    fill(&top, 3);
    sync(&top).unwrap();
    remote.signal(Signal::STOP);
    node.http().write("/top/theirs", "theirs").ok();
    remote.signal(Signal::CONT);
    // The mount may not know yet that the name is taken.
    let created = File::create_new(top.join("theirs")).map(drop);
    assert!(created.and(sync(&top)).is_err());
    eventually("it appears", || reads(&top.join("theirs"), "theirs"));
}

#[test]
fn a_mount_that_dies_stops_nobody_and_loses_nothing_that_was_synced() {
    let home = Home::new();
    let node = home.start();
    let remote = relaxed(node.cli());
    fill(&remote.path("top"), 20);
    sync(&remote.path("top")).unwrap();
    fill(&remote.path("top/unsynced"), 20);
    remote.signal(Signal::KILL);
    node.http().write("/top/theirs", "x").ok();
    node.kill();
    let node = home.start();
    assert_eq!(node.http().read("/top/19").text(), "19");
    assert!(node.cli().ok(["verify"]).contains("all is well"));
}

#[test]
fn two_mounts_that_fight_over_a_directory_create_each_name_once() {
    let home = Home::new();
    let node = home.start();
    let mounts = [relaxed(node.cli()), relaxed(node.cli())];
    fs::create_dir(mounts[0].path("shared")).unwrap();
    let directories = mounts.each_ref().map(|mount| mount.path("shared"));
    let created = std::thread::scope(|scope| {
        let workers = directories.each_ref().map(|directory| {
            scope.spawn(move || {
                let create = |n: &usize| File::create_new(directory.join(n.to_string()));
                (0..100).filter(|n| create(n).is_ok()).count()
            })
        });
        workers.map(|worker| worker.join().unwrap())
    });
    assert_eq!(created.iter().sum::<usize>(), 100);
    // Unmounting fails after a late refusal.
    mounts.into_iter().for_each(Remote::unmount);
}
