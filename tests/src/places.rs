//! Runs existing tests again below a mounted zone, on clusters, or on PostgreSQL.
//!
//! [`Place::rerun`] starts the test program once more, with environment variables that make the
//! tests' helpers work inside a mount point instead of in a plain directory.

use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::cli::Cli;
use crate::node::{Home, Node};

/// Each of these variables holds the URL of a node and its admin key, separated by a space.
const NODE: &str = "NEXUS_TEST_NODE";
const PEER: &str = "NEXUS_TEST_PEER";
const IN_CLUSTERS: &str = "NEXUS_TEST_IN_CLUSTERS";
const ON_POSTGRES: &str = "NEXUS_TEST_ON_POSTGRES";

/// Where tests are run again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// In a directory of another zone of the same node.
    LocalMount,
    /// In a directory of another zone of the same cluster, which another member usually leads.
    MemberMount,
    /// In a directory of another node.
    RemoteMount,
}

impl Place {
    /// Runs the tests of this program that `arguments` select, in the syntax of `cargo test`.
    #[track_caller]
    pub fn rerun(self, arguments: &[&str]) {
        let (home, other) = (Home::new(), Home::new());
        let (node, peer) = (
            if self == Self::MemberMount {
                home.start_in_cluster(&[])
            } else {
                home.start()
            },
            (self == Self::RemoteMount).then(|| other.start()),
        );
        let describe = |node: &Node<'_>| format!("{} {}", node.url(), node.key());
        let peer = peer.iter().map(|peer| (PEER, describe(peer)));
        run_again(arguments, peer.chain([(NODE, describe(&node))]).collect());
    }
}

/// Runs tests of this program again. Each node that they start is then a member of a cluster.
#[track_caller]
pub fn rerun_in_clusters(arguments: &[&str]) {
    run_again(arguments, vec![(IN_CLUSTERS, "1".to_owned())]);
}

pub(crate) fn is_in_clusters() -> bool {
    variable(IN_CLUSTERS).is_some()
}

/// Runs tests of this program again. The record store of each [`Home`] is then a PostgreSQL server
/// with pgvector.
#[track_caller]
pub fn rerun_on_postgres(arguments: &[&str]) {
    run_again(arguments, vec![(ON_POSTGRES, "1".to_owned())]);
}

/// Returns whether [`rerun_on_postgres`] started this program.
#[must_use]
pub fn is_on_postgres() -> bool {
    variable(ON_POSTGRES).is_some()
}

#[track_caller]
fn run_again(arguments: &[&str], variables: Vec<(&str, String)>) {
    let mut tests = Command::new(std::env::current_exe().expect("the program has a path"));
    tests
        .args(arguments)
        .args(["--test-threads", "1"])
        .envs(variables);
    let output = tests.output().expect("the test program should start");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && !said.contains("ok. 0 passed"),
        "{said}"
    );
}

/// Returns the URL and admin key of the node that [`Place::rerun`] has started for this program.
#[must_use]
pub fn node_of_rerun() -> Option<(String, String)> {
    named_by(NODE)
}

#[expect(
    clippy::disallowed_methods,
    reason = "the variable is how a rerun is told where to work"
)]
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

fn named_by(name: &str) -> Option<(String, String)> {
    let value = variable(name)?;
    let (url, key) = value.split_once(' ')?;
    Some((url.to_owned(), key.to_owned()))
}

/// Mounts an empty directory of a new zone, which everybody may edit, in the place that tests are
/// run again in. Returns the name of the mount point in the root.
#[track_caller]
#[must_use]
pub fn mount_empty_directory(admin: &Cli) -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let name = format!("z{}", COUNT.fetch_add(1, Ordering::Relaxed));
    let ok = |cli: &Cli, line: String| cli.ok(line.split(' ')).trim().to_owned();
    let peer = named_by(PEER).map(|(url, key)| Cli::new(&url, &key));
    let owner = peer.as_ref().unwrap_or(admin);
    ok(owner, format!("zone create {name}"));
    ok(owner, format!("mkdir /zone:{name}/shared"));
    if peer.is_some() {
        let invitation = ok(
            owner,
            format!("zone share /zone:{name}/shared --role editor --everyone"),
        );
        ok(
            admin,
            format!("zone join {invitation} /{name} --peer {name}"),
        );
    } else {
        ok(admin, format!("zone mount {name}:/shared /{name}"));
        ok(admin, format!("share /{name} --with everyone --as editor"));
    }
    name
}
