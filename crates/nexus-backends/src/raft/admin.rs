//! Administers a cluster with the credentials in a member's data folder, for both the API and the
//! `nexus-node cluster` commands.

use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use nexus_api::{ClusterInfo, ClusterMember, ask};
use nexus_app::{ClusterAdmin, ClusterChange};
use nexus_driver_raft::{Credentials, MemberStatus, Operator};
use nexus_kernel::{Error, Result};
use nexus_platform::data_folder::member;
use nexus_service_api::{Clock, SystemClock, SystemEntropy};
use tokio::time::{sleep, timeout};

const ROTATE_WITHIN: Duration = Duration::from_secs(30);

/// The path of the data folder.
pub struct Admin(pub PathBuf);

impl Admin {
    /// The credentials are read for each use, because a rotation replaces them.
    pub fn credentials(&self) -> Result<Credentials> {
        Credentials::from_bytes(&member::read_credentials(&self.0)?)
    }

    pub fn operator(&self) -> Result<Operator> {
        Operator::new(self.credentials()?)
    }

    async fn rotate_keys(&self) -> Result<()> {
        self.operator()?.rotate_keys().await?;
        let is_done = |it: ClusterInfo| {
            it.leader.is_some() && it.members.iter().all(|member| member.has_current_key)
        };
        let rotating = async {
            while !self.status().await.is_ok_and(is_done) {
                sleep(Duration::from_millis(200)).await;
            }
        };
        timeout(ROTATE_WITHIN, rotating).await.map_err(|_| {
            Error::conflict(
                "the rotation has begun, and finishes once all members are running; `cluster status` \
                 lists those that still have an old key",
            )
        })
    }
}

#[async_trait]
impl ClusterAdmin for Admin {
    async fn status(&self) -> Result<ClusterInfo> {
        let status = self.operator()?.status().await?;
        let members = status.members.into_iter();
        let members = members
            .map(|it| describe(it, status.leader.as_deref()))
            .collect();
        Ok(ask!(ClusterInfo {
            leader: status.leader,
            term: status.term,
            committed: status.committed,
            members,
            zones_behind: status.zones_behind,
        }))
    }

    async fn invite(&self, valid_for: Duration) -> Result<String> {
        let nanos = valid_for.as_nanos().try_into().unwrap_or(i64::MAX);
        let until = SystemClock.now().plus_nanos(nanos);
        self.operator()?.invite(until, &SystemEntropy).await
    }

    async fn change(&self, change: ClusterChange) -> Result<()> {
        match change {
            ClusterChange::Remove(node) => self.operator()?.remove(&node).await,
            ClusterChange::Transfer(node) => self.operator()?.transfer(&node).await,
            ClusterChange::Drain(node) => self.operator()?.drain(&node).await,
            ClusterChange::RotateKeys => self.rotate_keys().await,
        }
    }
}

fn describe(member: MemberStatus, leader: Option<&str>) -> ClusterMember {
    let role = match member.votes {
        _ if leader == Some(&member.id) => "leader",
        true if member.is_witness => "witness",
        true => "voter",
        false if member.is_leaving => "leaving",
        false if member.is_spare => "member",
        false => "learner",
    };
    ask!(ClusterMember {
        id: member.id,
        address: member.address,
        role: role.to_owned(),
        answers: member.answers,
        drained: member.is_drained,
        behind: leader.map(|_| member.behind),
        damaged_zones: member.damaged_zones,
        has_current_key: member.has_current_key,
    })
}
