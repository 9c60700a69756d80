//! Keeps this member's key registered, and its knowledge of the other members' keys current.
//!
//! A rotation has three steps, so that no connection is ever refused: the member registers a second
//! key, starts to use it once every member has that on disk, and then withdraws the first.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use nexus_kernel::{Kind, Result};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::port::Identity;
use super::{CONNECT_TIMEOUT, Dialer, Peer};
use crate::error::{answer, not_leading, stopped};
use crate::group::Role;
use crate::replica::Replica;
use crate::wire::joining_service_client::JoiningServiceClient;
use crate::wire::{Member, Membership, Nothing};

const ROUND: Duration = Duration::from_millis(500);
/// Asking for news takes a TLS handshake with every member, which must not slow down an election.
const ROUNDS_BEFORE_NEWS: u32 = 4;

pub(crate) struct KeyKeeper {
    pub(crate) root: Replica,
    pub(crate) dialer: Dialer,
    pub(crate) identity: Arc<Mutex<Identity>>,
}

impl KeyKeeper {
    /// Returns only if this member turns out to have been removed.
    pub(crate) async fn run(self) -> Result<()> {
        let (mut members, trust) = (self.root.members.clone(), self.dialer.trust.clone());
        let following = async {
            loop {
                trust.learn(members.borrow_and_update().clone());
                if members.changed().await.is_err() {
                    // The Raft loop has failed, and its task reports the error.
                    return std::future::pending().await;
                }
            }
        };
        let keeping = async {
            let (mut said, mut leaderless) = (String::new(), 0);
            loop {
                sleep(ROUND).await;
                leaderless = if self.root.health.borrow().has_leader {
                    0
                } else {
                    leaderless + 1
                };
                if leaderless == ROUNDS_BEFORE_NEWS {
                    self.ask_for_news().await?;
                    leaderless = 0;
                }
                if let Err(error) = self.step().await
                    && error.message() != said
                {
                    tracing::info!(%error, "cannot register this member's key yet; will retry");
                    error.message().clone_into(&mut said);
                }
            }
        };
        tokio::select! {
            never = following => never,
            removed = keeping => removed,
        }
    }

    /// Without a leader, asks the other members for their membership. The leader may have joined
    /// while this member was away.
    async fn ask_for_news(&self) -> Result<()> {
        for theirs in self.memberships().await {
            match theirs {
                Ok(membership) => self.dialer.trust.learn(membership),
                Err(error) if error.kind() == Kind::PermissionDenied => return Err(error),
                Err(_) => {}
            }
        }
        Ok(())
    }

    async fn memberships(&self) -> Vec<Result<Membership>> {
        let members = self.dialer.trust.members();
        let asking = members
            .iter()
            .map(|member| timeout(CONNECT_TIMEOUT, self.membership_of(member)));
        let answers = join_all(asking.collect::<Vec<_>>()).await.into_iter();
        answers
            .map(|answer| answer.map_err(|_| stopped())?)
            .collect()
    }

    /// Asks one member. If it refuses, it may not know this member, and is told of all admissions.
    async fn membership_of(&self, member: &Member) -> Result<Membership> {
        let channel = self.dialer.channel(&member.address, Some(member.id));
        let theirs = answer(Peer::new(channel.clone()).get_membership(Nothing {}).await);
        if theirs.is_err() {
            let mut stranger = JoiningServiceClient::new(channel);
            for admitted in self.dialer.trust.members() {
                if stranger.introduce(admitted).await.is_err() {
                    break;
                }
            }
        }
        theirs
    }

    async fn step(&self) -> Result<()> {
        let (membership, mut next) = (
            self.root.members.borrow().clone(),
            self.identity.lock().credentials.clone(),
        );
        let own = next.as_member()?;
        let lists_own =
            |it: &Membership| it.get(own.id).is_some_and(|listed| listed.keys == own.keys);
        if !lists_own(&membership) {
            return self.register(own).await;
        }
        match own.keys.len() {
            1 if own.rotation >= membership.rotation => return Ok(()),
            0 | 1 => next.add_key(membership.rotation)?,
            _ => {
                let all = self.memberships().await;
                if !all
                    .iter()
                    .all(|theirs| theirs.as_ref().is_ok_and(lists_own))
                {
                    return Ok(());
                }
                next.0.keys.remove(0);
            }
        }
        self.root.disk.store_credentials(&next).await?;
        *self.dialer.tls.lock() = next.client()?;
        *self.identity.lock() = Identity::of(next)?;
        Ok(())
    }

    async fn register(&self, own: Member) -> Result<()> {
        let leader = match self.root.role.borrow().clone() {
            Role::Follows(leader) => leader,
            Role::Leads(_) => own.clone(),
            Role::Nobody => return Ok(()),
        };
        let mut peer = self.dialer.peer(&leader.address, Some(leader.id));
        let answered = timeout(CONNECT_TIMEOUT, peer.register_keys(own)).await;
        answer(answered.map_err(|_| not_leading())?).map(drop)
    }
}
