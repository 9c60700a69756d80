//! Tests that each member's key can be revoked and rotated.

use nexus_tests::{Cluster, Home, WAIT_MAX, run};

use super::members::refused;
use super::{read, write};

/// Returns a folder with the credentials of `node`, but with the id and address of `target`. Commands
/// in it connect to the target.
fn stolen(cluster: &mut Cluster, node: usize, target: usize) -> usize {
    let path = |cluster: &Cluster, node| cluster.home(node).data().join("cluster/credentials");
    let [mut bytes, theirs] = [node, target].map(|it| std::fs::read(path(cluster, it)).unwrap());
    let end_of_address = |bytes: &[u8]| 11 + usize::from(bytes[10]);
    // The target's key is added as a second one, so that the thief trusts the target.
    bytes.extend(&theirs[end_of_address(&theirs)..]);
    bytes.splice(
        ..end_of_address(&bytes),
        theirs[..end_of_address(&theirs)].iter().copied(),
    );
    let thief = cluster.add(Home::new());
    std::fs::create_dir_all(path(cluster, thief).parent().unwrap()).unwrap();
    std::fs::write(path(cluster, thief), bytes).unwrap();
    thief
}

#[track_caller]
fn cannot_join(cluster: &mut Cluster, token: &str, words: &str) {
    let new = cluster.add(Home::new());
    refused(
        cluster,
        new,
        &["join", "--address", &cluster.address(new), token],
        words,
    );
}

#[test]
fn the_folder_and_the_invitations_of_a_removed_member_give_no_access() {
    let mut cluster = Cluster::of(2);
    let (thief, token) = (
        stolen(&mut cluster, 1, 0),
        run(&mut cluster.command(1, &["invite"])),
    );
    run(&mut cluster.command(thief, &["status"]));

    run(&mut cluster.command(1, &["remove", &cluster.address(1)]));
    let said = cluster.take(1).wait_for_last_words(WAIT_MAX);
    assert!(said.contains("was removed from its cluster"), "{said}");
    refused(&cluster, thief, &["status"], "belongs to no known member");
    cannot_join(&mut cluster, &token, "its issuer has been removed");
}

#[test]
fn a_rotation_ends_the_old_keys_and_needs_every_member() {
    let mut cluster = Cluster::of(3);
    let copy = stolen(&mut cluster, 1, 1);
    cluster.cli(2).ok(["cluster", "rotate"]);
    let thief = stolen(&mut cluster, copy, 0);
    refused(&cluster, thief, &["status"], "belongs to no known member");

    cluster.take(1).kill();
    write(&cluster, 2, "/a", b"a");
    cluster.wait_for_status(0, "does not answer");
    refused(&cluster, 0, &["rotate"], "needs every member");
    cluster.start(1);
    assert_eq!(read(&cluster, 1, "/a"), b"a");
}

#[test]
fn a_member_forms_a_quorum_with_one_that_joined_while_it_was_away() {
    let mut cluster = Cluster::of(3);
    cluster.take(2).kill();
    let new = cluster.join(0);
    run(&mut cluster.command(1, &["remove", &cluster.address(0)]));
    write(&cluster, new, "/a", b"a");
    for node in [0, 1] {
        cluster.take(node).kill();
    }
    cluster.start(2);
    assert_eq!(read(&cluster, 2, "/a"), b"a");
}
