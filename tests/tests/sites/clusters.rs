//! Tests of a Raft cluster as one site of a strong zone.

use std::thread;

use nexus_tests::http::file;
use nexus_tests::{Cluster, Polling, Process, Sites};

use super::replicas::{assert_has, ok, patiently, read, write};

/// Waits until the cluster stores the zone on this many members, and returns the one that serves it.
#[track_caller]
pub(super) fn placed_on(cluster: &Cluster, asked: usize, count: usize) -> usize {
    let all = cluster.wait_for_placement(asked, |it| {
        it["zones"][0]["replicas"].as_array().map(Vec::len) == Some(count)
    });
    let mut nodes = all["nodes"].as_array().into_iter().flatten();
    let node = nodes
        .find(|it| it["id"] == all["zones"][0]["leader"])
        .expect("the leader is a member");
    (0..3)
        .find(|it| node["address"] == cluster.address(*it))
        .expect("the member is known")
}

#[track_caller]
pub(super) fn read_at(cluster: &Cluster, member: usize, path: &str) -> String {
    patiently(|| cluster.http(member).read(path)).ok().text()
}

/// Checks that each of these members and the first single node see each other's writes at once.
#[track_caller]
pub(super) fn exchange(cluster: &Cluster, members: &[usize], sites: &Sites, round: &str) {
    for &member in members {
        let (text, http) = (format!("{round} {member}"), cluster.http(member));
        write(sites, 0, "/team/in", &text);
        assert_eq!(read_at(cluster, member, "/team/in"), text);
        assert_eq!(
            patiently(|| http.get("/zone:team/api/v2/files/in"))
                .ok()
                .text(),
            text
        );
        patiently(|| http.write("/team/out", text.as_str())).ok();
        assert_eq!(read(sites, 0, "/team/out"), text);
    }
}

fn assert_cannot_move(cluster: &Cluster, to: usize) {
    let request = serde_json::json!({"name": "team", "to": [cluster.address(to)]});
    assert_has(
        &patiently(|| cluster.http(2).post("/api/v2/cluster/move", &request)).text(),
        "replicas at other sites",
    );
}

fn lead_root_at(cluster: &Cluster, member: usize) {
    let mut transfer = cluster.command(member, &["transfer", &cluster.address(member)]);
    Polling::by_process().until("the transfer", || {
        transfer.output().is_ok_and(|it| it.status.success())
    });
}

/// No write is lost while the zone passes to its holder, changes its mode, or returns to the cluster.
#[test]
fn a_cluster_shares_a_zone_and_takes_it_back() {
    let (mut cluster, sites) = (Cluster::site_of(3), Sites::start(1));
    let cli = cluster.cli_at_any();
    ok(&cli, "zones create team --at /team");
    ok(&cli, "write /team/old first");
    ok(&cli, "write /team/old second");
    let history = ok(&cli, "--zone team versions /old --json");
    let key = ok(&cli, "--zone team keys create bob --rights read-write");
    let share = format!(
        "zones share /team --replica --public-url http://{}",
        cluster.doors(2)
    );
    let join = format!("zones join {} /team --replica", ok(&cli, &share));
    cluster.move_zone("team", &[1]);
    let mut written = Vec::new();
    let mut write_during = |cluster: &Cluster, cli: nexus_tests::Cli, line: String| {
        let (command, bob) = (
            thread::spawn(move || ok(&cli, &line)),
            cluster.http(2).with_key(&key),
        );
        Polling::by_request().until("the command has ended", || {
            let path = format!("/{}", written.len());
            patiently(|| bob.write(&path, "kept")).ok();
            written.push(path);
            command.is_finished()
        });
        command.join().expect("the command should succeed");
    };
    write_during(&cluster, sites.cli(0), join);
    let copied = ok(&sites.cli(0), "--zone team versions /old --json");
    assert_eq!(copied, history);
    let holder = placed_on(&cluster, 2, 1);
    let other = usize::from(holder == 0);
    exchange(&cluster, &[0, 1, 2], &sites, "shared");
    assert_cannot_move(&cluster, other);

    lead_root_at(&cluster, other);
    exchange(&cluster, &[0, 1, 2], &sites, "transferred");
    cluster.take(other).kill();
    exchange(&cluster, &[holder, 3 - holder - other], &sites, "elected");
    cluster.start(other);
    cluster.take(holder).kill();
    cluster.start(holder);
    exchange(&cluster, &[0, 1, 2], &sites, "restarted");
    assert_eq!(placed_on(&cluster, 2, 1), holder);

    lead_root_at(&cluster, other);
    for (at, mode) in [(cluster.cli(other), "eventual"), (sites.cli(0), "strong")] {
        write_during(&cluster, at, format!("zones consistency team {mode}"));
    }
    exchange(&cluster, &[0, 1, 2], &sites, "changed");
    let holder = placed_on(&cluster, 2, 1);
    let other = usize::from(holder == 0);
    lead_root_at(&cluster, other);
    write_during(&cluster, cluster.cli(other), "zones leave team".into());
    placed_on(&cluster, other, 3);
    cluster.take(holder).kill();
    for path in written {
        assert_eq!(read_at(&cluster, other, &format!("/team{path}")), "kept");
    }
    patiently(|| cluster.http(other).write("/team/old", "third")).ok();
    assert_eq!(read(&sites, 0, "/team/old"), "second");
    assert_has(&ok(&cli, "--zone team verify"), "all is well");
    ok(&cli, "--zone team hooks list");
}

