//! Tests sharing between clusters: invitations, revocation, and a peer that is down or has moved.

use nexus_tests::{Home, Polling, WAIT_MAX};
use serde_json::json;

use super::{lines, share_and_join};
use crate::sharing::{key, ok, refused};

#[test]
fn an_invitation_over_tls_opens_one_directory_until_it_is_ended() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (
        home.start(),
        other.start_with(&[("NEXUS_TLS_SELF_MADE", "true")]),
    );
    let (alice, bob) = (node.cli(), peer.cli());
    ok(&bob, "write -p /team/specs/api v1");
    ok(&bob, "write -p /team/plans/q1 grow");
    let invitation = ok(&bob, "zone share /team/specs --peer alice");
    ok(
        &alice,
        &format!("zone join {invitation} /partners/specs --peer bob"),
    );
    assert_eq!(ok(&alice, "cat /partners/specs/api"), "v1");
    alice.fails(["write", "/partners/specs/api", "v2"]);
    let ann = node.cli_with(&key(&node, "ann"));
    ann.fails(["cat", "/partners/specs/api"]);
    ok(
        &bob,
        "share /team/specs --with user:@peer.alice/ann --as editor",
    );
    ok(&ann, "write /partners/specs/api v2");
    assert!(ok(&bob, "log /team/specs/api").contains("user:@peer.alice/ann"));

    refused(
        &alice,
        "mount /partners/plans bob:/team/plans",
        "has not offered",
    );
    ok(&bob, "zone share /team/plans --peer alice");
    assert!(ok(&alice, "zone peers").contains("offers /team/plans"));
    ok(&alice, "mount /partners/plans bob:/team/plans");
    assert_eq!(lines(&bob, "zone shares").len(), 2);

    ok(&bob, "zone unshare /team/specs");
    ann.fails(["cat", "/partners/specs/api"]);
    alice.fails(["cat", "/partners/specs/api"]);
    assert_eq!(ok(&alice, "cat /partners/plans/q1"), "grow");
    ok(&alice, "zone unmount /partners/plans");
    assert_eq!(ok(&bob, "zone shares"), "");
    ok(&alice, "zone unmount /partners/specs");
    ok(&alice, "zone forget bob");
    assert_eq!(ok(&alice, "zone peers"), "");
}

/// A peer who pasted a command with this node's URL would send their key here.
#[test]
fn a_command_for_the_peer_does_not_name_this_node() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    share_and_join(&peer.cli(), "/specs", &node.cli(), "/partner");
    ok(&node.cli(), "zones create eng --at /eng");
    ok(&node.cli(), "zones consistency eng eventual");
    ok(&node.cli(), "mkdir /plans");
    for (line, advised) in [
        ("zones share /plans --peer acme", "join INVITATION"),
        ("zones share /plans --peer acme", "mount NAME:/plans"),
        ("zones share /eng --replica", "join INVITATION"),
        ("zones mount bob:/plans /theirs", "share PATH --peer"),
        ("zones join bob:/plans /theirs --replica", "share PATH"),
    ] {
        let words = ["--url", node.url()].into_iter().chain(line.split(' '));
        let said = String::from_utf8(node.cli().run(words).stderr).expect("it is text");
        assert!(said.contains(&format!("nexus zones {advised}")), "{said}");
    }
}

#[test]
fn a_share_outlasts_the_renewal_of_a_certificate() {
    let (home, other) = (Home::new(), Home::new());
    let file = |name: &str| other.folder().join(name).display().to_string();
    crate::tls::issue(other.folder(), "127.0.0.1");
    let peer = other.start_with(&[
        ("NEXUS_TLS_CERTIFICATE", &file("node.pem")),
        ("NEXUS_TLS_KEY", &file("node.key")),
    ]);
    // The pin is enough for a node that does not know the authority.
    let node = home.start();
    share_and_join(&peer.cli(), "/specs", &node.cli(), "/partner");
    ok(&node.cli(), "write /partner/api v1");
    node.stop();

    crate::tls::issue(other.folder(), "127.0.0.1");
    let renewed = |said: &[String]| said.concat().find("serving a new TLS certificate");
    peer.process()
        .wait_for_log("the renewal", WAIT_MAX, renewed);
    let node = home.start();
    let said = node.cli().fails(["cat", "/partner/api"]);
    assert!(said.contains("tls.replaced"), "{said}");
    let pair = said
        .split_whitespace()
        .find(|it| it.contains("=sha256:") && it.starts_with("sha256:"));
    node.stop();

    let authority = file("authority.pem");
    for setting in [
        ("SSL_CERT_FILE", authority.as_str()),
        ("NEXUS_TLS_REPLACED", pair.unwrap()),
    ] {
        let node = home.start_with(&[setting]);
        assert_eq!(ok(&node.cli(), "cat /partner/api"), "v1");
        node.stop();
    }
}

