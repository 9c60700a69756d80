//! Tests a peer behind a proxy that repeats, loses, refuses or alters messages.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use nexus_testkit::faults::{Fault, FaultyLink};
use nexus_tests::{Cli, Home, Node, Random};
use tokio::runtime::Runtime;

use super::lines;
use crate::sharing::{ok, refused};

/// Returns the command that joins `directory` of `peer` through the proxy at `address`.
fn join_through(peer: &Node<'_>, directory: &str, address: impl std::fmt::Display) -> String {
    ok(&peer.cli(), &format!("mkdir -p {directory}"));
    let share = format!("zone share {directory} --role editor --public-url http://{address}");
    format!(
        "zone join {} {directory} --peer bob",
        ok(&peer.cli(), &share)
    )
}

fn link_to(runtime: &Runtime, peer: &Node<'_>) -> FaultyLink {
    runtime.block_on(FaultyLink::to(peer.address().parse().unwrap()))
}

fn accepted_shares(peer: &Cli) -> usize {
    lines(peer, "zone shares")
        .iter()
        .filter(|it| !it.contains("invited"))
        .count()
}

#[test]
fn doubled_and_lost_messages_leave_no_dangling_mount_and_leak_no_share() {
    let (home, other, runtime) = (Home::new(), Home::new(), Runtime::new().unwrap());
    let (node, peer) = (home.start(), other.start());
    let (cli, link) = (node.cli(), link_to(&runtime, &peer));
    let mut random = Random::new(33);
    for round in 0..nexus_tests::widened(6) {
        let fault = [Fault::Twice, Fault::AnswerLost, Fault::Twice, Fault::Lost][round % 4];
        let strikes = if fault == Fault::Twice {
            usize::MAX
        } else {
            1 + random.below(2)
        };
        let calls = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&calls);
        link.choose(move |request| {
            // Heartbeats are calls of `Describe`, and must not use up the faults.
            let path = request.uri.path();
            let is_change = path.contains("ZoneApiService") && !path.ends_with("/Describe");
            match is_change && counted.fetch_add(1, Ordering::Relaxed) < strikes {
                true => fault,
                false => Fault::None,
            }
        });
        let directory = format!("/d{round}");
        let joined = cli.run(join_through(&peer, &directory, link.address()).split(' '));
        assert!(
            joined.status.success() || fault != Fault::Twice,
            "{joined:?}"
        );
        assert!(calls.load(Ordering::Relaxed) > 0, "no fault: {joined:?}");
        if joined.status.success() && round > 1 {
            ok(&cli, &format!("zone unmount {directory}"));
        }
        link.heal();
        nexus_tests::Polling::by_process().until("the reconciler reaches the peer", || {
            cli.run(["zone", "check"]).status.success()
        });
        let mounts = lines(&cli, "zone mounts");
        assert_eq!(accepted_shares(&peer.cli()), mounts.len(), "round {round}");
        for mount in mounts {
            ok(&cli, &format!("ls {}", mount.split(' ').next().unwrap()));
        }
    }
}

#[test]
fn a_peer_that_is_older_or_never_answers_is_refused_with_the_reason() {
    let (home, other, runtime) = (Home::new(), Home::new(), Runtime::new().unwrap());
    let (node, peer) = (home.start(), other.start());
    let (cli, link) = (node.cli(), link_to(&runtime, &peer));
    let join = join_through(&peer, "/specs", link.address());
    // A release without federation asks for a key, or has no such route.
    for status in [401, 404] {
        link.choose(move |_| Fault::Refused {
            status,
            retry_after: None,
        });
        refused(&cli, &join, "version");
        assert_eq!(ok(&cli, "ls /") + &ok(&cli, "zone mounts"), "");
    }
    link.heal();
    ok(&cli, &join);
    link.choose(|_| Fault::Unanswered);
    refused(&cli, "ls /specs", "does not answer");
    assert_eq!(ok(&cli, "ls /"), "specs/");
}

/// Bytes to replace in the peer's responses, and their replacement of the same length.
type Lie = Arc<Mutex<(Vec<u8>, Vec<u8>)>>;

/// Starts a proxy that alters the bytes which `server` sends. Returns the proxy's address.
fn lying_proxy(server: String, lie: Lie) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let (mut server, lie) = (TcpStream::connect(&server).unwrap(), Arc::clone(&lie));
            let (mut from, mut to) = (client.try_clone().unwrap(), server.try_clone().unwrap());
            std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            std::thread::spawn(move || {
                // Whole HTTP/2 frames are altered, so that no match is split between two reads.
                let mut header = [0; 9];
                while server.read_exact(&mut header).is_ok() {
                    let length = u32::from_be_bytes([0, header[0], header[1], header[2]]);
                    let mut payload = vec![0; length as usize];
                    server.read_exact(&mut payload)?;
                    let (truth, instead) = lie.lock().unwrap().clone();
                    let at = payload.windows(truth.len()).position(|it| it == truth);
                    if let Some(at) = at {
                        payload[at..at + truth.len()].copy_from_slice(&instead);
                    }
                    client.write_all(&[&header[..], &payload].concat())?;
                }
                std::io::Result::Ok(())
            });
        }
    });
    address
}

#[test]
fn a_peer_that_lies_about_a_content_a_size_or_a_path_is_not_believed() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let (cli, lie) = (
        node.cli(),
        Lie::new(Mutex::new((b"none".into(), b"none".into()))),
    );
    let proxy = lying_proxy(peer.address().to_owned(), Arc::clone(&lie));
    ok(&cli, &join_through(&peer, "/specs", proxy));
    let content = format!("{:-<101}", "the truth");
    peer.http().write("/specs/abcdef", content.clone()).ok();
    assert_eq!(ok(&cli, "cat /specs/abcdef"), content);

    // In a `Stat`, the size is field 3, which is encoded as 0x18 and the number.
    let lies: [(&[u8], &[u8], &str); 5] = [
        (b"the truth", b"a falsity", "cat /specs/abcdef"),
        (&[0x18, 101], &[0x18, 100], "cat /specs/abcdef"),
        (&[0x18, 101], &[0x18, 102], "cat /specs/abcdef"),
        (b"/abcdef", b"/../own", "ls /specs"),
        (b"/abcdef", b"/../own", "grep -l truth /specs"),
    ];
    for (truth, instead, line) in lies {
        *lie.lock().unwrap() = (truth.into(), instead.into());
        let output = cli.run(line.split(' '));
        assert!(output.stdout.is_empty(), "{line}: {output:?}");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(said.contains("its answer was discarded"), "{line}: {said}");
    }
}
