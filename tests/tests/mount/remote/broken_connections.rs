//! Checks that a mount stays exact when it loses its connection, and does not notice at once.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use nexus_tests::{Cli, Home, Node};

use super::Remote;
use super::loss::start_again;

/// Forwards connections to a node. As with a machine that has restarted, a client learns that the
/// node's side is closed only when it sends something.
#[derive(Default)]
struct Relay {
    /// The client's side and the node's side of each connection.
    connections: Vec<[TcpStream; 2]>,
    /// Runs before each response. When it returns true, all connections are closed instead.
    fault: Option<Box<dyn Fn() -> bool + Send>>,
}

impl Relay {
    fn close_node_sides(&self) {
        for [_, node] in &self.connections {
            _ = node.shutdown(Shutdown::Both);
        }
    }

    fn before_response(&mut self) {
        if self.fault.take_if(|fault| fault()).is_some() {
            for side in self.connections.iter().flatten() {
                _ = side.shutdown(Shutdown::Both);
            }
        }
    }
}

fn forward(client: TcpStream, node: TcpStream, relay: Arc<Mutex<Relay>>) {
    let sides = || [&client, &node].map(|side| side.try_clone().unwrap());
    relay.lock().unwrap().connections.push(sides());
    let [mut from, mut to] = sides();
    thread::spawn(move || {
        _ = io::copy(&mut from, &mut to);
        _ = from.shutdown(Shutdown::Both);
    });
    let (mut from, mut to) = (node, client);
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            relay.lock().unwrap().before_response();
            if to.write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        _ = from.shutdown(Shutdown::Both);
    });
}

fn mount_through_relay(node: &Node<'_>) -> (Remote, Arc<Mutex<Relay>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let relay = Arc::new(Mutex::new(Relay::default()));
    let (address, shared) = (node.address().to_owned(), Arc::clone(&relay));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            if let Ok(node) = TcpStream::connect(&address) {
                forward(client, node, Arc::clone(&shared));
            }
        }
    });
    (Remote::mount(Cli::new(&url, node.key())), relay)
}

/// A mount leases the directories that it creates.
#[test]
fn an_open_sees_a_change_after_the_node_has_lost_the_connection() {
    let home = Home::new();
    let node = home.start();
    let (remote, relay) = mount_through_relay(&node);
    fs::create_dir(remote.path("leased")).unwrap();
    assert!(!remote.path("leased/new").exists());
    relay.lock().unwrap().close_node_sides();
    node.http().write("/leased/new", "new").ok();
    assert_eq!(fs::read(remote.path("leased/new")).unwrap(), b"new");
    remote.unmount();
}

#[test]
fn an_open_sees_a_change_after_the_node_has_restarted() {
    let home = Home::new();
    let node = home.start();
    let (address, http) = (node.address().to_owned(), node.http());
    let (remote, _) = mount_through_relay(&node);
    fs::create_dir(remote.path("leased")).unwrap();
    assert!(!remote.path("leased/new").exists());
    node.kill();
    let _node = start_again(&home, &address);
    http.write("/leased/new", "new").ok();
    assert_eq!(fs::read(remote.path("leased/new")).unwrap(), b"new");
    remote.unmount();
}

/// Another client takes the lock as soon as it is free, and the mount never gets its response.
#[test]
fn a_rename_or_removal_whose_response_is_lost_leaves_the_next_lock_file() {
    let home = Home::new();
    let node = home.start();
    let (remote, relay) = mount_through_relay(&node);
    for name in ["renamed", "removed"] {
        let (lock, http) = (format!("/{name}.lock"), node.http());
        let (here, there) = (remote.path(&lock[1..]), lock.clone());
        fs::write(&here, "first").unwrap();
        relay.lock().unwrap().fault = Some(Box::new(move || {
            let is_free = http.read(&there).status == 404;
            if is_free {
                http.write(&there, "second").ok();
            }
            is_free
        }));
        match name {
            "renamed" => fs::rename(&here, remote.path(name)).unwrap(),
            _ => fs::remove_file(&here).unwrap(),
        }
        assert_eq!(node.http().read(&lock).ok().text(), "second");
    }
    assert_eq!(node.http().read("/renamed").ok().text(), "first");
    remote.unmount();
}