/// The users of a cluster keep their site's name through any member, and a lost holder is replaced.
#[test]
fn a_cluster_joins_and_outlasts_its_holder() {
    let (mut cluster, mut sites) = (Cluster::site_of(3), Sites::start(2));
    sites.share("team", "strong");
    let (invitation, url) = (sites.invite("team", 0), cluster.doors(2));
    let join =
        format!("zones join {invitation} /team --replica --known-as big --public-url http://{url}");
    ok(&cluster.cli(2), &join);
    let holder = placed_on(&cluster, 2, 1);
    let other = usize::from(holder == 0);
    let cli = cluster.cli(other);
    let ann = cluster
        .http(other)
        .with_key(&ok(&cli, "keys create ann --rights read-write"));
    assert_eq!(patiently(|| ann.write("/team/f", "x")).status, 403);
    ok(&cli, "share /team --with ann --as editor");
    let put = || {
        ann.request("PUT", &file("/team/f"))
            .header("idempotency-key", "k")
            .body("x")
            .send()
    };
    let revision = patiently(put).ok().json()["revision"].clone();

    lead_root_at(&cluster, other);
    exchange(&cluster, &[0, 1, 2], &sites, "transferred");
    assert_eq!(patiently(put).ok().json()["revision"], revision);
    patiently(|| ann.write("/team/g", "x")).ok();
    assert_has(
        &ok(&sites.cli(0), "versions /team/g --json"),
        "user:@site.big/ann",
    );
    ok(&cli, "zones mount team /again");
    assert_eq!(read_at(&cluster, other, "/again/g"), "x");
    ok(&cli, "zones unmount /again");
    assert_has(&ok(&cli, "zones status team"), "leader");
    assert_has(
        &cli.fails("--zone team zones list".split(' ')),
        "replicas at other sites",
    );

    cluster.take(holder).kill();
    write(&sites, 0, "/team/f", "without the cluster");
    assert_eq!(cluster.http(other).read("/team/f").status, 503);
    let status = patiently(|| cluster.http(other).get("/api/v2/sites?zone=team"));
    assert_has(&status.text(), "nexus cluster remove");
    let _removing =
        Process::start(&mut cluster.command(other, &["remove", &cluster.address(holder)]));
    assert_eq!(read_at(&cluster, other, "/team/f"), "without the cluster");
    assert_ne!(placed_on(&cluster, other, 1), holder);
    // The write needs the new holder's vote.
    sites.kill(1);
    patiently(|| ann.write("/team/g", "y")).ok();
    assert_eq!(read(&sites, 0, "/team/g"), "y");
}

/// The member that leads the zone refuses writes, although only the root zone's leader hears of the removal.
#[test]
fn a_removed_cluster_refuses_writes_until_it_leaves() {
    let (cluster, sites) = (Cluster::site_of(3), Sites::start(1));
    sites.create("team", "eventual");
    let (cli, invitation) = (cluster.cli_at_any(), sites.invite("team", 0));
    ok(
        &cli,
        &format!("zones join {invitation} /team --replica --known-as big"),
    );
    cluster.move_zone("team", &[(cluster.leader(0) + 1) % 3]);
    let put = |member| patiently(|| cluster.http(member).write("/team/f", "x"));
    put(0).ok();
    ok(&sites.cli(0), "zones remove-site team big");
    Polling::by_process().until("writes are refused", || put(0).status == 409);
    for member in 0..3 {
        assert_has(&put(member).text(), "this site was removed");
        assert_eq!(read_at(&cluster, member, "/team/f"), "x");
    }
    ok(&cli, "zones leave team");
    for member in 0..3 {
        put(member).ok();
    }
}
