//! Tests of strong zones whose Raft group spans sites.

use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;

use nexus_tests::http::{Answer, file};
use nexus_tests::{Cli, Polling, Sites, binary, run, sh};
use serde_json::{Value, json};

/// Repeats a request while it fails with `Unavailable`, as it may during an election.
#[track_caller]
pub(super) fn patiently(send: impl Fn() -> Answer) -> Answer {
    let polling = Polling::by_request();
    loop {
        let answer = send();
        if answer.status != 503 || !polling.pause() {
            return answer;
        }
    }
}

#[track_caller]
pub(super) fn write(sites: &Sites, site: usize, path: &str, text: &str) {
    patiently(|| sites.node(site).http().write(path, text)).ok();
}

#[track_caller]
pub(super) fn read(sites: &Sites, site: usize, path: &str) -> String {
    patiently(|| sites.node(site).http().read(path)).ok().text()
}

#[track_caller]
pub(super) fn ok(cli: &Cli, line: &str) -> String {
    cli.ok(line.split(' ')).trim().to_owned()
}

#[track_caller]
pub(super) fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text}");
}

/// Waits until the status that a site reports contains a text.
#[track_caller]
pub(super) fn await_status(sites: &Sites, site: usize, part: &str) -> Value {
    let polling = Polling::by_process();
    loop {
        let status = sites.status("team", site);
        if status.to_string().contains(part) {
            return status;
        }
        assert!(polling.pause(), "{part:?} is not in {status}");
    }
}

/// Waits until a metric is above zero at one of the first `count` sites, and returns its value.
#[track_caller]
pub(super) fn await_metric(sites: &Sites, count: usize, name: &str) -> f64 {
    let polling = Polling::by_process();
    loop {
        let all =
            String::from_iter((0..count).map(|it| sites.node(it).http().get("/metrics").text()));
        let mut values = all
            .lines()
            .filter_map(|it| it.strip_prefix(name)?.trim().parse::<f64>().ok());
        if let Some(value) = values.find(|it| *it > 0.0) {
            return value;
        }
        assert!(polling.pause(), "{name} stays at zero");
    }
}

