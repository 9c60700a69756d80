//! The policies that a subzone follows. They keep their patterns, and are matched against the paths that
//! the subzone's files have in the whole tree.

use std::collections::{BTreeMap, BTreeSet};

use nexus_api::quoting::literal_glob;
use nexus_kernel::{Op, Result};
use nexus_macros::compile_once;
use prost::Message;

use super::agents::{FormerPath, Pasts};
use super::{PolicyRecord, RetentionPolicy};
use crate::history::log::ChangeKind;
use crate::keys;
use crate::records;
use crate::session::Session;
use crate::shared::Shared;
use crate::text::pattern::PathPattern;
use crate::types::At;

/// The pattern of the row that holds them. It is free, because a policy for `/` is stored as `/**`.
pub(super) const ROW: &str = "/";
/// Stands for former paths of a subzone that are lost or too many. It keeps everything.
pub(super) const UNKNOWN_TOP: &str = "?";
const FORMER_TOPS_MAX: usize = 16;

/// Policies whose patterns are those of the whole tree.
#[derive(Clone, PartialEq, Message)]
pub(super) struct TreePolicies {
    /// The path of the zone's root in that tree. It is empty if the zone inherits nothing.
    #[prost(string, tag = "1")]
    pub top: String,
    #[prost(btree_map = "string, message", tag = "2")]
    records: BTreeMap<String, PolicyRecord>,
    /// The paths from which agents moved the zone, whose own history does not show those moves.
    #[prost(string, repeated, tag = "3")]
    pub former_tops: Vec<String>,
    /// The revision of the zone when it learnt of its last move.
    #[prost(uint64, tag = "4")]
    pub moved_at: u64,
}

impl TreePolicies {
    /// Turns the policies of a zone into those of its subzone at `path`.
    fn descend(&mut self, path: &str, moves: &[FormerPath]) {
        let mut tops = BTreeSet::new();
        for top in self.former_tops.iter().chain([&self.top]) {
            for below in moves
                .iter()
                .map(|it| it.path.as_deref())
                .chain([Some(path)])
            {
                tops.insert(match below {
                    Some(below) if top != UNKNOWN_TOP => format!("{top}{below}"),
                    _ => UNKNOWN_TOP.to_owned(),
                });
            }
        }
        self.top.push_str(path);
        tops.remove(&self.top);
        if tops.is_empty() {
            self.records.retain(|glob, _| {
                PathPattern::new(glob, "/").is_ok_and(|it| it.may_match_below(&self.top))
            });
        } else if tops.len() > FORMER_TOPS_MAX {
            tops = BTreeSet::from([UNKNOWN_TOP.to_owned()]);
        }
        self.former_tops = tops.into_iter().collect();
    }

    pub(super) fn into_policies(self) -> Vec<RetentionPolicy> {
        let records = self.records.into_iter();
        records
            .map(|(pattern, it)| it.into_policy(pattern))
            .collect()
    }
}

#[compile_once]
impl Shared {
    pub(super) async fn inherited_policies(&self) -> Result<Option<TreePolicies>> {
        let view = self.view(At::Latest).await?;
        match view.get(&keys::retention(ROW)).await? {
            Some(row) => Ok(records::decode::<PolicyRecord>(row.bytes)?.inherited),
            None => Ok(None),
        }
    }

    /// Returns the inherited policies and the zone's own, which win if the patterns are equal.
    pub(super) async fn policies_in_force(&self) -> Result<TreePolicies> {
        let mut all = self.inherited_policies().await?.unwrap_or_default();
        let top = literal_glob(&all.top);
        for own in self.policies().await? {
            if top.is_empty() || own.pattern != ROW {
                all.records
                    .insert(format!("{top}{}", own.pattern), PolicyRecord::from(&own));
            }
        }
        Ok(all)
    }
}

#[compile_once]
impl Session {
    /// Encodes the policies that apply in the subzone at `path`, whose inode is `point`, if there are any.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the caller is not an administrator.
    #[doc(hidden)]
    pub async fn retention_for_subzone(&self, path: &str, point: u64) -> Result<Option<Vec<u8>>> {
        self.caller.administer().await?;
        let mut all = self.zone.policies_in_force().await?;
        if all.records.is_empty() {
            return Ok(None);
        }
        let moves = Pasts::default().former_paths(&self.zone, point).await?;
        all.descend(path, &moves);
        Ok((!all.records.is_empty()).then(|| all.encode_to_vec()))
    }

    /// Replaces the inherited policies with what [`Self::retention_for_subzone`] returned in the parent.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the caller is not an administrator, and `Corrupt` for other bytes.
    #[doc(hidden)]
    pub async fn inherit_retention(&self, encoded: Option<Vec<u8>>) -> Result<()> {
        self.caller.administer().await?;
        let mut inherited = encoded
            .map(|it| records::decode::<TreePolicies>(it.into()))
            .transpose()?;
        let before = self.zone.inherited_policies().await?;
        if let Some(new) = &mut inherited {
            new.moved_at = match &before {
                Some(old) if old.top == new.top && old.former_tops == new.former_tops => {
                    old.moved_at
                }
                _ => self.zone.revision().await?.0,
            };
        }
        if inherited == before {
            return Ok(());
        }
        if inherited.is_none() {
            return self.remove_policy(ROW).await;
        }
        let record = PolicyRecord {
            inherited,
            ..PolicyRecord::default()
        };
        let put = Op::Put(keys::retention(ROW), records::encode(&record));
        self.commit_policy(ChangeKind::RetentionSet, ROW, put).await
    }
}
