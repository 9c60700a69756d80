//! The `nexus cluster` commands for nodes that share a database.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_api::{ClusterInfo, ClusterMember, ask};
use nexus_app::member::MemberZones;
use nexus_app::{ClusterAdmin, ClusterChange};
use nexus_driver_sql::DatabaseMember;
use nexus_kernel::{Error, Result};
use nexus_placement::shown;

pub(super) struct Admin(pub DatabaseMember, pub Arc<MemberZones>);

#[async_trait]
impl ClusterAdmin for Admin {
    async fn status(&self) -> Result<ClusterInfo> {
        let leader = shown(self.0.id());
        let nodes = self.1.coordinator()?.placement().nodes.into_iter();
        let members = nodes.map(|node| {
            ask!(ClusterMember {
                role: if node.id == leader {
                    "leader"
                } else {
                    "member"
                }
                .to_owned(),
                answers: node.state != "down",
                drained: node.state == "drained",
                has_current_key: true,
                address: node.address,
                id: node.id,
            })
        });
        Ok(ask!(ClusterInfo {
            members: members.collect(),
            leader: Some(leader),
            term: self.1.version().term
        }))
    }

    async fn invite(&self, _: Duration) -> Result<String> {
        Err(Error::unsupported(
            "nodes on a database need no invitation; start the new node with the same settings, and its \
             own `cluster.address`",
        ))
    }

    async fn change(&self, change: ClusterChange) -> Result<()> {
        let id = |node: &str| self.1.coordinator()?.node_named(node);
        match change {
            ClusterChange::Remove(node) => self.0.remove(id(&node)?).await,
            ClusterChange::Drain(node) => {
                let (node, members) = (id(&node)?, self.status().await?.members);
                if !members
                    .iter()
                    .any(|it| it.answers && !it.drained && it.id != shown(node))
                {
                    return Err(Error::conflict(
                        "no other node could take over; start one first, or restart a drained one",
                    ));
                }
                Arc::clone(&self.1).drain(node).await
            }
            ClusterChange::Transfer(_) => Err(Error::unsupported(
                "on a database, the root zone passes to another node only when its leader stops; restart that node",
            )),
            ClusterChange::RotateKeys => Err(Error::unsupported(
                "a node on a database makes a new key at each start; restart the nodes, and change the database's password",
            )),
        }
    }
}