pub(super) fn leader(sites: &Sites, asked: usize) -> usize {
    let status = await_status(sites, asked, r#""role":"leader""#);
    let mut copies = status["copies"].as_array().into_iter().flatten();
    let leader = copies
        .find(|it| it["role"] == "leader")
        .expect("the status has a leader");
    (0..9)
        .find(|site| leader["name"] == Sites::name(*site))
        .expect("the leader is a site")
}

fn zone_folder(sites: &Sites, site: usize) -> PathBuf {
    sh(&sites.home(site).data(), "echo \"$PWD\"/zones/team-*")
        .trim()
        .into()
}

/// A zone keeps its history when it is shared, and outlives each of its three sites in turn.
#[test]
fn three_sites_outlast_the_loss_of_any_one() {
    let (mut sites, large) = (Sites::start(3), "large ".repeat(50_000));
    sites.create("team", "strong");
    write(&sites, 0, "/team/old", &large);
    write(&sites, 0, "/team/old", "second");
    let history = ok(&sites.cli(0), "--zone team versions /old --json");
    // A download or a watch may still hold the zone's stores during the conversion.
    let _watch = sites
        .node(0)
        .http()
        .request("GET", "/zone:team/api/v2/events")
        .header("accept", "text/event-stream")
        .open();
    for site in 1..3 {
        sites.join("team", site, &[]);
        assert_eq!(
            ok(&sites.cli(site), "--zone team versions /old --json"),
            history
        );
        assert!(
            patiently(|| sites
                .node(site)
                .http()
                .get("/api/v2/files/team/old?version=1"))
            .ok()
            .text()
                == large
        );
    }
    for lost in 0..3 {
        sites.kill(lost);
        for [writer, reader] in [[1, 2], [2, 1]].map(|pair| pair.map(|it| (lost + it) % 3)) {
            let text = format!("{large} {lost} {writer}");
            write(&sites, writer, "/team/new", &text);
            assert!(read(&sites, reader, "/team/new") == text);
        }
        sites.restart(lost);
        assert!(read(&sites, lost, "/team/new") == format!("{large} {lost} {}", (lost + 2) % 3));
    }
    sites.kill(0);
    ok(&sites.cli(1), "zones remove-site team a");
    ok(&sites.cli(2), "zones leave team");
    for site in 1..3 {
        write(&sites, site, "/team/own", &Sites::name(site));
    }
    for site in 1..3 {
        sites.restart(site);
        assert_eq!(read(&sites, site, "/team/own"), Sites::name(site));
        assert_eq!(
            ok(&sites.cli(site), "--zone team versions /old --json"),
            history
        );
        assert_has(&ok(&sites.cli(site), "--zone team verify"), "all is well");
    }
}

/// Roles decide at every site, and a user is not mistaken for a namesake at another site.
#[test]
fn roles_and_authors_belong_to_users_and_not_to_voters() {
    let sites = Sites::start(2);
    sites.share("team", "strong");
    let (a, b) = (sites.cli(0), sites.cli(1));
    let anns = [0, 1].map(|site| {
        sites
            .node(site)
            .http()
            .with_key(&ok(&sites.cli(site), "keys create ann --rights read-write"))
    });
    let may_write = || {
        [0, 1].map(
            |site| match patiently(|| anns[site].write("/team/f", Sites::name(site))) {
                answer if answer.status == 403 => false,
                answer => answer.ok().status < 300,
            },
        )
    };
    ok(&a, "share /team --with ann --as editor");
    assert_eq!(may_write(), [true, false]);
    assert_eq!(patiently(|| anns[1].read("/team/f")).status, 403);
    ok(&b, "share /team --with ann --as editor");
    ok(&b, "unshare /team --with @root/ann");
    assert_eq!(may_write(), [false, true]);
    for (cli, other) in [(&a, "\"user:@site.b/ann\""), (&b, "\"user:@root/ann\"")] {
        let versions = ok(cli, "versions /team/f --json");
        assert_has(&versions, other);
        assert_has(&versions, "\"user:ann\"");
    }
    ok(&a, "unshare /team --with @site.b/ann");
    assert_eq!(patiently(|| anns[1].read("/team/f")).status, 403);

    let cy = ok(&b, "keys create cy --rights admin");
    ok(&sites.node(1).cli_with(&cy), "zones share /team --peer x");
    assert_has(&ok(&b, "users offboard cy"), "invitation to the share");

    let key = ok(&b, "--zone team keys create bob --rights read-write");
    for site in 0..2 {
        let bob = sites.node(site).http().with_key(&key);
        patiently(|| bob.write("/g", "bob")).ok();
        assert_eq!(
            sites
                .node(site)
                .http()
                .with_key(sites.node(1 - site).key())
                .read("/team/g")
                .status,
            401
        );
    }
    let once = || {
        patiently(|| {
            sites
                .node(1)
                .http()
                .request("PUT", &file("/team/once"))
                .header("idempotency-key", "k")
                .body("x")
                .send()
        })
        .ok()
        .json()["revision"]
            .clone()
    };
    assert_eq!(once(), once());
}

/// A shared zone cannot manage the other zones of a site, not even for an administrator.
#[test]
fn a_shared_zone_is_confined() {
    let sites = Sites::start(2);
    sites.create("team", "strong");
    ok(&sites.cli(0), "zones create private --at /team/private");
    assert_has(
        &sites.cli(0).fails(["zones", "share", "/team", "--replica"]),
        "mounts",
    );
    ok(&sites.cli(0), "zones unmount /team/private");
    let key = ok(
        &sites.cli(0),
        "--zone team keys create owner --rights admin",
    );
    sites.join("team", 1, &[]);
    for site in 0..2 {
        for line in [
            "--zone team zones mount private /p --for user:ann",
            "--zone team zones list",
            "--zone team zones create other",
            "--zone team plugins enable /guard",
        ] {
            assert_has(
                &sites.cli(site).fails(line.split(' ')),
                "replicas at other sites",
            );
        }
        let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "sandbox_list", "params": {} });
        let refusal = sites
            .node(site)
            .http()
            .post("/zone:team/api/nfs/sandbox_list", &call);
        let text = refusal.text();
        assert!(
            text.contains("replicas at other sites") || text.contains("cannot be forwarded"),
            "{text}"
        );
        let steps =
            ["/x", "/team/x"].map(|path| json!({"op": "write", "path": path, "content": "x"}));
        let batch = json!({ "steps": steps });
        let refusal = patiently(|| sites.node(site).http().post("/api/v2/batch", &batch));
        assert_has(&refusal.text(), "cannot be changed atomically");
        // The reconciler of one site leaves the mounts of the other alone.
        ok(&sites.cli(site), "zones reconcile");
        write(&sites, 1 - site, "/team/f", "still mounted");
    }
    // The other site cannot end the confinement by leaving.
    ok(&sites.cli(1), "zones leave team");
    Polling::by_request().until("the group is dissolved", || {
        !zone_folder(&sites, 0).join("cluster").exists()
    });
    let owner = sites.node(0).cli_with(&key);
    let refusal = || owner.fails(["plugins", "enable", "/guard"]);
    assert_has(&refusal(), "nexus zones leave");
    ok(&sites.cli(0), "zones leave team");
    assert!(!refusal().contains("nexus zones leave"));
}

