//! Tests FUSE mounts of a tree that has other zones in it.

use std::fs;

use nexus_tests::{Home, Polling, sh};
use rustix::io::Errno;

use super::remote::{Remote, errno};
use crate::federation::mount_both;
use crate::sharing::{key, ok, refused};

#[test]
fn programs_see_one_tree_whose_borders_are_like_those_of_disks() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let cli = node.cli();
    mount_both(&node, &peer);
    ok(&cli, "zone create deep --at /local/deep");
    ok(&cli, "zone mount deep /view --read-only");
    let mounted = Remote::mount(node.cli());
    let at = |name: &str| mounted.path(name);
    sh(
        mounted.root(),
        "for d in . local local/deep remote; do echo one > $d/f; done",
    );
    assert_eq!(
        sh(mounted.root(), "find . -printf '%i\\n' | sort | uniq -d"),
        ""
    );
    assert_eq!(ok(&peer.cli(), "cat /team/specs/f"), "one");

    let code = Errno::raw_os_error;
    assert_eq!(errno(fs::rename(at("f"), at("local/g"))), code(Errno::XDEV));
    assert_eq!(
        errno(fs::hard_link(at("remote/f"), at("local/g"))),
        code(Errno::XDEV)
    );
    assert_eq!(errno(fs::remove_dir(at("view"))), code(Errno::BUSY));
    assert_eq!(errno(fs::write(at("view/f"), "x")), code(Errno::ROFS));
    sh(
        mounted.root(),
        "mv f remote/moved && cd local/deep && test -f ../../remote/moved",
    );

    assert_eq!(sh(mounted.root(), "cat view/f; ls view"), "one\nf");
    sh(mounted.root(), "touch local/deep/twice");
    Polling::by_system_call().until("another mount of the zone shows it", || {
        at("view/twice").exists()
    });

    let time = node.http().write("/mark", "").ok().json()["stat"]["changed"].clone();
    for (cli, path, here) in [
        (&cli, "/zone:deep", "local/deep"),
        (&peer.cli(), "/team/specs", "remote"),
    ] {
        let read = |name: &str| fs::read_to_string(at(here).join(name)).unwrap_or_default();
        assert_eq!(read("f") + &read("new"), "one\n");
        ok(cli, &format!("write {path}/f two"));
        ok(cli, &format!("write {path}/new three"));
        Polling::by_system_call().until("the change arrives", || {
            read("f") + &read("new") == "twothree"
        });
        let past = at(&format!(".nexus/at/{}/{here}/f", time.as_str().unwrap()));
        assert_eq!(fs::read_to_string(past).unwrap(), "one\n");
    }

    ok(&peer.cli(), "write /unshared linked");
    ok(&peer.cli(), "ln /unshared /team/specs/new2");
    assert_eq!(
        sh(mounted.root(), "cat remote/new2 && rm remote/new2"),
        "linked"
    );

    let guest = Remote::mount(node.cli_with(&key(&node, "eve")));
    assert_eq!(sh(guest.root(), "ls"), "local\nmark\nremote\nview");
    assert!(fs::read(guest.path("remote/f")).is_err());
    assert_eq!(sh(mounted.root(), "ls remote"), "f\nmoved\nnew");
    ok(&peer.cli(), "zone unshare /team/specs");
    assert!(fs::read(at("remote/f")).is_err());
    assert!(fs::read_dir(at("remote")).unwrap().next().unwrap().is_err());
    guest.unmount();
    mounted.unmount();
}

#[test]
fn more_zones_than_stay_open_are_all_kept_up_to_date() {
    let home = Home::new();
    fs::create_dir(home.mount_point()).unwrap();
    let root = home.mount_point();
    let node = home.start_with(&[("NEXUS_MOUNT_DIRECTORY", root.to_str().unwrap())]);
    ok(&node.cli(), "zone create eng");
    ok(&node.cli(), "write /zone:eng/f one");
    for number in 0..70 {
        let mount = serde_json::json!({"source": "eng", "path": format!("/m{number}")});
        node.http().post("/api/v2/mounts", &mount).ok();
    }
    assert_eq!(sh(&root, "cat */f"), "one".repeat(70));
    ok(&node.cli(), "write /zone:eng/f two");
    Polling::by_process().until("the change arrives", || {
        sh(&root, "cat */f") == "two".repeat(70)
    });
    assert!(node.stop().success());
}

