//! Tests a remote mount whose node stops, either temporarily or permanently.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use nexus_tests::{Cluster, Home, Node, Process, WAIT_MAX, sh};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::{EIO, Remote, errno};

/// A child process that holds files open on the mount. The test process must not hold any, because
/// it starts nodes: a child closes the descriptors that it inherits, and that close would wait for
/// the node.
struct Writer {
    child: Child,
    orders: Option<ChildStdin>,
    said: BufReader<ChildStdout>,
}

const PROGRAM: &str = r#"
import os, sys
fd = os.open("file", os.O_CREAT | os.O_RDWR)
log = os.open("log", os.O_CREAT | os.O_WRONLY | os.O_APPEND)
at = lines = 0
for order in sys.stdin:
    for _ in range(20):
        os.write(fd, bytes([at // 100000 % 251]) * 100000)
        at += 100000
        os.write(log, b"line %d\n" % lines)
        lines += 1
    if order == "sync\n":
        os.fsync(fd)
        os.fsync(log)
    assert os.fstat(fd).st_size == at, os.fstat(fd).st_size
    assert os.pread(fd, 10, at - 10) == bytes([(at // 100000 - 1) % 251]) * 10
    print("done", flush=True)
"#;

impl Writer {
    fn start(directory: &Path, program: &str) -> Self {
        let mut python = Command::new("python3");
        python.args(["-c", program]).current_dir(directory);
        python.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = python.spawn().expect("there is a python3");
        let orders = child.stdin.take();
        let said = BufReader::new(child.stdout.take().expect("it is piped"));
        Self {
            child,
            orders,
            said,
        }
    }

    #[track_caller]
    fn wait_until_it_says(&mut self, what: &str) {
        let mut line = String::new();
        self.said.read_line(&mut line).expect("it speaks");
        assert_eq!(line.trim(), what);
    }

    /// Tells it to write, without waiting.
    fn order(&mut self, order: &str) {
        let orders = self.orders.as_mut().expect("it has not ended");
        writeln!(orders, "{order}").expect("it reads");
    }

    /// Lets it do what it was told and end; how often it was done.
    fn finish(mut self) -> usize {
        drop(self.orders.take());
        let done = self.said.lines().count();
        let ended = self.child.wait().expect("it can be waited for");
        assert!(ended.success(), "{ended}");
        done
    }
}

/// Starts a node where another was.
pub(super) fn start_again(home: &Home, address: &str) -> Process {
    let process = home.launch_at(address, &[]);
    let listens = |line: &str| line.trim().starts_with("listening on ").then_some(());
    process.wait_for_line("where it listens", WAIT_MAX, listens);
    process
}

fn written(rounds: usize) -> (Vec<u8>, String) {
    let pieces = 0..20 * rounds;
    let bytes = pieces.clone().map(|i| vec![(i % 251) as u8; 100_000]);
    let lines = pieces.map(|i| format!("line {i}\n"));
    (bytes.collect::<Vec<_>>().concat(), lines.collect())
}

fn check(http: &nexus_tests::Http, rounds: usize) {
    let (bytes, lines) = written(rounds);
    assert!(http.read("/file").ok().body == bytes, "the file is another");
    assert_eq!(http.read("/log").ok().text(), lines);
}

/// A node that is killed in the middle of a write, or stopped, and started again, has all of it
/// once.
#[test]
fn a_node_that_is_killed_and_comes_back_gets_what_was_written() {
    write_across_restarts(&[]);
}

#[test]
fn writes_through_shared_memory_survive_restarts_of_the_node() {
    write_across_restarts(&["--shared-memory"]);
}

/// The leader has received some megabytes of both files, and has committed only the first part.
#[test]
fn a_stream_outlasts_a_failover() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader(0);
    let mounted = Remote::mount(cluster.cli_at_any());
    let mut writer = Writer::start(mounted.root(), PROGRAM);
    for order in ["sync", "write", "write"] {
        writer.order(order);
        writer.wait_until_it_says("done");
    }
    writer.order("write");
    cluster.take(leader).kill();
    writer.order("sync");
    assert_eq!(writer.finish(), 2);
    check(&cluster.http((leader + 1) % 3), 5);
    mounted.unmount();
}

fn write_across_restarts(options: &[&str]) {
    let home = Home::new();
    let node = home.start();
    let (address, http) = (node.address().to_owned(), node.http());
    let mounted = Remote::mount_with(node.cli(), options);
    let mut writer = Writer::start(mounted.root(), PROGRAM);
    writer.order("write");
    node_has(&mounted, "log");
    node.kill();
    let node = start_again(&home, &address);
    writer.order("sync");
    node.kill();
    let node = start_again(&home, &address);
    writer.order("write");
    // Stopped gently, it keeps what it was sent.
    assert!(node.terminate().success());
    let node = start_again(&home, &address);
    writer.order("write");
    assert_eq!(writer.finish(), 4);
    check(&http, 4);
    mounted.unmount();
    assert!(node.terminate().success());
}

/// After 64 MiB, the mount flushes in the background, and keeps only the later writes.
#[test]
fn a_long_stream_survives_a_kill_after_the_mount_has_flushed_its_start() {
    const ROUNDS: usize = 36;
    let home = Home::new();
    let node = home.start();
    let (address, http) = (node.address().to_owned(), node.http());
    let mounted = Remote::mount(node.cli());
    let mut writer = Writer::start(mounted.root(), PROGRAM);
    for _ in 0..ROUNDS {
        writer.order("write");
        writer.wait_until_it_says("done");
    }
    node.kill();
    let node = start_again(&home, &address);
    let kept = http.read("/file").ok().body.len();
    assert!(kept > 0, "nothing was flushed");
    writer.order("write");
    assert_eq!(writer.finish(), 1);
    check(&http, ROUNDS + 1);
    mounted.unmount();
    assert!(node.terminate().success());
}

/// Writes, says so, and finds out at the next order that it is lost.
const LATE: &str = r#"
import errno, os, sys
fd = os.open("file", os.O_RDWR)
os.pwrite(fd, b"mine", 0)
assert os.fstat(fd).st_size == 10
print("sent", flush=True)
sys.stdin.readline()
for operation in [os.fsync, lambda fd: os.pwrite(fd, b"more", 0), os.close]:
    try:
        operation(fd)
        raise SystemExit("it is written over what others wrote")
    except OSError as error:
        assert error.errno == errno.EIO, error
assert open("file", "rb").read() == b"theirs"
with open("file", "r+b") as file:
    file.write(b"THEIR")
print("done", flush=True)
"#;

#[test]
fn what_others_wrote_meanwhile_is_not_written_over() {
    let home = Home::new();
    let node = home.start();
    let (address, http) = (node.address().to_owned(), node.http());
    http.write("/file", "0123456789").ok();
    let mounted = Remote::mount(node.cli());
    let mut writer = Writer::start(mounted.root(), LATE);
    writer.wait_until_it_says("sent");
    node.kill();
    let node = start_again(&home, &address);
    http.write("/file", "theirs").ok();
    writer.order("go on");
    assert_eq!(writer.finish(), 1);
    assert_eq!(http.read("/file").ok().text(), "THEIRs");
    mounted.unmount();
    assert!(node.terminate().success());
}

/// Writes with a lock on the file, and finds out at the next order that it is lost.
const LOCKED: &str = r#"
import errno, fcntl, os, sys
fd = os.open("file", os.O_RDWR)
fcntl.flock(fd, fcntl.LOCK_EX)
os.pwrite(fd, b"mine", 0)
print("locked", flush=True)
sys.stdin.readline()
for operation in [os.fsync, lambda fd: fcntl.flock(fd, fcntl.LOCK_UN), os.close]:
    try:
        operation(fd)
        raise SystemExit("the lock has ended, and nobody was told")
    except OSError as error:
        assert error.errno == errno.EIO, error
with open("file", "r+b") as file:
    fcntl.flock(file, fcntl.LOCK_EX)
    assert file.read() == b"0123456789"
    file.seek(0)
    file.write(b"anew")
print("done", flush=True)
"#;

/// Who had a lock that the node has forgotten gets `EIO`, and nothing is stored that was written
/// under it; who opens the file anew begins afresh.
#[test]
fn who_has_lost_a_lock_is_told_and_writes_nothing() {
    let home = Home::new();
    let node = home.start();
    let (address, http) = (node.address().to_owned(), node.http());
    http.write("/file", "0123456789").ok();
    let mounted = Remote::mount(node.cli());
    let mut writer = Writer::start(mounted.root(), LOCKED);
    writer.wait_until_it_says("locked");
    node.kill();
    let node = start_again(&home, &address);
    writer.order("go on");
    assert_eq!(writer.finish(), 1);
    assert_eq!(http.read("/file").ok().text(), "anew456789");
    mounted.unmount();
    assert!(node.terminate().success());
}

/// Writes to a file that it has open twice, to and fro.
const TWICE: &str = r#"
import os, sys
one, other = [os.open("file", os.O_CREAT | os.O_RDWR) for _ in range(2)]
os.pwrite(one, b"aaaaaa", 0)
os.pwrite(other, b"bbbb", 1)
os.pwrite(one, b"cc", 2)
assert os.fstat(one).st_size == 6
print("sent", flush=True)
sys.stdin.readline()
os.fsync(other)
os.close(other)
os.pwrite(one, b"d", 5)
os.close(one)
print("done", flush=True)
"#;

#[test]
fn what_is_written_through_two_descriptors_is_sent_again_in_order() {
    let home = Home::new();
    let node = home.start();
    let (address, http) = (node.address().to_owned(), node.http());
    let mounted = Remote::mount(node.cli());
    let mut writer = Writer::start(mounted.root(), TWICE);
    writer.wait_until_it_says("sent");
    node.kill();
    let node = start_again(&home, &address);
    writer.order("go on");
    assert_eq!(writer.finish(), 1);
    assert_eq!(http.read("/file").ok().text(), "abccbd");
    mounted.unmount();
    assert!(node.terminate().success());
}

/// Runs its first order as Python, and then checks that calls fail just if the next order is `lost`.
const RELAXED: &str = r#"
import errno, os, sys
def sync(path): os.fsync(os.open(path, os.O_RDONLY))
def write(path, content=b"content"):
    with open(path, "wb") as file: file.write(content)
kept, calls = "top/made/kept", [(sync, "top"), (sync, ".")]
os.mkdir("top/made"); write(kept); sync("top")
print("synced", flush=True)
exec(sys.stdin.readline())
print("changed", flush=True)
expected = errno.EIO if sys.stdin.readline() == "lost\n" else None
for call, argument in calls:
    try:
        result = call(argument)
    except OSError as error:
        result = error.errno
    assert result == expected, (argument, result)
print("done", flush=True)
"#;

const DEFERRED: &str = "os.chmod(kept, 0o600); write('top/made/lost'); \
    held = os.open('top/made/held', os.O_CREAT | os.O_WRONLY); os.write(held, b'content'); \
    calls += [(sync, kept), (os.close, held)]";
const LARGE: &str = "write(kept, os.urandom(2 << 20)); calls += [(sync, kept)]";
const MOVED: &str = "os.rename('top/made', 'top/moved')";

/// Copies the data folder as a crash at this moment would leave it.
fn copy_data(home: &Home, node: &Node<'_>) {
    let process = node.process();
    let pid = Pid::from_raw(process.id().cast_signed()).expect("it has started");
    kill_process(pid, Signal::STOP).expect("it is our own process");
    let is_stopped = || process.status_field("State:").starts_with('T');
    super::eventually("the node stands still", is_stopped);
    let data = home.data();
    sh(home.folder(), &format!("cp -a '{}' copy", data.display()));
    kill_process(pid, Signal::CONT).expect("it is our own process");
}

/// Makes changes in a relaxed mount, and restarts the node with or without them.
fn restart_after(changes: &str, in_subzone: bool, are_lost: bool) {
    let home = Home::new();
    let node = home.start();
    let (address, http) = (node.address().to_owned(), node.http());
    http.write("/top/first", "first").ok();
    if in_subzone {
        let split = json!({"path": "/top", "independent": false});
        http.post("/api/v2/mounts/split", &split).ok();
    }
    let mounted = Remote::mount_with(node.cli(), &["--relaxed"]);
    let mut writer = Writer::start(mounted.root(), RELAXED);
    writer.wait_until_it_says("synced");
    copy_data(&home, &node);
    writer.order(changes);
    writer.wait_until_it_says("changed");
    // This recalls the leases, so the mount has nothing left to send.
    http.get("/api/v2/list?path=/top&recursive=true").ok();
    if are_lost {
        node.kill();
        fs::remove_dir_all(home.data()).expect("the node has ended");
        fs::rename(home.folder().join("copy"), home.data()).expect("it was copied");
    } else {
        assert!(node.stop().success());
    }
    let _node = start_again(&home, &address);
    let kept = http.read("/top/made/kept").ok().body.len();
    assert_eq!(kept, if are_lost { "content".len() } else { 2 << 20 });
    writer.order(if are_lost { "lost" } else { "kept" });
    assert_eq!(writer.finish(), 1, "{changes}");
    drop(mounted);
}

#[test]
fn fsync_and_close_report_deferred_changes_that_a_killed_node_has_lost() {
    restart_after(DEFERRED, false, true);
}

#[test]
fn fsync_reports_other_relaxed_changes_that_a_killed_node_has_lost() {
    for (changes, in_subzone) in [(LARGE, false), (MOVED, false), (LARGE, true)] {
        restart_after(changes, in_subzone, true);
    }
}

#[test]
fn a_clean_restart_fails_no_fsync_in_a_relaxed_mount() {
    let changes = format!("{DEFERRED}; {LARGE}; os.mkdir('top/a'); os.rename('top/a', 'top/b')");
    for in_subzone in [false, true] {
        restart_after(&changes, in_subzone, false);
    }
}

/// Waits until the files are made: the rest may be on its way.
fn node_has(mounted: &Remote, name: &str) {
    super::eventually("it is made", || mounted.path(name).exists());
}

/// A node that does not come back is an error in time, and the mount goes.
#[test]
fn a_node_that_does_not_come_back_is_an_error_and_not_a_hang() {
    let home = Home::new();
    let node: Node<'_> = home.start();
    let mounted = Remote::mount_with(node.cli(), &["--timeout", "2"]);
    fs::write(mounted.path("a"), "content").expect("it is mounted");
    let file = fs::File::create(mounted.path("b")).expect("it is mounted");
    (&file).write_all(b"unsent").expect("it is kept for later");
    node.kill();
    let begin = Instant::now();
    assert_eq!(errno(file.sync_all()), EIO);
    assert_eq!(errno(fs::read_dir(mounted.path("d"))), EIO);
    assert_eq!(errno(fs::write(mounted.path("c"), "x")), EIO);
    assert!(begin.elapsed() < Duration::from_secs(20));
    drop(file);
    // What could not be stored is an error of the mount too; but it ends.
    let there = mounted.root().as_os_str().to_owned();
    mounted.cli.ok(["umount".as_ref(), there.as_os_str()]);
}