/// Two sites need each other, except for a read that may be stale. A witness replaces either one.
#[test]
fn two_sites_need_both_or_a_witness() {
    let mut sites = Sites::start(3);
    sites.create("team", "strong");
    sites.join("team", 1, &[]);
    write(&sites, 0, "/team/f", "one");
    let lost = leader(&sites, 0);
    assert_eq!(read(&sites, 1 - lost, "/team/f"), "one");
    sites.kill(lost);
    let alone = sites.node(1 - lost).http();
    let stale = |ms| {
        alone
            .request("GET", &file("/team/f"))
            .header("x-nexus-stale-ms", ms)
            .send()
    };
    assert_eq!(stale("60000").ok().text(), "one");
    assert_has(&alone.write("/team/f", "two").text(), "both are needed");
    assert_eq!(stale("1").status, 503);
    write(&sites, 1 - lost, "/own", "the root zone is unharmed");
    await_status(&sites, 1 - lost, "does not answer");

    sites.restart(lost);
    assert_eq!(read(&sites, lost, "/team/f"), "one");
    sites.join("team", 2, &["--witness"]);
    assert_has(
        &sites.cli(2).fails(["--zone", "team", "cat", "/f"]),
        "witness",
    );
    sites.kill(0);
    write(&sites, 1, "/team/f", "three");
    sites.restart(0);
    assert_eq!(read(&sites, 0, "/team/f"), "three");
    ok(&sites.cli(2), "zones leave team");
    write(&sites, 0, "/team/f", "four");
}

/// A site with a full disk or an old backup is reported, and the others go on.
#[test]
fn a_full_or_restored_site_harms_no_other() {
    let mut sites = Sites::start(3);
    sites.share("team", "strong");
    write(&sites, 2, "/team/f", "old");
    let backup = sites.home(2).folder().join("backup").display().to_string();
    sites.cli(2).ok(["backup", &backup]);
    sites.kill(2);
    // The first site has the longer log, so it is elected when only the third is there.
    write(&sites, 0, "/team/f", "newer");
    sites.kill(1);
    sites.restart_with(0, &[("NEXUS_DISK_RESERVE", "1000000GiB")]);
    sites.restart(2);
    await_status(&sites, 0, "nearly full");
    Polling::by_request().until("a site with space leads", || {
        sites.node(0).http().write("/team/f", "newest").status < 300
    });
    sites.restart(1);
    sites.restart(0);

    sites.kill(2);
    let home = sites.home(2);
    std::fs::remove_dir_all(home.data()).unwrap();
    run(Command::new(binary("nexus-node"))
        .env_clear()
        .env("HOME", home.folder())
        .arg("--data")
        .arg(home.data())
        .args(["restore", &backup]));
    sites.restart(2);
    await_status(&sites, 2, "restored from a backup");
    assert_eq!(
        sites.node(2).http().write("/team/f", "diverged").status,
        409
    );
    assert_eq!(read(&sites, 1, "/team/f"), "newest");
    ok(&sites.cli(1), "zones remove-site team c");
    ok(&sites.cli(2), "zones leave team --force");
    assert_eq!(read(&sites, 2, "/team/f"), "old");
    ok(&sites.cli(2), "zones unmount /team");
    ok(&sites.cli(2), "zones destroy team --confirm team");
    sites.join("team", 2, &[]);
    assert_eq!(read(&sites, 2, "/team/f"), "newest");
}

