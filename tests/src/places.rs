//! Lets a test work below a mounted zone, on a cluster or on PostgreSQL without being changed.
//!
//! The test group `deployments` runs existing tests again with `NEXUS_TEST_PLACE` set, and the
//! harness then starts their nodes in that place. `xtask/src/deployments.rs` lists those tests.

use crate::cli::Cli;
use crate::node::{Home, Node};

/// Where a test is run again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// In a directory of another zone of the same node.
    LocalMount,
    /// In a directory of another zone of the same cluster, which another member usually leads.
    MemberMount,
    /// In a directory of another node.
    RemoteMount,
    /// Each node is the first of three members of a cluster.
    Cluster,
    /// The record store of each node is a PostgreSQL server with pgvector.
    Postgres,
}

impl Place {
    /// Returns the place of this test, or `None` in its ordinary run.
    #[must_use]
    pub fn current() -> Option<Self> {
        let name = std::env::var_os("NEXUS_TEST_PLACE")?;
        Some(match &*name.to_string_lossy() {
            "local-mount" => Self::LocalMount,
            "member-mount" => Self::MemberMount,
            "remote-mount" => Self::RemoteMount,
            "cluster" => Self::Cluster,
            "postgres" => Self::Postgres,
            other => panic!("NEXUS_TEST_PLACE names the unknown place `{other}`"),
        })
    }
}

/// Returns whether this test is to work below a zone mount.
#[must_use]
pub fn is_below_a_mount() -> bool {
    matches!(
        Place::current(),
        Some(Place::LocalMount | Place::MemberMount | Place::RemoteMount)
    )
}

/// A running node that owns its data folder.
pub struct OwnedNode {
    /// The node, which is dropped before its folder.
    pub node: Node<'static>,
    _home: Box<Home>,
}

impl OwnedNode {
    /// Starts a node in a new folder.
    #[track_caller]
    #[must_use]
    pub fn start() -> Self {
        let home = Box::new(Home::new());
        let node = home.start().into_static();
        Self { node, _home: home }
    }
}

/// A mounted empty directory of a new zone, which everybody may edit.
pub struct ZoneMount {
    /// The name of the mount point in the root.
    pub name: &'static str,
    /// The node that has the zone of a remote mount.
    _peer: Option<OwnedNode>,
}

impl ZoneMount {
    /// Creates the zone in the place of this test, and mounts it at the node of `admin`.
    #[track_caller]
    #[must_use]
    pub fn create(admin: &Cli) -> Self {
        let name = "mounted";
        let ok = |cli: &Cli, line: String| cli.ok(line.split(' ')).trim().to_owned();
        let peer = (Place::current() == Some(Place::RemoteMount)).then(OwnedNode::start);
        let owner = peer.as_ref().map(|peer| peer.node.cli());
        let owner = owner.as_ref().unwrap_or(admin);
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
        Self { name, _peer: peer }
    }
}
