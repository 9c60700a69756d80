//! Tests that followers serve reads themselves and forward all other requests to the leader.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Instant;

use nexus_client::{Client, WriteOptions};
use nexus_testkit::postgres_server::PostgresServer;
use nexus_tests::http::{Answer, file};
use nexus_tests::{Cluster, Http, Random, WAIT_MAX, run, widened};
use rustix::process::Signal;
use serde_json::json;

use super::{ask, patiently, read, signal, write};

fn is_of_a_follower(answer: &Answer) -> bool {
    answer.header("x-nexus-cluster") == "follower"
}

/// Sends the same request to all members and asserts that their responses match. Repeats until a
/// follower has served the request itself, or the response is an error.
#[track_caller]
fn agreed(members: &[Http], target: &str) -> Answer {
    let begin = Instant::now();
    loop {
        let mut answers: Vec<_> = members
            .iter()
            .map(|http| ask(http, "GET", target, b""))
            .collect();
        let said = |answer: &Answer| {
            (
                answer.status,
                answer.header("etag").to_owned(),
                (answer.status == 200).then(|| answer.text()),
            )
        };
        for other in &answers[1..] {
            assert_eq!(said(&answers[0]), said(other), "{target}");
        }
        if answers[0].status != 200 || answers.iter().any(is_of_a_follower) {
            return answers.swap_remove(0);
        }
        assert!(begin.elapsed() < WAIT_MAX, "no follower answers {target}");
    }
}

/// Most are refused at one time or another.
fn change_at_random(http: &Http, random: &mut Random, paths: &[&str]) {
    let [path, other] = [0; 2].map(|_| paths[random.below(paths.len())]);
    let (post, moved) = (
        |to| http.request("POST", to),
        json!({ "from": path, "to": other }),
    );
    let request = match random.below(10) {
        0..3 => http
            .request("PUT", &file(path))
            .body(format!("{}", random.below(99)).repeat(1 + 9_000 * random.below(2))),
        3 => http.request("DELETE", &format!("{}?recursive=true", file(path))),
        4 => post("/api/v2/mkdir").json(&json!({ "path": path })),
        5 | 6 => post("/api/v2/rename").json(&moved),
        7 => post("/api/v2/hard-link").json(&json!({ "existing": path, "path": other })),
        8 => post("/api/v2/forks").json(&moved),
        _ => post("/api/v2/copy").json(&moved),
    };
    if let Ok(answer) = request.try_send() {
        assert!(
            !answer.text().contains("not valid JSON"),
            "{}",
            answer.text()
        );
    }
}

#[test]
fn memories_work_through_a_follower_and_what_is_forgotten_leaves_its_cache() {
    let cluster = Cluster::of(2);
    let (members, cli) = ([cluster.http(1), cluster.http(0)], cluster.cli(1));
    cli.ok("remember The password is rosebud --name p --scope zone".split(' '));
    assert!(cli.ok(["recall", "password", "--wait"]).contains("rosebud"));
    cli.ok(["fork", "/memories", "/fork"]);
    let shown = || agreed(&members, &file("/fork/zone/p.md")).text();
    assert!(shown().contains("rosebud"));
    cli.ok(["forget", "/memories/zone/p.md"]);
    assert_eq!(shown(), "");
}

/// A follower that has served a file stops doing so once its reads are recorded, and still serves others.
fn check_reads_are_recorded(cluster: &Cluster, follower: usize) {
    let (cli, follower) = (cluster.cli_at_any(), [cluster.http(follower)]);
    patiently(&cli, "write -p /audited/f text");
    agreed(&follower, &file("/audited/f"));
    patiently(&cli, "audit start /audited --keep 1d");
    ask(&follower[0], "GET", &file("/audited/f"), b"").ok();
    assert!(patiently(&cli, "audit reads").contains("read  /audited/f"));
    patiently(&cli, "write /audited/g text");
    patiently(&cli, "write /unaudited text");
    agreed(&follower, &file("/unaudited")).ok();
    for target in [
        &file("/audited/g"),
        "/api/v2/grep?pattern=text&path=/audited",
    ] {
        assert!(!is_of_a_follower(
            &ask(&follower[0], "GET", target, b"").ok()
        ));
    }
    patiently(&cli, "write /audited/h.pdf %PDF-1.4");
    let forwarded = ask(
        &follower[0],
        "GET",
        "/api/v2/grep?pattern=absent&path=/audited",
        b"",
    )
    .ok();
    assert!(!is_of_a_follower(&forwarded));
    assert_eq!(forwarded.header("x-nexus-skipped-documents"), "1");
}

#[test]
fn a_follower_answers_as_the_leader_after_every_change() {
    check_random_changes(&Cluster::of(2));
}

#[test]
fn a_member_on_a_database_follows_the_root_zone() {
    let server = PostgresServer::start();
    let cluster = Cluster::on_database(&server.uri("nexus"), 2);
    // The first node keeps the lease of the root zone.
    check_random_changes(&cluster);
    check_keys_and_roles(&cluster, 1);
    check_downloads(&cluster, 1);
    check_reads_are_recorded(&cluster, 1);
}