/// The survivor of a lost majority keeps every acknowledged write, even if its leaving is
/// interrupted, and can share the zone again.
#[test]
fn the_last_site_goes_on_alone() {
    let mut sites = Sites::start(3);
    sites.create("team", "strong");
    // A crash during an earlier attempt to share the zone has left a part of a log.
    sh(
        &zone_folder(&sites, 0),
        "mkdir cluster; echo torn > cluster/log.redb",
    );
    sites.join("team", 1, &[]);
    write(&sites, 1, "/team/f", "acknowledged");
    sites.kill(1);
    sites.kill(0);
    sh(&zone_folder(&sites, 0), "rm cluster/credentials");
    sites.restart(0);
    await_status(&sites, 0, "has begun to leave");
    ok(&sites.cli(0), "zones leave team --force");
    sites.join("team", 2, &[]);
    assert_eq!(read(&sites, 2, "/team/f"), "acknowledged");
}

#[test]
fn a_site_without_a_free_port_is_refused() {
    let mut sites = Sites::start(1);
    sites.create("team", "strong");
    sites.restart_with(0, &[("NEXUS_SITES_ADDRESS", "127.0.20.253:12200")]);
    let _taken = Vec::from_iter(
        (12200..12300).map(|port| TcpListener::bind(("127.0.20.253", port)).unwrap()),
    );
    assert_has(
        &sites.cli(0).fails(["zones", "share", "/team", "--replica"]),
        "100 ports",
    );
    write(&sites, 0, "/team/f", "the zone is still ordinary");
}

#[test]
fn the_replica_of_zone_format_13_is_kept() {
    // These stand in for the sample's other site, and close every connection.
    for address in ["127.0.20.250:12100", "127.0.0.1:18710"] {
        let listener = TcpListener::bind(address).unwrap();
        std::thread::spawn(move || listener.incoming().for_each(drop));
    }
    let home = crate::crash::sample("zone-format-13");
    let node = home.start_with(&[("NEXUS_SITES_ADDRESS", "127.0.20.251:12100")]);
    ok(&node.cli(), "zones leave team --force");
    assert_eq!(ok(&node.cli(), "cat /team/f.txt"), "shared");
}

/// One of the two sites is a follower, which forwards the requests to the leader.
#[test]
fn s3_works_with_a_key_of_the_zone_at_every_site() {
    let sites = Sites::start(2);
    let key = ok(&sites.cli(0), "zones create team --at /team");
    let cli = sites.node(0).cli_with(&key);
    ok(&cli, "mkdir /reports");
    let made: Value = serde_json::from_str(&ok(&cli, "s3 credentials --json")).unwrap();
    let user = ["access_key_id", "secret_access_key"].map(|it| made[it].as_str().unwrap());
    sites.join("team", 1, &[]);
    sites.settle("team");
    let s3 = |site: usize, options: &[&str]| {
        let polling = Polling::by_process();
        loop {
            let answer = run(Command::new("curl")
                .args(["-s", "--noproxy", "*", "-w", " %{http_code}"])
                .args(["--aws-sigv4", "aws:amz:us-east-1:s3", "-u", &user.join(":")])
                .args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"])
                .args(options)
                .arg(format!("{}/reports/f", sites.node(site).url())));
            if !answer.trim().ends_with("503") || !polling.pause() {
                return answer.trim().to_owned();
            }
        }
    };
    for (site, text) in [(0, "first"), (1, "second")] {
        let put = ["-X", "PUT", "-H", "content-type: text/plain", "-d", text];
        assert_eq!(s3(site, &put), "200");
        assert_eq!(s3(1 - site, &[]), format!("{text} 200"));
    }
}
