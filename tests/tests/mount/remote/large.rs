//! Checks that reading ahead and writing in the background never show a program wrong bytes.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::FileExt;
use std::process::{Command, Stdio};

use nexus_tests::{Home, Random};

use super::{Remote, eventually, requests};

#[test]
fn a_large_file_is_read_in_large_calls_and_changes_overtake_what_was_fetched() {
    let home = Home::new();
    let node = home.start();
    let mut content = Random::new(1).content((12 << 20) + 77).to_vec();
    let remote = Remote::mount(node.cli());
    fs::write(remote.path("large"), &content).unwrap();
    remote.unmount();

    let remote = Remote::mount(node.cli());
    let (mut file, mut read) = (File::open(remote.path("large")).unwrap(), Vec::new());
    let mut read_more = |bytes| (&mut file).take(bytes).read_to_end(&mut read).unwrap();
    read_more(4 << 20);
    // The kernel reads at most 1 MiB ahead, and the mount has fetched more.
    let writer = File::options()
        .write(true)
        .open(remote.path("large"))
        .unwrap();
    writer.write_all_at(b"ours", 6 << 20).unwrap();
    content[6 << 20..][..4].copy_from_slice(b"ours");
    drop(writer);
    read_more(4 << 20);
    content[10 << 20..][..6].copy_from_slice(b"theirs");
    // The kernel remembers that this name is missing, until the change feed says otherwise.
    assert!(!remote.path("heard").exists());
    node.http().write("/large", content.clone()).ok();
    node.http().write("/heard", "").ok();
    eventually("the mount hears of it", || remote.path("heard").exists());
    read_more(u64::MAX);
    assert!(read == content);
    // The kernel's own reads have 128 KiB.
    assert!(requests(&node, &["Read\""]) < 70);
    drop(file);
    remote.unmount();
}

#[test]
fn a_later_mount_reads_a_content_from_the_cache_until_it_changes() {
    let home = Home::new();
    let node = home.start();
    let mut content = Random::new(2).content(3 << 20).to_vec();
    for path in ["/one", "/same"] {
        node.http().write(path, content.clone()).ok();
    }
    let cache = home.folder().join("cache");
    let mount = || Remote::mount_with(node.cli(), &["--cache", cache.to_str().unwrap()]);
    let remote = mount();
    assert!(fs::read(remote.path("one")).unwrap() == content);
    eventually("the cache has the content", || {
        let mut names = fs::read_dir(&cache)
            .unwrap()
            .map(|entry| entry.unwrap().file_name());
        names.any(|name| name.as_encoded_bytes().starts_with(b"b3-"))
    });
    remote.unmount();

    let (remote, reads) = (mount(), requests(&node, &["Read\""]));
    assert!(fs::read(remote.path("same")).unwrap() == content);
    assert_eq!(requests(&node, &["Read\""]), reads);
    let open = File::open(remote.path("one")).unwrap();
    content[2 << 20] ^= 1;
    node.http().write("/one", content.clone()).ok();
    eventually("the open file shows the change", || {
        let mut byte = [0];
        open.read_exact_at(&mut byte, 2 << 20).unwrap();
        byte[0] == content[2 << 20]
    });
    drop(open);
    remote.unmount();
}

/// Writes a new file, which bypasses the page cache, while it is also read and mapped.
const WRITE_AND_WATCH: &str = r#"
import mmap, os
writer = os.open("new", os.O_CREAT | os.O_WRONLY)
content = bytearray(os.urandom((2 << 20) + 100))
assert os.write(writer, content) == len(content)
reader, editor = os.open("new", os.O_RDONLY), os.open("new", os.O_RDWR)
mapped = mmap.mmap(editor, 8192)
assert mapped[:] == content[:8192]
os.pwrite(writer, b"written", 5000)
content[5000:5007] = b"written"
assert mapped[:] == content[:8192]
mapped[10:16] = content[10:16] = b"mapped"
assert os.pread(reader, 8192, 0) == content[:8192]
os.pwritev(writer, [b"end"], len(content), os.RWF_DSYNC)
content += b"end"
assert os.pread(reader, 3 << 20, 0) == content
os.write(1, content)
# The file stays open, because a close would flush it too.
input()
"#;

#[test]
fn a_new_file_shows_its_writes_to_readers_and_mappings_and_stores_a_synchronous_one() {
    let home = Home::new();
    let node = home.start();
    let remote = Remote::mount(node.cli());
    let mut python = Command::new("python3");
    python.args(["-c", WRITE_AND_WATCH]);
    python.current_dir(remote.root());
    python.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = python.spawn().unwrap();
    let mut content = vec![0; (2 << 20) + 103];
    let said = child.stdout.as_mut().unwrap();
    said.read_exact(&mut content).unwrap();
    assert!(node.http().read("/new").ok().body == content);
    child.stdin.take().unwrap().write_all(b"\n").unwrap();
    assert!(child.wait().unwrap().success());
    remote.unmount();
}
