//! Uses `strace` to check that a slow disk cannot block the threads that send Raft's heartbeats.

use nexus_tests::{Cluster, Home, WAIT_MAX};

/// Prints each flush with the names of its thread and its file.
const UNDER_STRACE: [&str; 6] = [
    "strace",
    "--daemonize",
    "--follow-forks",
    "--decode-pids=comm",
    "--decode-fds=path",
    "--trace=fsync,fdatasync",
];

#[test]
fn no_thread_of_the_runtime_flushes_the_raft_log() {
    const WRITES: usize = 20;
    let home = Home::new();
    let key = home.start().key().to_owned();
    let mut cluster = Cluster::founded_in(home, Some(&key));
    assert!(cluster.take(0).terminate().success());
    let node = cluster.home(0).start_through(&UNDER_STRACE);
    let (http, process) = (node.http(), node.process());
    let lines_at_start = process.log().lines().count();
    for number in 0..WRITES {
        http.write("/a", number.to_string()).ok();
    }
    let flushes = process.wait_for_log("a flush for each write", WAIT_MAX, |lines| {
        let later = lines.iter().skip(lines_at_start);
        let flushes = Vec::from_iter(later.filter(|it| it.contains("/log.redb")).cloned());
        (flushes.len() >= WRITES).then_some(flushes)
    });
    let is_in_background = |flush: &String| flush.contains("<redb-");
    assert!(flushes.iter().all(is_in_background), "{flushes:#?}");
}
