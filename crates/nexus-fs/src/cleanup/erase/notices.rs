//! After a split, two zones have the earlier states of a file. The commit that forgets the file in one of
//! them leaves a notice, which stays until the other has erased them too.

use nexus_kernel::{Durability, KeyRange, Op, Result};
use nexus_macros::compile_once;
use serde::{Deserialize, Serialize};

use super::PAGE;
use super::finding::{path_now, states};
use crate::history::handover::Handovers;
use crate::keys;
use crate::records::unreadable;
use crate::session::Session;
use crate::types::At;

const SETTINGS: &str = "forgotten/";

/// Says that a file was forgotten.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct EraseNotice {
    /// The file's inode.
    pub ino: u64,
    /// Its creation time, which tells it from another zone's later file of the same number.
    pub created: i64,
    /// Whether the erasure was allowed only because of where the file has been.
    pub is_bounded: bool,
}

impl EraseNotice {
    pub(super) fn new(ino: u64, created: i64, is_bounded: bool) -> Self {
        Self {
            ino,
            created,
            is_bounded,
        }
    }

    fn key(self) -> bytes::Bytes {
        keys::setting(&format!("{SETTINGS}{}", self.ino))
    }

    pub(super) fn write(self) -> Op {
        Op::Put(
            self.key(),
            serde_json::to_vec(&self).expect("plain data").into(),
        )
    }
}

#[doc(hidden)]
#[compile_once]
impl Session {
    /// Returns a page of notices, each with the directories that had the file and have become subzones.
    pub async fn erase_notices(&self) -> Result<Vec<(EraseNotice, Vec<u64>)>> {
        let (view, mut notices) = (self.view(At::Latest).await?, Vec::new());
        for row in view
            .scan(KeyRange::prefix(keys::setting(SETTINGS)), PAGE)
            .await?
            .entries
        {
            let notice: EraseNotice = serde_json::from_slice(&row.value.bytes)
                .map_err(|_| unreadable("notice of an erasure"))?;
            let tops = self.handed_with(notice.ino).await?;
            notices.push((notice, tops.into_iter().map(|it| it.0).collect()));
        }
        Ok(notices)
    }

    /// Stores a notice that must be passed on, or removes one that has been.
    pub async fn set_erase_notice(&self, notice: EraseNotice, is_due: bool) -> Result<()> {
        self.caller.administer().await?;
        let op = if is_due {
            notice.write()
        } else {
            Op::Delete(notice.key())
        };
        self.zone
            .commit_rows(Vec::new(), vec![op], Durability::Relaxed)
            .await
            .map(drop)
    }

    /// Returns `None` unless this zone has earlier contents of another zone's file. Otherwise returns
    /// whether a subzone has got all its states, and so can judge who may forget it.
    pub async fn earlier_contents(&self, ino: u64, created: i64) -> Result<Option<bool>> {
        let view = self.view(At::Latest).await?;
        let states = states(view, ino).await?;
        if !states.iter().any(|it| it.created == created && it.size > 0)
            || path_now(view, ino).await?.is_some()
        {
            return Ok(None);
        }
        // After a split without history, the number may be that of another file.
        let (handed, all) = (self.handed_with(ino).await?, Handovers::of(view).await?.all);
        let is_shared = !handed.is_empty() || all.iter().any(|it| it.top == 0);
        Ok(is_shared.then(|| handed.iter().any(|it| it.1)))
    }

    /// Returns the handed directories that had a file, each with whether it has always had it.
    async fn handed_with(&self, ino: u64) -> Result<Vec<(u64, bool)>> {
        let view = self.view(At::Latest).await?;
        let (mut handovers, mut tops) = (Handovers::of(view).await?, Vec::new());
        for it in &handovers.all {
            let spans = handovers
                .ancestry
                .within(ino, it.top, it.span.clone())
                .await?;
            if let Some(first) = spans.first() {
                let before = view.as_of(nexus_kernel::Revision(first.start.saturating_sub(1)));
                let began_there = first.start == 0 || matches!(before.inode(ino).await, Ok(None));
                tops.push((it.top, began_there && first.end == it.span.end));
            }
        }
        Ok(tops)
    }
}
