//! Tests of async zones whose Raft group spans sites.

use nexus_tests::{Polling, Sites};

use super::replicas::{await_metric, await_status, leader, read, write};

#[test]
fn the_other_sites_report_what_an_async_leader_lost() {
    let mut sites = Sites::start(3);
    sites.share("team", "async");
    let polling = Polling::by_process();
    // On a busy machine, the leader may step down before it gets the write.
    let (old, other, revision) = loop {
        write(&sites, 1, "/team/file", "kept");
        sites.settle("team");
        let old = leader(&sites, 0);
        let others = [1, 2].map(|step| (old + step) % 3);
        others.iter().for_each(|site| sites.kill(*site));
        let revision =
            sites.node(old).http().write("/team/file", "lost").json()["revision"].as_u64();
        if revision.is_some() {
            sites.kill(old);
        }
        others.iter().for_each(|site| sites.restart(*site));
        if let Some(revision) = revision {
            break (old, others[0], revision);
        }
        assert!(polling.pause(), "no leader acknowledges a write alone");
    };
    assert_eq!(read(&sites, other, "/team/file"), "kept");
    await_status(&sites, other, "only the former leader knows");
    let refusal = sites
        .cli(other)
        .fails("zones wait /team --level quorum".split(' '));
    assert!(
        refusal.contains(&format!("first_lost: {revision}")),
        "{refusal}"
    );
    sites.restart(old);
    for site in 0..3 {
        let status = await_status(&sites, site, &format!(r#""last":{revision}"#));
        assert!(
            status
                .to_string()
                .contains(&format!(r#""first":{revision}"#)),
            "{status}"
        );
        assert_eq!(status["mode"], "async");
        assert_eq!(read(&sites, site, "/team/file"), "kept");
    }
    assert_eq!(
        await_metric(&sites, 3, "nexus_replication_lost_revisions") as u64,
        1
    );
}
