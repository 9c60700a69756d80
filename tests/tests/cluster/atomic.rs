//! Tests batches over zones that different members lead.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use nexus_testkit::postgres_server::PostgresServer;
use nexus_tests::{Cluster, Http, Polling, widened};
use serde_json::json;

use super::{ask, patiently};

const ZONES: [&str; 3] = ["a", "b", "c"];

/// Writes a number to all three zones, exactly once.
fn transfer(members: &[Http], number: u64) {
    let write =
        |zone| json!({"op": "write", "path": format!("/{zone}/n"), "content": number.to_string()});
    let (body, polling) = (json!({"steps": ZONES.map(write)}), Polling::by_request());
    for http in members.iter().cycle() {
        let request = http
            .request("POST", "/api/v2/batch")
            .header("idempotency-key", &number.to_string());
        match request.json(&body).try_send() {
            Ok(answer) if answer.status == 200 => {
                let changes = &answer.json()["changes"];
                return assert!(
                    (0..3).all(|step| changes[step]["stat"]["version"] == number),
                    "{changes}"
                );
            }
            failed => assert!(polling.pause(), "{:?}", failed.map(|answer| answer.text())),
        }
    }
}

/// Reads each zone at one member with the zone's own key, so that followers answer too.
fn read_all(http: &Http, keys: &[String], newest: &AtomicU64) {
    for key in keys.iter().rev() {
        let seen = newest.load(Ordering::SeqCst);
        match http
            .with_key(key)
            .request("GET", "/api/v2/files/n")
            .try_send()
        {
            Ok(answer) if answer.status == 200 && !answer.body.is_empty() => {
                let number: u64 = answer.text().parse().unwrap();
                assert!(number >= seen, "a reader saw {number} after {seen}");
                newest.fetch_max(number, Ordering::SeqCst);
            }
            _ => {}
        }
    }
}

fn transfer_during_faults(mut cluster: Cluster, replicas: usize) {
    let from = |leader: usize| Vec::from_iter((leader..leader + replicas).map(|node| node % 3));
    let keys = ZONES.map(|zone| {
        patiently(&cluster.cli(0), &format!("zone create {zone} --at /{zone}"))
            .trim()
            .to_owned()
    });
    for (node, zone) in ZONES.into_iter().enumerate() {
        cluster.move_zone(zone, &from(node));
    }
    let members = [0, 1, 2].map(|node| cluster.http(node));
    transfer(&members, 1);
    let (newest, is_done) = (AtomicU64::new(1), AtomicBool::new(false));
    let goes_on = || !is_done.load(Ordering::SeqCst);
    let progress = || {
        let enough = newest.load(Ordering::SeqCst) + 5;
        Polling::by_request().until("more transfers", || newest.load(Ordering::SeqCst) >= enough);
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            (2..)
                .take_while(|_| goes_on())
                .for_each(|number| transfer(&members, number));
        });
        scope.spawn(|| {
            for http in members
                .iter()
                .cycle()
                .take_while(|_| goes_on() && Polling::by_request().pause())
            {
                read_all(http, &keys, &newest);
            }
        });
        let faults = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            for round in 0..widened(1) {
                progress();
                cluster.move_zone(ZONES[(round + 1) % 3], &from(round + 2));
                progress();
                cluster.take(round % 3).kill();
                progress();
                cluster.start(round % 3);
            }
        }));
        is_done.store(true, Ordering::SeqCst);
        faults.unwrap();
    });
    let read = |path: &str| {
        ask(&members[1], "GET", &format!("/api/v2/files/{path}"), b"")
            .ok()
            .text()
    };
    patiently(&cluster.cli(1), "mv /a/n /c/moved");
    assert_eq!(["b/n", "c/n"].map(read), ["c/moved"; 2].map(read));
}

#[test]
fn no_reader_sees_half_of_a_batch_while_zones_move_and_members_are_killed() {
    transfer_during_faults(Cluster::of(3), 3);
    if widened(1) > 1 {
        let server = PostgresServer::start();
        transfer_during_faults(Cluster::on_database(&server.uri("nexus"), 3), 1);
    }
}