fn check_random_changes(cluster: &Cluster) {
    let (paths, mut random) = (["/a", "/b", "/a/x", "/b/x", "/a/x/y"], Random::new(11));
    let (members, mut found) = ([cluster.http(1), cluster.http(0)], 0);
    for step in 0..widened(60) {
        change_at_random(&members[step % 2], &mut random, &paths);
        for path in paths {
            found +=
                usize::from(agreed(&members, &format!("/api/v2/stat?path={path}")).status == 200);
            agreed(&members, &file(path));
        }
    }
    assert!(found > 60, "{found}");
}

#[test]
fn a_follower_goes_by_the_keys_and_roles_of_now_in_every_zone() {
    let cluster = Cluster::of(2);
    let cli = cluster.cli(0);
    patiently(&cli, "zone create other");
    cluster.move_zone("other", &[cluster.leader(0)]);
    for zone in ["", "/zone:other"] {
        let admins = [cluster.http(1), cluster.http(0)];
        let target = format!("{zone}{}", file("/f"));
        ask(&admins[1], "PUT", &target, b"text").ok();
        let new =
            json!({ "name": "reader", "kind": "agent", "id": "reader", "rights": "read-only" });
        let made = admins[0]
            .post(&format!("{zone}/api/v2/keys"), &new)
            .ok()
            .json();
        let readers = admins
            .each_ref()
            .map(|http| http.with_key(made["secret"].as_str().unwrap()));
        assert_eq!(agreed(&readers, &target).text(), "text");
        let key = format!(
            "{zone}/api/v2/keys/{}",
            made["key"]["key_id"].as_str().unwrap()
        );
        ask(&admins[1], "DELETE", &key, b"").ok();
        assert_eq!(ask(&readers[0], "GET", &target, b"").status, 401);
        assert_eq!(agreed(&admins, &target).text(), "text");
        assert_eq!(ask(&readers[0], "GET", &target, b"").status, 401);
    }
    assert!(patiently(&cli, "refusals").contains("reader"));
}

#[test]
fn a_follower_goes_on_serving_reads_when_keys_and_roles_change() {
    let cluster = Cluster::of(2);
    check_keys_and_roles(&cluster, 1 - cluster.leader(0));
    check_reads_are_recorded(&cluster, 1 - cluster.leader(0));
}

fn check_keys_and_roles(cluster: &Cluster, follower: usize) {
    let (cli, follower) = (cluster.cli_at_any(), cluster.http(follower));
    cli.ok("write -p /private/f text".split(' '));
    cli.ok(["restrict", "/private"]);
    let target = file("/private/f");
    // A slow follower forwards a read too, so one of several rounds has to show it.
    let served = (0..10).any(|round| {
        agreed(std::slice::from_ref(&follower), &target);
        let name = format!("ann{round}");
        let key = cli.ok(["keys", "create", &name, "--rights", "read-only"]);
        let reader = follower.with_key(key.trim());
        let after_key = ask(&reader, "GET", "/api/v2/list?path=/", b"").ok();
        assert_eq!(ask(&reader, "GET", &target, b"").status, 404);
        cli.ok(["share", "/private", "--with", &name]);
        let after_role = ask(&reader, "GET", &target, b"").ok();
        cli.ok(["unshare", "/private", "--with", &name]);
        assert_eq!(ask(&reader, "GET", &target, b"").status, 404);
        cli.ok(["keys", "revoke", &name]);
        assert_eq!(ask(&reader, "GET", "/api/v2/list?path=/", b"").status, 401);
        is_of_a_follower(&after_key) && is_of_a_follower(&after_role)
    });
    assert!(served);
}

#[test]
fn a_follower_without_a_leader_answers_who_allows_it_to_be_behind() {
    let cluster = Cluster::of(2);
    let leader = cluster.leader(0);
    let follower = cluster.http(1 - leader);
    write(&cluster, leader, "/f", b"text");
    agreed(std::slice::from_ref(&follower), &file("/f"));
    signal(cluster.process(leader), Signal::STOP);
    let stale = |ms| {
        follower
            .request("GET", &file("/f"))
            .header("x-nexus-stale-ms", ms)
            .send()
    };
    assert_eq!(stale("10000").ok().text(), "text");
    assert_eq!(stale("0").status, 503);
    signal(cluster.process(leader), Signal::CONT);
    assert_eq!(read(&cluster, leader, "/f"), b"text");
    assert!(stale("soon").text().contains("milliseconds"));
}

#[test]
fn a_websocket_leads_through_a_follower() {
    let cluster = Cluster::of(2);
    write(&cluster, 0, "/told", b"");
    let (doors, key) = (cluster.doors(1 - cluster.leader(0)), cluster.key());
    let mut socket = BufReader::new(TcpStream::connect(&doors).unwrap());
    let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==";
    let request = format!(
        "GET /api/v2/events/ws?after=0 HTTP/1.1\r\nHost: {doors}\r\nAuthorization: Bearer {key}\r\n{upgrade}\r\n\r\n"
    );
    socket.get_mut().write_all(request.as_bytes()).unwrap();
    socket.get_ref().set_read_timeout(Some(WAIT_MAX)).unwrap();
    let mut status = String::new();
    socket.read_line(&mut status).unwrap();
    assert!(status.contains("101"), "{status}");
    let (mut frames, mut bytes) = (Vec::new(), socket.bytes());
    while !frames.ends_with(b"/told") {
        frames.push(bytes.next().unwrap().unwrap());
    }
}

