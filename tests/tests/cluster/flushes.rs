//! Uses `strace` to check that a slow disk cannot block the threads that send Raft's heartbeats.

use std::io::Write;
use std::net::TcpStream;

use nexus_tests::{Cluster, Home, Node, WAIT_MAX};
use rustix::process::{Pid, Signal, kill_process};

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

/// Kills a node's `strace` when dropped, because a process cannot exit while a call is delayed.
struct Tracer(Pid);

impl Tracer {
    fn of(node: &Node<'_>) -> Self {
        let id = node.process().status_field("TracerPid:");
        Self(Pid::from_raw(id.parse().unwrap()).unwrap())
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        let _ = kill_process(self.0, Signal::KILL);
    }
}

#[test]
fn the_runtime_keeps_working_while_a_zone_opens_on_a_stalled_disk() {
    let home = Home::new();
    let node = home.start();
    let key = node.cli().ok(["zones", "create", "slow"]);
    node.kill();
    let mut zones = home.data().join("zones").read_dir().unwrap();
    let file = zones.next().unwrap().unwrap().path().join("metastore.redb");
    let node = home.start_through(&[
        "strace",
        "--daemonize",
        "--follow-forks",
        "--env=TOKIO_WORKER_THREADS=1",
        &format!("--trace-path={}", file.display()),
        "--inject=fsync,fdatasync:delay_enter=3600s",
    ]);
    let _tracer = Tracer::of(&node);

    let mut waiting = TcpStream::connect(node.address()).unwrap();
    let headers = format!("host: localhost\r\nauthorization: Bearer {}", key.trim());
    write!(waiting, "GET /api/v2/whoami HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
    let is_open = |line: &String| line.contains("open") && line.contains("metastore.redb");
    node.process()
        .wait_for_log("the zone to begin opening", WAIT_MAX, |lines| {
            lines.iter().any(is_open).then_some(())
        });
    node.http().write("/other", "served").ok();
}