/// A mount tells its own changes from those of others by their request id.
#[test]
fn a_nodes_own_mount_writes_to_each_mounted_zone_under_an_id_of_its_own() {
    let home = Home::new();
    let root = home.mount_point();
    fs::create_dir(&root).unwrap();
    let node = home.start_with(&[("NEXUS_MOUNT_DIRECTORY", root.to_str().unwrap())]);
    ok(&node.cli(), "zone create eng --at /one");
    ok(&node.cli(), "zone mount eng /other");
    sh(&root, "mkdir one/a one/b other/c");
    let [a, b, c] = ["a", "b", "c"].map(|name| {
        let log = node
            .http()
            .get(&format!("/api/v2/log?path_prefix=/one/{name}"));
        log.ok().json()["records"][0]["request_id"]
            .as_str()
            .unwrap()
            .to_owned()
    });
    assert_eq!(a, b);
    assert_ne!(a, c);
    assert!(node.stop().success());
}

#[test]
fn working_directories_and_open_files_survive_splits() {
    use std::io::{Read, Write};

    for options in [&[][..], &["--relaxed"]] {
        let home = Home::new();
        let node = home.start();
        let admin = node.cli();
        let mounted = Remote::mount_with(node.cli_with(&key(&node, "ann")), options);
        sh(mounted.root(), "mkdir -p a/b/c && echo old > a/b/c/read");
        let numbers = || sh(mounted.root(), "find a -printf '%i %p\\n'");
        let directory = fs::File::open(mounted.path("a/b")).unwrap();
        let mut reader = fs::File::open(mounted.path("a/b/c/read")).unwrap();
        let mut log = fs::File::options();
        let log = log.create(true).append(true);
        let mut log = log.open(mounted.path("a/b/c/log")).unwrap();
        let before = numbers();
        // Starting a program would flush the file, so the splits are requested over HTTP.
        for (path, independent) in [("/a", false), ("/a/b", true)] {
            log.write_all(b"sent ").unwrap();
            log.metadata().unwrap();
            log.write_all(b"buffered ").unwrap();
            let split = serde_json::json!({"path": path, "independent": independent});
            let split = node.http().post("/api/v2/mounts/split", &split).ok().json();
            // Otherwise the mount may not have opened the file in that zone yet.
            if options.is_empty() && path == "/a" {
                assert!(split["warnings"].to_string().contains("/c/log"), "{split}");
            }
        }
        log.write_all(b"end").unwrap();
        log.sync_all().unwrap();
        assert_eq!(
            ok(&admin, "cat /zone:b/c/log"),
            "sent buffered sent buffered end"
        );
        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        assert_eq!((text.as_str(), numbers()), ("old\n", before));
        let descriptor = std::os::fd::AsRawFd::as_raw_fd(&directory);
        let kept = format!("/proc/{}/fd/{descriptor}", std::process::id());
        let place = sh(
            std::path::Path::new(&kept),
            "mv c/read moved && /bin/pwd -P",
        );
        assert!(place.ends_with("/a/b"), "{place}");
        assert_eq!(ok(&admin, "cat /a/b/moved"), "old");
        drop((directory, reader, log));
        mounted.unmount();
    }
}

/// Renames between `.`, `a`, `a/b` and `c`, and checks what a program can observe.
const RENAMES: &str = r#"python3 - <<'END'
import os
read = lambda path: open(path).read()
log, at = os.open("log", os.O_CREAT | os.O_RDWR | os.O_APPEND), "log"
number = os.fstat(log).st_ino
for count, to in enumerate(["a/log", "a/b/log", "c/log", "log", "a/log"], 1):
    os.write(log, b"x")
    os.rename(at, to)
    assert "log" not in os.listdir(os.path.dirname(at) or ".")
    assert (read(to), os.stat(to).st_ino) == ("x" * count, number)
    at = to