#[test]
fn a_bad_invitation_is_refused_and_leaves_nothing() {
    let homes = [Home::new(), Home::new(), Home::new()];
    let [node, third] = [&homes[0], &homes[1]].map(Home::start);
    let peer = homes[2].start_with(&[("NEXUS_TLS_SELF_MADE", "true")]);
    let (alice, carol, bob) = (node.cli(), third.cli(), peer.cli());
    ok(&bob, "mkdir /a /b /c /d");
    let expiring = ok(&bob, "zone share /c --expires 1s");
    let used = ok(&bob, "zone share /a --peer alice");
    ok(&alice, &format!("zone join {used} /a --peer bob"));
    refused(
        &alice,
        &format!("zone join {used} /again --peer bob"),
        "already used",
    );
    let for_alice = ok(&bob, "zone share /b --peer alice");
    let pinned = format!("zone share /d --public-fingerprint {}", "0".repeat(64));
    let other_certificate = ok(&bob, &pinned);
    let now = || peer.cli().ok(["--json", "zone", "shares"]);
    Polling::by_process().until("the invitation has expired", || {
        ok(&bob, "zone check");
        !now().contains("\"/c\"")
    });
    for (invitation, reason) in [
        (&*used, "already used"),
        (&for_alice, "for another cluster"),
        (&expiring, "expired"),
        (&other_certificate, "certificate"),
        (&used[..used.len() - 9], "incomplete"),
        ("hello", "not an invitation"),
    ] {
        refused(
            &carol,
            &format!("zone join {invitation} /p/x --peer bob"),
            reason,
        );
        for line in ["ls /", "zone mounts", "zone peers"] {
            assert_eq!(ok(&carol, line), "", "{reason}: {line}");
        }
    }
    refused(
        &alice,
        &format!("zone join {for_alice} /a --peer bob"),
        "exists",
    );
    ok(&alice, &format!("zone join {for_alice} /b --peer bob"));
}

#[test]
fn a_peer_that_is_down_is_named_and_the_rest_still_answers() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let cli = node.cli();
    share_and_join(&peer.cli(), "/specs", &cli, "/partner");
    ok(&cli, "write /partner/a needle");
    ok(&cli, "write /z needle");
    peer.kill();

    assert_eq!(lines(&cli, "ls /"), ["partner/", "z"]);
    refused(&cli, "cat /partner/a", "does not answer");
    for line in ["grep -l needle /", "glob **", "ls -R /"] {
        let output = cli.run(line.split(' '));
        assert!(!output.status.success(), "{line}");
        assert!(
            String::from_utf8_lossy(&output.stdout).contains('z'),
            "{line}"
        );
        assert!(
            String::from_utf8_lossy(&output.stderr).contains("/partner"),
            "{line}"
        );
    }
    let listed = node.http().rpc("list", &json!({"path": "/", "limit": 100}));
    assert_eq!(listed["result"]["unreachable"], json!(["/partner"]));
    let query = json!({"query": "needle", "wait_ms": 30_000});
    let found = node.http().post("/api/v2/search", &query).ok().text();
    assert!(
        found.contains("/z") && found.contains("/partner"),
        "{found}"
    );
    assert!(ok(&cli, "zone mounts").contains("does not answer"));
    ok(&cli, "zone unmount /partner");
    assert_eq!(ok(&cli, "ls /"), "z");
}

#[test]
fn a_zone_that_has_moved_says_where_it_went() {
    let homes = [Home::new(), Home::new(), Home::new()];
    let [node, old, new] = homes.each_ref().map(Home::start);
    let team = old.cli_with(&ok(&old.cli(), "zone create team"));
    share_and_join(&team, "/specs", &node.cli(), "/partner");
    let archive = homes[0].folder().join("team.nxz");
    ok(
        &team,
        &format!("zone export {} --secrets", archive.display()),
    );
    ok(
        &new.cli(),
        &format!("zone restore team --from {}", archive.display()),
    );
    ok(&new.cli(), "write /zone:team/specs/f moved");
    ok(&team, &format!("zone moved {}", new.url()));

    assert_eq!(ok(&node.cli(), "cat /partner/f"), "moved");
    old.kill();
    ok(&node.cli(), "write /partner/g x");
    assert!(ok(&node.cli(), "zone peers").contains(new.url()));
    new.kill();
    crate::doctor::wait_for_risk(&node.cli(), "sites", "does not answer");
}

#[test]
fn the_secret_of_a_peer_is_encrypted_once_the_node_has_a_master_key() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    ok(&peer.cli(), "write -p /specs/api v1");
    share_and_join(&peer.cli(), "/specs", &node.cli(), "/specs");
    assert!(node.stop().success());
    let master = "07".repeat(32);
    let node = home.start_with(&[("NEXUS_MASTER_KEY", "env:M"), ("M", &master)]);
    assert_eq!(ok(&node.cli(), "cat /specs/api"), "v1");
    assert!(node.stop().success());
    refused(&home.start().cli(), "ls /specs", "lacks the master key");
}
