//! Reads the log for other sites, and trims it when they no longer need it.

use nexus_kernel::{Error, Result};
use nexus_tree::records::unreadable;
use prost::Message;

use super::{Engine, PAGE_BYTES, PAGE_UPDATES};
use crate::messages::Response;
use crate::records::{Entry, Location, Update};
use crate::vector::Vector;

/// The number of entries that are read at a time.
pub(super) const READ: usize = 64;
/// Without entries to remove, the hold on history moves in steps of this many revisions. Each move is
/// itself a commit.
const HOLD_STEP: u64 = 8;

/// Remembers that a vector covers the log up to a position, so that the next search starts there.
#[derive(Clone, Default)]
pub(crate) struct Cursor {
    vector: Vector,
    position: u64,
}

impl Entry {
    fn is_covered_by(&self, vector: &Vector) -> bool {
        self.update.id.is_none_or(|id| vector.covers(id))
    }
}

impl Update {
    /// Completes the locations of the contents that were in the tree at a revision.
    pub(super) fn at(mut self, revision: u64) -> Self {
        let complete = |location: &mut Option<Location>| {
            if let Some(location) = location.as_mut().filter(|it| it.inode == 0) {
                location.revision = revision;
            }
        };
        for head in &mut self.heads {
            complete(&mut head.location);
            for member in head.members_mut() {
                complete(&mut member.location);
            }
        }
        self
    }
}

#[nexus_macros::declare_send]
impl Engine {
    /// Refuses a site that lacks updates of which an unfinished comparison has brought only a part.
    pub(crate) fn check_ready_for(&self, vector: &Vector) -> Result<()> {
        if vector.covers_all(&self.state.horizon.beyond(&self.state.vector)) {
            return Ok(());
        }
        Err(Error::unavailable(
            "the site is still catching up with another site; wait until it has finished",
        ))
    }

    pub(super) async fn entries_after(&self, position: u64, limit: usize) -> Result<Vec<Entry>> {
        let limit = (self.state.logged - position).min(limit as u64) as usize;
        let entries = self.store.entries(position, limit).await?;
        match entries.is_empty() {
            true => Err(unreadable("log of changes for other sites")),
            false => Ok(entries),
        }
    }

    /// Returns the oldest entry that a vector does not cover.
    pub(crate) async fn oldest_lacking(
        &self,
        vector: &Vector,
        cursor: &mut Cursor,
    ) -> Result<Option<Entry>> {
        cursor.position = match vector.covers_all(&cursor.vector) {
            _ if vector.covers_all(&self.state.vector) => self.state.logged,
            true => cursor.position.max(self.state.trimmed),
            false => self.state.trimmed,
        };
        cursor.vector.clone_from(vector);
        // A wait asks again and again, and usually needs only the first entry.
        let mut limit = 1;
        while cursor.position < self.state.logged {
            for entry in self.entries_after(cursor.position, limit).await? {
                if !entry.is_covered_by(vector) {
                    return Ok(Some(entry));
                }
                cursor.position += 1;
            }
            limit = READ;
        }
        Ok(None)
    }

    /// Returns the next updates for a site. Each follows all those that it depends on.
    pub(crate) async fn offer(&mut self, vector: &Vector, cursor: &mut Cursor) -> Result<Response> {
        let mut page = Response {
            vector: self.begin().await?.state.vector,
            ..Response::default()
        };
        if !vector.covers_all(&self.state.horizon) {
            self.check_ready_for(vector)?;
            page.horizon = Some(self.state.horizon.clone());
            return Ok(page);
        }
        self.oldest_lacking(vector, cursor).await?;
        let (mut position, mut bytes) = (cursor.position, 0);
        while position < self.state.logged
            && page.updates.len() < PAGE_UPDATES
            && bytes < PAGE_BYTES
        {
            for entry in self.entries_after(position, READ).await? {
                position += 1;
                if !entry.is_covered_by(vector) {
                    bytes += entry.update.encoded_len();
                    page.updates.push(entry.update.at(entry.revision));
                }
            }
        }
        page.has_more = position < self.state.logged;
        Ok(page)
    }

    /// Removes the entries that all `others` have, and those from before `expired`. While another site
    /// has updates that this one lacks, the entries stay, because merging may need them. They go
    /// anyway if this site needs the room to receive those updates.
    pub(crate) async fn trim(
        &mut self,
        others: &[Vector],
        expired: i64,
        needs_room: bool,
    ) -> Result<()> {
        let mut batch = self.begin().await?;
        let state = &mut batch.state;
        let is_current = needs_room || others.iter().all(|other| state.vector.covers_all(other));
        state.held = state.scanned;
        'log: while state.trimmed < state.logged {
            for entry in self.entries_after(state.trimmed, READ).await? {
                let is_everywhere =
                    is_current && others.iter().all(|other| entry.is_covered_by(other));
                if !is_everywhere && entry.time >= expired {
                    state.held = entry.revision - 1;
                    break 'log;
                }
                state.horizon.add(entry.update.id);
                state.trimmed += 1;
            }
        }
        batch.trims = true;
        if state.trimmed == self.state.trimmed && state.held < self.state.held + HOLD_STEP {
            return Ok(());
        }
        self.commit(batch).await
    }
}
