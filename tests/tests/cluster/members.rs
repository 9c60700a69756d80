//! Tests for cluster membership: invitations, joining, removing members, and recovering from the
//! loss of the quorum.

use nexus_tests::{Cluster, Home, Process, WAIT_MAX, run};

use super::{read, write};

#[track_caller]
pub(super) fn refused(cluster: &Cluster, node: usize, arguments: &[&str], words: &str) {
    let said = Process::start(&mut cluster.command(node, arguments)).wait_for_last_words(WAIT_MAX);
    assert!(said.contains(words), "{said}");
}

#[test]
fn an_invitation_lets_one_new_node_in() {
    let mut cluster = Cluster::of(1);
    let invite = |cluster: &Cluster, valid| {
        run(&mut cluster.command(0, &["invite", "--valid", valid]))
            .trim()
            .to_owned()
    };
    let (brief, token) = (invite(&cluster, "1s"), invite(&cluster, "5m"));
    let made = std::time::Instant::now();
    let [new, other] = [(); 2].map(|()| cluster.add(Home::new()));
    let join = |node, address: &str, token: &str, words| {
        refused(
            &cluster,
            node,
            &["join", "--address", address, token],
            words,
        );
    };
    let address = cluster.address(new);

    // Corrupt the authentication code, which is at the end of the token.
    let (start, end) = token.split_at(token.len() - 8);
    let forged = format!(
        "{start}{}{}",
        if end.starts_with('A') { 'B' } else { 'A' },
        &end[1..]
    );
    join(new, &address, &forged, "not issued by this cluster");
    join(new, &address, start, "invalid or incomplete");
    join(new, "127.0.0.1:2026", &token, "is used for clients");
    join(new, "0.0.0.0:1", &token, "HOST:PORT");
    join(new, "127.0.0.300:1", &token, "HOST:PORT");
    join(0, &address, &token, "already belongs to a cluster member");
    while made.elapsed().as_secs() < 1 {
        assert_eq!(cluster.leader(0), 0);
    }
    join(new, &address, &brief, "expired");

    run(&mut cluster.command(new, &["join", "--address", &address, &token]));
    join(other, &cluster.address(other), &token, "already been used");
    join(
        other,
        &address,
        &invite(&cluster, "5m"),
        "another member already has this address",
    );
    assert_eq!(
        run(&mut cluster.command(0, &["status"]))
            .matches(":12027")
            .count(),
        2
    );
    assert!(
        cluster
            .process(0)
            .log()
            .contains("refused a node's request to join")
    );

    // One that never starts takes nobody's quorum.
    write(&cluster, 0, "/a", b"a");
    let used = Home::new();
    drop(used.start());
    let used = cluster.add(used);
    refused(
        &cluster,
        used,
        &["join", "--address", &cluster.address(used), &token],
        "which joining would replace",
    );
}

#[test]
fn a_node_of_another_cluster_is_not_heard() {
    let (mut ours, theirs) = (Cluster::of(1), Cluster::of(1));
    let credentials = |cluster: &Cluster| cluster.home(0).data().join("cluster/credentials");
    // Theirs, with our id and address, which come first.
    let mut bytes = std::fs::read(credentials(&theirs)).unwrap();
    let own = std::fs::read(credentials(&ours)).unwrap();
    let end_of = |bytes: &[u8]| 11 + usize::from(bytes[10]);
    bytes.splice(..end_of(&bytes), own[..end_of(&own)].iter().copied());
    let stranger = ours.add(Home::new());
    std::fs::create_dir_all(ours.home(stranger).data().join("cluster")).unwrap();
    std::fs::write(
        ours.home(stranger).data().join("cluster/credentials"),
        bytes,
    )
    .unwrap();
    refused(&ours, stranger, &["status"], "certificate");
}

#[test]
fn no_removal_takes_the_quorum_and_a_lost_one_is_recovered_from() {
    let mut cluster = Cluster::of(3);
    write(&cluster, 0, "/a", b"kept");
    cluster.wait_until_up_to_date(0, 0);
    cluster.take(2).kill();
    cluster.wait_for_status(0, "does not answer");
    refused(
        &cluster,
        0,
        &["remove", &cluster.address(1)],
        "too few reachable voters",
    );
    refused(&cluster, 0, &["remove", "nobody"], "no member has this id");

    cluster.take(1).kill();
    cluster.wait_for_status(0, "no leader");
    assert_eq!(
        run(&mut cluster.command(0, &["status"]))
            .matches("does not answer")
            .count(),
        2
    );
    assert!(
        cluster
            .cli(0)
            .fails(["cat", "/a"])
            .contains("cannot reach a leader")
    );
    refused(&cluster, 0, &["recover"], "in use by another node");
    cluster.take(0).kill();
    let plan = run(&mut cluster.command(0, &["recover"]));
    assert!(
        plan.contains(&cluster.address(2)) && plan.contains("nothing was changed"),
        "{plan}"
    );
    run(&mut cluster.command(0, &["recover", "--apply"]));
    cluster.start(0);
    assert_eq!(read(&cluster, 0, "/a"), b"kept");
    assert!(cluster.http(0).revision() > 1_000_000_000);

    cluster.start(1);
    let said = cluster.take(1).wait_for_last_words(WAIT_MAX);
    assert!(said.contains("was removed from its cluster"), "{said}");
}

#[test]
fn a_data_folder_of_format_2_is_served_and_changed_by_nothing_else() {
    let (home, sample) = (
        Home::new(),
        concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/samples/data-folder-format-2.tar.gz"
        ),
    );
    nexus_tests::sh(
        home.folder(),
        &format!("tar -xzf '{sample}' --no-same-owner"),
    );
    home.knows_admin_key(
        "sk-ab5ea912d409-27e00d56d7f43a06013e313b14573291726a9fcea7bcf229b1024bc675bf1d40",
    );
    let mut offline = std::process::Command::new(nexus_tests::binary("nexus-node"));
    let said = Process::start(
        offline
            .env_clear()
            .arg("admin-key")
            .arg("--data")
            .arg(home.data()),
    )
    .wait_for_last_words(WAIT_MAX);
    assert!(said.contains("belongs to a cluster member"), "{said}");
    let node = home.start();
    assert_eq!(node.cli().ok(["cat", "/small.txt"]), "small");
    let has_own_key = || !node.cli().ok(["cluster", "status"]).contains("old key");
    nexus_tests::Polling::by_process().until("the member has a key", has_own_key);
    assert_eq!(node.cli().ok(["cat", "/blob.txt"]), "blob\n".repeat(4000));
    assert_eq!(
        node.cli().ok(["cat", "/zone:team/small.txt"]),
        "of the team"
    );
}

#[test]
fn a_node_that_has_to_be_a_member_does_not_start_empty() {
    let home = Home::new();
    let node = home.launch(&[("NEXUS_CLUSTER_REQUIRED", "true")]);
    assert!(node.wait_for_last_words(WAIT_MAX).contains("cluster join"));
    assert!(!home.data().exists());
}