#[test]
fn a_client_leaves_a_follower_that_cannot_serve_it() {
    let mut cluster = Cluster::of(3);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    run(&mut cluster.command(0, &["transfer", &cluster.address(1)]));
    let client = runtime
        .block_on(Client::connect(&cluster.url(), cluster.key()))
        .unwrap();
    let write = || {
        runtime
            .block_on(client.write("/f", "text".into(), WriteOptions::default()))
            .unwrap()
    };
    write();
    // Whichever it is connected to is drained once, and then loses its way to the leader.
    for (drained, leader) in [(0, 2), (2, 0)] {
        run(&mut cluster.command(1, &["transfer", &cluster.address(1)]));
        run(&mut cluster.command(1, &["drain", &cluster.address(drained)]));
        run(&mut cluster.command(1, &["transfer", &cluster.address(leader)]));
        write();
        cluster.take(drained).kill();
        cluster.start(drained);
        cluster.wait_until_up_to_date(1, drained);
    }
}

#[test]
fn an_upload_that_the_leader_refuses_is_refused_so_by_a_follower() {
    let cluster = Cluster::of(2);
    write(&cluster, 0, "/f", b"");
    let large = cluster.home(0).folder().join("large");
    std::fs::write(&large, Random::new(1).content(3 << 20)).unwrap();
    let follower = cluster.doors(1 - cluster.leader(0));
    let upload = |path: &str| {
        let mut curl = Command::new("curl");
        curl.args([
            "-so",
            "/dev/null",
            "-w",
            "%{http_code} %{size_upload}",
            "--expect100-timeout",
            "60",
            "--oauth2-bearer",
            cluster.key(),
            "-T",
        ]);
        run(curl
            .arg(&large)
            .arg(format!("http://{follower}{}", file(path))))
    };
    // Unless the leader has really changed.
    let answered = |path| {
        (0..5)
            .map(|_| upload(path))
            .find(|answer| !answer.starts_with("503"))
            .unwrap()
    };
    assert_eq!(answered("/nowhere/f"), "404 0");
    assert_eq!(answered("/f"), "200 3145728");
}

/// Sends the beginning of a request, and returns the connection.
pub(super) fn begin(address: &str, key: &str, line: &str, rest: &str) -> BufReader<TcpStream> {
    let mut socket = TcpStream::connect(address).unwrap();
    let headers = format!("Host: {address}\r\nConnection: close\r\nAuthorization: Bearer {key}");
    write!(socket, "{line} HTTP/1.1\r\n{headers}\r\n{rest}").unwrap();
    BufReader::new(socket)
}

pub(super) fn head_of(socket: &mut BufReader<TcpStream>) -> String {
    socket
        .lines()
        .map(Result::unwrap)
        .take_while(|line| !line.is_empty())
        .collect()
}

#[test]
fn a_download_from_a_follower_ends_with_its_key_after_the_zone_was_reopened() {
    let cluster = Cluster::of(2);
    check_downloads(&cluster, 1 - cluster.leader(0));
}

fn check_downloads(cluster: &Cluster, follower: usize) {
    const BYTES: usize = 24 << 20;
    let (cli, follower) = (cluster.cli_at_any(), cluster.doors(follower));
    ask(&cluster.http(0), "PUT", &file("/f"), &vec![7; BYTES]).ok();
    let polling = nexus_tests::Polling::by_process();
    let [mut ann, mut bob] = ["ann", "bob"].map(|name| {
        let key = cli.ok(["keys", "create", name, "--rights", "read-only"]);
        loop {
            let mut download = begin(&follower, key.trim(), "GET /api/v2/files/f", "\r\n");
            if head_of(&mut download).contains("follower") {
                break download;
            }
            assert!(polling.pause(), "the follower serves no read");
        }
    });
    cli.ok(["users", "add", "another"]);
    cli.ok(["keys", "revoke", "ann"]);
    // A slow reader, whose download lasts until the follower has learnt of the revocation.
    let (polling, mut piece) = (nexus_tests::Polling::by_request(), vec![0; 64 << 10]);
    let is_cut =
        (0..BYTES / piece.len()).any(|_| polling.pause() && ann.read_exact(&mut piece).is_err());
    assert!(is_cut, "the download outlasted its key");
    bob.read_exact(&mut vec![0; BYTES]).unwrap();

    let mut upload = begin(
        &follower,
        cluster.key(),
        "PUT /api/v2/files/g",
        "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\nbroken\r\n",
    );
    let head = head_of(&mut upload);
    assert!(head.starts_with("HTTP/1.1 400"), "{head}");
}
