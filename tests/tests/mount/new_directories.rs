//! Tests that a program can work in a directory that another client has only just created.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::thread;
use std::time::Instant;

use nexus_tests::{Home, Polling, WAIT_MAX};
use serde_json::json;

use super::remote::Remote;

/// The kernel gives an open directory the same path that `getcwd` would return in it.
#[test]
fn a_directory_that_is_opened_before_its_news_arrives_keeps_its_path() {
    let home = Home::new();
    let node = home.start();
    let (http, remote) = (node.http(), Remote::mount(node.cli()));
    http.write("/marker", "").ok();
    let mut all = Vec::new();
    for number in 0..50 {
        let place = remote.root().join(format!("d{number}"));
        let opening = thread::spawn(move || {
            let deadline = Instant::now() + WAIT_MAX;
            loop {
                match File::open(&place) {
                    Err(_) if Instant::now() < deadline => {}
                    open => return open.unwrap(),
                }
            }
        });
        let step = json!({ "op": "mkdir", "path": format!("/d{number}") });
        http.post("/api/v2/batch", &json!({ "steps": [step] })).ok();
        all.push(opening.join().unwrap());
    }

    let marker = File::open(remote.root().join("marker")).unwrap();
    http.write("/marker", "last").ok();
    Polling::by_process().until("the mount has all news", || {
        marker.metadata().unwrap().len() == 4
    });
    for (number, open) in all.iter().enumerate() {
        let path = fs::read_link(format!("/proc/self/fd/{}", open.as_raw_fd())).unwrap();
        assert!(path.ends_with(format!("d{number}")), "{}", path.display());
    }
}
