//! Uses `strace` to check that a slow disk cannot block the threads that send Raft's heartbeats.

use nexus_tests::{Cluster, Home, Node, WAIT_MAX};

/// Prints each flush with the names of its thread and its file.
const UNDER_STRACE: [&str; 6] = [
    "strace",
    "--daemonize",
    "--follow-forks",
    "--decode-pids=comm",
    "--decode-fds=path",
    "--trace=fsync,fdatasync",
];

fn assert_flushed_in_background(node: &Node<'_>, file: &str) {
    const WRITES: usize = 20;
    let (http, process) = (node.http(), node.process());
    for number in 0..WRITES {
        http.write("/a", number.to_string()).ok();
    }
    let is_in_background = |flush: &String| flush.contains("<redb-");
    let flushes = process.wait_for_log("a background flush for each write", WAIT_MAX, |lines| {
        let flushes = lines.iter().filter(|it| it.contains(file)).cloned();
        // The thread that opens the file flushes it first.
        let flushes = Vec::from_iter(flushes.skip_while(|it| !is_in_background(it)));
        (flushes.len() >= WRITES).then_some(flushes)
    });
    assert!(flushes.iter().all(is_in_background), "{flushes:#?}");
}

#[test]
fn no_thread_of_the_runtime_flushes_the_raft_log() {
    let home = Home::new();
    let key = home.start().key().to_owned();
    let mut cluster = Cluster::founded_in(home, Some(&key));
    assert!(cluster.take(0).terminate().success());
    let node = cluster.home(0).start_through(&UNDER_STRACE);
    assert_flushed_in_background(&node, "/log.redb");
}

#[test]
fn no_thread_of_the_runtime_flushes_an_unshared_zone_of_a_site() {
    let mut hosts = Cluster::default();
    let site = hosts.add(Home::new());
    let setting = format!("--env=NEXUS_SITES_ADDRESS={}", hosts.address(site));
    let wrapper = [&UNDER_STRACE[..], &[&setting]].concat();
    let node = hosts.home(site).start_through(&wrapper);
    assert_flushed_in_background(&node, "/metastore.redb");
}
