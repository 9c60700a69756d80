//! Tests a cluster member that is embedded in this program, so that the test controls its runtime.

use nexus_node::{Config, Node};
use nexus_tests::{Cluster, Polling};

/// A member wins an election and sends heartbeats even if no thread that serves requests is free.
#[test]
fn raft_does_not_wait_for_the_threads_that_serve_requests() {
    let mut cluster = Cluster::of(2);
    assert!(cluster.take(0).terminate().success());
    let data = cluster.home(0).data();
    let config = Config::with([
        ("data", data.to_str().unwrap()),
        ("listen", &*cluster.doors(0)),
        ("cluster.election_timeout", "1s"),
    ]);
    // This runtime's tasks run only during `block_on`.
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build().unwrap();
    let _node = runtime.block_on(Node::start(config.unwrap())).unwrap();

    let mut transfer = cluster.command(1, &["transfer", &cluster.address(0)]);
    Polling::by_process().until("the stalled member leads", || {
        transfer.output().unwrap().status.success() && cluster.leader(1) == 0
    });
    cluster.wait_until_up_to_date(0, 1);
}
