//! The protobuf types generated from `proto/nexus/cluster`, and helper methods for them.

use std::collections::BTreeSet;

use bytes::Bytes;
use nexus_kernel::Result;
use raft::eraftpb::ConfState;

use crate::error::unreadable;
pub(crate) use generated::*;

#[expect(
    unreachable_pub,
    clippy::all,
    clippy::too_many_lines,
    clippy::allow_attributes_without_reason,
    reason = "generated"
)]
mod generated {
    tonic::include_proto!("nexus.cluster.v1");
}

pub(crate) fn decode<M: prost::Message + Default>(
    what: &'static str,
    bytes: impl bytes::Buf,
) -> Result<M> {
    M::decode(bytes).map_err(|why| unreadable(what).because(why))
}

/// Formats a member id for display.
pub(crate) fn shown(id: u64) -> String {
    format!("{id:016x}")
}

impl Membership {
    /// Returns whether this membership, which is the root zone's, belongs to a placed cluster.
    pub(crate) fn is_placed(&self) -> bool {
        !self.placed_on.is_empty()
    }

    pub(crate) fn get(&self, id: u64) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = u64> + Clone {
        self.ids(true)
    }

    pub(crate) fn learners(&self) -> impl Iterator<Item = u64> {
        self.ids(false)
    }

    fn ids(&self, votes: bool) -> impl Iterator<Item = u64> + Clone {
        let members = self.members.iter();
        members
            .filter(move |member| member.votes == votes)
            .map(|member| member.id)
    }

    pub(crate) fn leaving(&self) -> impl Iterator<Item = u64> {
        let members = self.members.iter();
        members
            .filter(|member| member.is_leaving)
            .map(|member| member.id)
    }

    /// Returns the removed and leaving members, which the non-root zones must drop.
    pub(crate) fn outgoing(&self) -> Vec<u64> {
        self.removed.iter().copied().chain(self.leaving()).collect()
    }

    pub(crate) fn without(mut self, id: u64) -> Self {
        self.members.retain(|member| member.id != id);
        self.removed.push(id);
        self
    }

    /// Returns the members that store rows and blobs: all except witnesses and leaving members.
    pub(crate) fn data_members(&self) -> impl Iterator<Item = &Member> {
        self.members
            .iter()
            .filter(|member| !member.is_witness && !member.is_leaving)
    }

    pub(crate) fn data_members_except(&self, id: u64) -> Vec<Member> {
        self.data_members()
            .filter(|it| it.id != id)
            .cloned()
            .collect()
    }

    /// Returns the keys of all members, or `None` while a member has none.
    pub(crate) fn keys(&self) -> Option<BTreeSet<Bytes>> {
        let all = self.members.iter().map(|member| &member.keys);
        let is_complete = all.clone().all(|keys| !keys.is_empty());
        is_complete.then(|| all.flatten().cloned().collect())
    }

    pub(crate) fn conf_state(&self) -> ConfState {
        ConfState::from((self.voters(), self.learners()))
    }
}

impl Member {
    pub(crate) fn is_joining(&self) -> bool {
        !self.votes && !self.is_spare && !self.is_leaving
    }

    /// Returns this member as the membership of a placed zone lists it.
    pub(crate) fn in_zone(&self, votes: bool) -> Self {
        Self {
            id: self.id,
            address: self.address.clone(),
            is_witness: self.is_witness,
            votes,
            ..Self::default()
        }
    }

    /// Returns what the leader signs when it admits this member.
    pub(crate) fn admission_text(&self) -> Vec<u8> {
        let identity = Self {
            id: self.id,
            address: self.address.clone(),
            keys: self.keys.clone(),
            ..Self::default()
        };
        [
            b"nexus cluster admission, version 1",
            &prost::Message::encode_to_vec(&identity)[..],
        ]
        .concat()
    }
}

impl Head {
    /// Returns whether a snapshot with this membership may replace the state. One from before an
    /// erasure could lack entries that the erased replica had acknowledged.
    pub(crate) fn accepts(&self, snapshot: &Membership) -> bool {
        snapshot.recovered_at == self.members().recovered_at && snapshot.epoch >= self.erased_at
    }

    /// Returns the newest epoch that this replica has seen.
    pub(crate) fn epoch(&self) -> u64 {
        self.held_at.max(self.members().epoch)
    }

    pub(crate) fn members(&self) -> &Membership {
        let membership = self.membership.as_ref();
        membership.expect("a head without a membership is never loaded")
    }
}