with open("c/old", "w") as old: old.write("old")
old = open("c/old", "r+b", 0)
os.rename(at, "c/old")
assert old.read() == b"old"
old.write(b"lost"); old.close()
os.write(log, b"y")
os.makedirs("d/e"); os.symlink("e/f", "d/link"); os.rename("c/old", "d/e/f")
inside = os.open("d/e", os.O_RDONLY)
os.rename("d", "a/b/d")
os.rename("a/b/d/link", "link")
os.mkdir("made", dir_fd=inside)
os.write(log, b"z"); os.fsync(log)
assert (sorted(os.listdir("a/b/d/e")), os.readlink("link")) == (["f", "made"], "e/f")
END
git init -q && echo text > f && git add f && git mv f a/b/f && git fsck 2>/dev/null
git status --short --untracked-files=no && cat a/b/d/e/f"#;

#[test]
fn renames_between_subzones_are_like_those_on_a_disk() {
    let (home, disk) = (Home::new(), tempfile::tempdir().unwrap());
    let expected = sh(disk.path(), &format!("mkdir -p a/b c\n{RENAMES}"));
    let own = home.mount_point();
    fs::create_dir(&own).unwrap();
    let node = home.start_with(&[("NEXUS_MOUNT_DIRECTORY", own.to_str().unwrap())]);
    let cli = node.cli();
    ok(&cli, "mkdir -p /a/b /c");
    for path in ["/a", "/a/b", "/c"] {
        ok(&cli, &format!("zones split {path}"));
    }
    let check = |root: &std::path::Path| {
        sh(root, "rm -rf .git link a/b/*");
        assert_eq!(sh(root, RENAMES), expected);
        assert_eq!(ok(&cli, "cat /a/b/d/e/f"), "xxxxxyz");
    };
    check(&own);
    for options in [&[][..], &["--relaxed"]] {
        let mounted = Remote::mount_with(node.cli(), options);
        check(mounted.root());
        mounted.unmount();
    }

    sh(
        &own,
        "echo 1 > linked && ln linked twice && mkdir used && touch leased",
    );
    let rename = |name| errno(fs::rename(own.join(name), own.join("c/f")));
    assert_eq!(rename("linked"), Errno::XDEV.raw_os_error());
    sh(&own, "mkdir -p big/hr && truncate -s 33M big/f");
    for (top, inside) in [("big", "/big/hr"), ("a", "/a/b/d")] {
        assert_eq!(rename(top), Errno::XDEV.raw_os_error());
        ok(&cli, &format!("restrict {inside}"));
        assert_eq!(rename(top), Errno::OPNOTSUPP.raw_os_error());
        refused(&cli, &format!("mv /{top} /c/f"), "would lose restrictions");
    }
    let locked = fs::File::create(own.join("locked")).unwrap();
    locked.lock().unwrap();
    assert_eq!(rename("locked"), Errno::BUSY.raw_os_error());
    ok(&cli, "--session work mv /leased /a/leased");
    ok(&cli, "locks acquire /a/leased --ttl 1h");
    refused(&cli, "undo --session work", "locked or open for writing");
    refused(&cli, "mv /a/leased /c/f", "locked or open for writing");
    let open = fs::File::create(own.join("used/open")).unwrap();
    refused(&cli, "mv /used /c/f", "/used/open");
    // A directory that would be copied and removed is refused too.
    sh(&own, "mv linked twice used");
    assert_eq!(rename("used"), Errno::BUSY.raw_os_error());
    let in_subzone = fs::File::create(own.join("a/b/open")).unwrap();
    refused(&cli, "mv /a /c/f", "/a/b/open");
    assert_eq!(rename("a"), Errno::BUSY.raw_os_error());
    drop((locked, open, in_subzone));
    assert!(node.stop().success());
}
