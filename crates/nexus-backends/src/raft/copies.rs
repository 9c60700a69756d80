//! Presents the mode, the lag and the losses of a zone's Raft group in the terms of the API.

use async_trait::async_trait;
use nexus_api::{CopyStatus, LostRevisions, ZoneStatus};
use nexus_app::mechanisms::{Copies, Progress};
use nexus_driver_raft::{CopyLag, Loss, ZoneCopies};
use nexus_kernel::{Result, Revision};

pub(super) struct RaftCopies {
    pub zone: ZoneCopies,
    /// False for a group that spans sites, which only versions with async mode can join.
    pub in_cluster: bool,
}

#[async_trait]
impl Copies for RaftCopies {
    fn is_async(&self) -> bool {
        self.zone.is_async()
    }

    async fn check_versions(&self) -> Result<()> {
        match self.in_cluster {
            true => self.zone.check_versions().await,
            false => Ok(()),
        }
    }

    async fn set_async(&self, is_async: bool) -> Result<()> {
        self.zone.set_async(is_async).await
    }

    async fn progress(&self, revision: Revision) -> Result<Progress> {
        let (reached, copies) = self.zone.progress(revision).await?;
        Ok(Progress { reached, copies })
    }

    async fn status(&self) -> Result<ZoneStatus> {
        let (lags, losses) = (self.zone.lags().await?, self.zone.losses().await);
        Ok(ZoneStatus {
            copies: lags.into_iter().map(describe_copy).collect(),
            lost: losses.into_iter().map(describe_loss).collect(),
            ..ZoneStatus::default()
        })
    }

    async fn close(&self) {
        if let Err(error) = self.zone.close().await {
            tracing::debug!(%error, "an async zone was closed without a quorum");
        }
    }
}

fn describe_copy(copy: CopyLag) -> CopyStatus {
    let role = match copy {
        CopyLag {
            is_leader: true, ..
        } => "leader",
        CopyLag {
            is_witness: true, ..
        } => "witness",
        CopyLag { votes: true, .. } => "voter",
        _ => "follower",
    };
    CopyStatus {
        name: copy.address,
        role: role.to_owned(),
        here: copy.is_leader,
        behind: copy.behind.map(|(count, _)| count),
        lag_ms: copy.behind.map(|(_, age)| age.as_millis() as u64),
        problem: (!copy.answers).then(|| {
            "the leader cannot reach this copy; check its node and the network".to_owned()
        }),
    }
}

fn describe_loss(loss: Loss) -> LostRevisions {
    let unknown = "only the former leader knows whether it had acknowledged any of these \
                   revisions; start it to find out";
    LostRevisions {
        first: loss.first,
        last: loss.last,
        leader: loss.leader,
        time: loss.time,
        note: loss.last.is_none().then(|| unknown.to_owned()),
    }
}
