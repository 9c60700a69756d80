//! Counts a node's flushes, bytes written, round trips and allocations.

use std::alloc::System;
use std::fs::{self, File};
use std::io::Read;
use std::time::Duration;

use nexus_tests::{Home, Http, Node, Polling};
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

/// Counts for the whole process, which nextest gives to one test.
#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// A home whose data folder is a tmpfs. The number of flushes depends on the filesystem, so it must
/// be the same on every machine. On tmpfs it is the same as on ext4.
pub(super) struct HomeInMemory(pub(super) Home);

impl HomeInMemory {
    pub(super) fn new() -> Self {
        let home = Home::new();
        let data = home.data();
        fs::create_dir(&data).unwrap();
        mount("tmpfs", &data, "tmpfs", MountFlags::empty(), c"mode=0700").unwrap();
        Self(home)
    }
}

impl Drop for HomeInMemory {
    fn drop(&mut self) {
        let _ = unmount(self.0.data(), UnmountFlags::DETACH);
    }
}

/// Prints each flush and write as one line, before the call returns to the node:
/// `7 pwrite64(11</…/metastore.redb.wal>, ""..., 440, 0) = 440`.
const UNDER_STRACE: [&str; 11] = [
    "strace",
    "--daemonize",
    "--follow-forks",
    "--seccomp-bpf",
    "--successful-only",
    // The message that a thread has ended would split the line of another thread.
    "--quiet=all",
    "--signal=none",
    "--decode-fds=path",
    "--string-limit=0",
    "--trace=fsync,fdatasync,syncfs,write,writev,pwrite64,pwritev,pwritev2,copy_file_range,sendfile",
    "--output=trace",
];

/// The system calls of a node. Its metrics would not do, because they omit some flushes and most
/// writes.
pub(super) struct Trace {
    file: File,
    pattern: &'static str,
    /// The start of a line that `strace` has not finished.
    rest: String,
    flushes: u64,
    bytes: u64,
}

impl Trace {
    /// Starts a node, and counts the lines of its trace that contain `pattern`. The pattern `</`
    /// selects all files, but no socket or pipe.
    pub(super) fn start<'home>(home: &'home Home, pattern: &'static str) -> (Node<'home>, Self) {
        let node = home.start_through(&UNDER_STRACE);
        let trace = Self {
            file: File::open(home.folder().join("trace")).unwrap(),
            pattern,
            rest: String::new(),
            flushes: 0,
            bytes: 0,
        };
        (node, trace)
    }

    /// Returns the flushes and the bytes written since the node started.
    pub(super) fn flushes_and_bytes(&mut self) -> [u64; 2] {
        self.file.read_to_string(&mut self.rest).unwrap();
        let end = self.rest.rfind('\n').map_or(0, |at| at + 1);
        // The SQL tables follow each commit in the background. On a slow machine, they would do so
        // during every repetition of an operation that commits twice.
        let pattern = self.pattern;
        let is_counted = |line: &&str| line.contains(pattern) && !line.contains("/records.sqlite");
        for line in self.rest[..end].lines().filter(is_counted) {
            match line.split_once('(') {
                Some((call, _)) if call.contains("sync") => self.flushes += 1,
                _ => self.bytes += last_number(line),
            }
        }
        self.rest.replace_range(..end, "");
        [self.flushes, self.bytes]
    }
}

fn last_number(line: &str) -> u64 {
    let number = line.rsplit(' ').next().and_then(|it| it.parse().ok());
    number.unwrap_or_else(|| panic!("this line should end with a number: {line}"))
}

/// Returns how many requests a node has answered, without those that no program waits for.
pub(super) fn round_trips(http: &Http) -> u64 {
    const IGNORED: [&str; 5] = [
        "/metrics\"",
        "Inodes/Close\"",
        "Inodes/AwaitRecall\"",
        "Inodes/AwaitSubtreeRecall\"",
        "Inodes/ApplyDeferred\"",
    ];
    let metrics = http.get("/metrics").ok().text();
    let is_counted = |line: &&str| {
        line.starts_with("nexus_requests_total") && !IGNORED.iter().any(|it| line.contains(it))
    };
    metrics.lines().filter(is_counted).map(last_number).sum()
}

/// Before every tenth repetition, waits for the checkpoints that follow the last write by a few
/// seconds. On a machine so slow that each repetition meets the checkpoint of the one before, this
/// repetition meets none.
#[expect(clippy::disallowed_methods, reason = "nothing announces these timers")]
pub(super) fn outwait_timers(repetition: usize) {
    if repetition.is_multiple_of(10) {
        std::thread::sleep(Duration::from_secs(4));
    }
}

/// Returns how many times this process has allocated or resized memory.
pub(super) fn allocations() -> u64 {
    let stats = ALLOCATOR.stats();
    (stats.allocations + stats.reallocations) as u64
}

/// Waits until the background work that earlier operations caused has paused.
pub(super) fn wait_until_nothing_allocates() {
    let mut last = None;
    Polling::by_request().until("the node stops allocating", || {
        let now = allocations();
        last.replace(now) == Some(now)
    });
}
