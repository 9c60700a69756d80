//! Inviting sites to a zone, and taking them out again.

use nexus_tests::{Cluster, Home, Sites};

use super::replicas::{await_status, patiently, read, write};
use crate::sharing::{key, ok, refused};

/// An invitation allows a replica only if it says so, and only once.
#[test]
fn invitations_are_checked() {
    let sites = Sites::start(2);
    let (a, b) = (sites.cli(0), sites.cli(1));
    let join = |invitation: &str| format!("zones join {invitation} /team --replica");
    sites.create("team", "eventual");
    write(&sites, 0, "/team/part/f", "x");
    refused(&a, "zones share /team/part/f --replica", "not a directory");
    refused(&a, "zones share / --replica", "root zone");
    refused(
        &b,
        &join(&ok(&a, "zones share /team")),
        "does not allow a replica",
    );

    let withdrawn = sites.invite("team", 0);
    let status = sites.status("team", 0);
    ok(
        &a,
        &format!(
            "zones remove-site team {}",
            status["invitations"][0].as_str().unwrap()
        ),
    );
    refused(&b, &join(&withdrawn), "withdrawn");

    let invitation = ok(&a, "zones share /zone:team --replica");
    refused(
        &b,
        &format!("zones join {invitation} /team --peer a"),
        "--replica",
    );
    refused(
        &b,
        &format!("zones join {invitation} --replica --witness"),
        "needs no witness",
    );
    refused(
        &b,
        &format!("{} --known-as a", join(&invitation)),
        "already has a site",
    );
    ok(&b, &join(&invitation));
    refused(&b, &join(&invitation), "already has a zone");
    write(&sites, 1, "/team/last", "sent before leaving");
    ok(&b, "zones unmount /team");
    refused(&b, "zones destroy team --confirm team", "other sites");
    ok(&b, "zones leave team");
    assert_eq!(read(&sites, 0, "/team/last"), "sent before leaving");
    ok(&b, "zones destroy team --confirm team");
    refused(&b, &join(&invitation), "already used");
}

/// A removed site is refused by all the others, is told so, and keeps its copy.
#[test]
fn a_removed_site_exchanges_nothing_more() {
    let sites = Sites::start(3);
    sites.share("team", "eventual");
    write(&sites, 0, "/team/before", "x");
    sites.settle("team");
    sites.cut(2);
    refused(&sites.cli(1), "zones remove-site team b", "zones leave");
    ok(&sites.cli(1), "zones remove-site team c");
    write(&sites, 2, "/team/from-c", "x");
    write(&sites, 0, "/team/after", "x");
    assert!(ok(&sites.cli(0), "zones wait /team").contains("2 of 2"));
    sites.heal(2);
    await_status(&sites, 2, "to keep the copy as an independent zone");
    refused(&sites.cli(2), "write /team/late x", "was removed");
    ok(&sites.cli(2), "zones leave team");
    assert_eq!(ok(&sites.cli(2), "ls /team"), "before\nfrom-c");
    assert_eq!(ok(&sites.cli(1), "ls /team"), "after\nbefore");
    refused(
        &sites.cli(2),
        "zones share /team --replica --known-as d",
        "another name",
    );
}

/// Users who have the same name at two sites do not get each other's roles, in any mode.
#[test]
fn roles_stay_with_the_users_of_their_site() {
    let sites = Sites::start(2);
    sites.share("team", "eventual");
    refused(
        &sites.cli(1),
        "share /team --with @site.a/ann --as denied",
        "@root/NAME",
    );
    let anns = [0, 1].map(|site| {
        sites
            .node(site)
            .http()
            .with_key(&key(sites.node(site), "ann"))
    });
    for site in 0..2 {
        write(&sites, site, &format!("/team/{site}/f"), "x");
        ok(
            &sites.cli(site),
            &format!("share /team/{site} --with user:ann"),
        );
    }
    for (at, mode) in [(0, "eventual"), (1, "strong")] {
        ok(&sites.cli(at), &format!("zones consistency team {mode}"));
        sites.settle("team");
        for (site, ann) in anns.iter().enumerate() {
            assert_eq!(
                patiently(|| ann.read(&format!("/team/{site}/f"))).status,
                200,
                "{mode} {site}"
            );
            assert_eq!(
                patiently(|| ann.read(&format!("/team/{}/f", 1 - site))).status,
                404,
                "{mode} {site}"
            );
        }
    }
}

/// An eventual zone can have a cluster as a site, and sites that accept no connections.
#[test]
fn a_laptop_and_a_cluster_need_no_address() {
    let (sites, home, cluster) = (Sites::start(1), Home::new(), Cluster::of(2));
    let laptop = home.start();
    let all = [sites.cli(0), laptop.cli(), cluster.cli_at_any()];
    sites.create("team", "eventual");
    for cli in &all[1..] {
        ok(
            cli,
            &format!("zones join {} /team --replica", sites.invite("team", 0)),
        );
    }
    let leader = cluster.leader(0);
    cluster.move_zone("team", &[1 - leader, leader]);
    for (number, cli) in all.iter().enumerate() {
        ok(cli, &format!("write /team/{number} x"));
        assert!(ok(cli, "zones wait /team --timeout 60s").contains("3 of 3"));
    }
    all.iter()
        .for_each(|cli| assert_eq!(ok(cli, "ls /team"), "0\n1\n2"));
    refused(&all[0], "zones consistency team strong", "cannot vote");
    refused(
        &all[1],
        "zones share /team --replica",
        "without a public URL",
    );
}
