//! Reads the records of moves between zones. Nothing here checks permissions.

use std::collections::BTreeMap;

use nexus_api::{ListQueues, ask};
use nexus_kernel::{Error, KeyRange, Kind, Result, Revision, Scan, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::helpers::none_if;
use serde::{Deserialize, Serialize};

use crate::files::list::PAGE;
use crate::history::authorship::author;
use crate::history::identity::before;
use crate::keys;
use crate::records::{self, Ended, FileId, InodeRecord, LogRecord, MoveRecord};
use crate::resolve::resolve;
use crate::session::Session;
use crate::types::{At, Ino};
use crate::view::View;

/// The time that a file, a link or a directory has spent in one zone as one inode.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Stay {
    /// The inode.
    pub ino: u64,
    /// What identifies the file in every zone.
    pub file: FileId,
    /// The present path, or the last one.
    pub path: String,
    /// Whether it is a directory.
    pub is_dir: bool,
    /// The owner.
    pub owner: String,
    /// The author of the last content.
    pub author: String,
    /// The creation time, in nanoseconds.
    pub created: i64,
    /// The revision that created the inode.
    pub begun: u64,
    /// The revision that removed it.
    pub ended: Option<u64>,
    /// The move within the tree that created it.
    pub from: Option<MoveRecord>,
    /// The move within the tree that removed it.
    pub to: Option<MoveRecord>,
    /// Whether it still has its first name, and has replaced no file there.
    pub is_in_first_place: bool,
}

#[compile_once]
impl Session {
    /// Describes an inode, unless retention has removed what that needs.
    #[doc(hidden)]
    pub async fn stay_of(&self, ino: u64) -> Result<Option<Stay>> {
        let view = self.zone.view(At::Latest).await?;
        let Some(last) = view.last_state(ino).await? else {
            return Ok(None);
        };
        let (mut place, mut ended) = (view.path_of(ino).await?, None);
        if place.is_none()
            && let Some(removal) = view.removal_of(ino).await?
        {
            let then = view.as_of(before(removal));
            place = none_if(Kind::NotFound, then.path_of(ino).await)?.flatten();
            ended = Some(removal.0);
        }
        let (begun, first): (u64, InodeRecord) =
            match self.zone.first_row(keys::inode_history_of(ino)).await? {
                Some(row) => {
                    let state: Ended = records::decode(row.value.bytes)?;
                    (state.since, records::decode(state.into_known())?)
                }
                None => (
                    view.inode(ino).await?.map_or(0, |it| it.revision.0),
                    last.clone(),
                ),
            };
        Ok(place.map(|(path, _)| Stay {
            ino,
            file: last.file_id(ino),
            path,
            is_dir: last.is_dir(),
            owner: last.owner.clone(),
            author: author(&last).to_owned(),
            created: last.created,
            begun,
            ended,
            from: last.arrival(ino).cloned(),
            to: last.departure(ino).cloned(),
            is_in_first_place: last.follows.is_none()
                && (first.parent, &first.name) == (last.parent, &last.name),
        }))
    }

    /// Fails if a directory has a work queue with tasks or members in it.
    #[doc(hidden)]
    pub async fn check_may_leave(&self, directory: u64) -> Result<()> {
        self.check_has_no_tasks(directory).await?;
        let path_prefix = Some(self.caller.place_of(Ino(directory)).await?.0);
        let mut list = ask!(ListQueues { path_prefix });
        loop {
            let page = self.list_queues(list.clone()).await?;
            if page
                .queues
                .iter()
                .any(|it| !it.submitters.is_empty() || !it.workers.is_empty())
            {
                return Err(Error::conflict(
                    "the directory contains a shared work queue, whose members cannot move to \
                     another zone; move the queue out, or remove its members",
                ));
            }
            list.cursor = page.next;
            if list.cursor.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns an inode number that nothing else will use.
    #[doc(hidden)]
    pub async fn reserve_for_move(&self) -> Result<u64> {
        self.zone.inos.next(&*self.zone.metastore).await
    }

    /// Returns the inodes that the transactions across zones among some operations have changed, each
    /// with whether only one of the operations has.
    #[doc(hidden)]
    pub async fn changed_across_zones(&self, operations: &[Revision]) -> Result<Vec<(u64, bool)>> {
        let records = self.of_records(operations, |record| {
            let inos = Vec::from_iter(record.changes.iter().map(|it| it.ino.0));
            (record.operation.as_deref() == Some("transaction"), inos)
        });
        let mut changed = BTreeMap::<u64, (bool, usize)>::new();
        for (is_across, inos) in records.await?.into_values() {
            for ino in inos {
                let known = changed.entry(ino).or_default();
                *known = (known.0 || is_across, known.1 + 1);
            }
        }
        changed.retain(|_, it| it.0);
        Ok(Vec::from_iter(
            changed.into_iter().map(|(ino, it)| (ino, it.1 == 1)),
        ))
    }

    /// Returns the last moment at which a revision was the newest, unless it still is.
    #[doc(hidden)]
    pub async fn end_of_revision(&self, revision: u64) -> Result<Option<i64>> {
        let [start, end] = [revision.saturating_add(1), u64::MAX].map(|it| keys::log(Revision(it)));
        let Some(next) = self.zone.first_row(KeyRange { start, end }).await? else {
            return Ok(None);
        };
        Ok(Some(
            records::decode::<LogRecord>(next.value.bytes)?.time - 1,
        ))
    }

    /// Returns every move that has taken an inode's file to another zone, even if it was undone.
    #[doc(hidden)]
    pub async fn departures_of(&self, ino: u64) -> Result<Vec<MoveRecord>> {
        let scan = Scan::forward(keys::inode_history_of(ino), PAGE);
        let (mut pages, mut moves) = (self.zone.scanner(scan), Vec::new());
        while let Some(rows) = pages.next_page().await? {
            for row in rows {
                let ended: Ended = records::decode(row.value.bytes)?;
                let state: InodeRecord = records::decode(ended.into_known())?;
                moves.extend(state.departure(ino).cloned());
            }
        }
        Ok(moves)
    }

    /// Returns the path that an inode had at a time.
    #[doc(hidden)]
    pub async fn path_at_time(&self, ino: u64, time: i64) -> Result<Option<String>> {
        let view = self.zone.view(At::Time(Timestamp(time))).await;
        let Some(view) = none_if(Kind::NotFound, view)? else {
            return Ok(None);
        };
        let place = none_if(Kind::NotFound, view.path_of(ino).await)?;
        Ok(place.flatten().map(|it| it.0))
    }

    /// Returns the inodes that have come to a path from another zone since a time, or have left
    /// it for one. This reads the whole directory as it is, and as it was.
    #[doc(hidden)]
    pub async fn moved_since(&self, path: &str, time: i64) -> Result<Vec<u64>> {
        let mut moved = Vec::new();
        for at in [At::Latest, At::Time(Timestamp(time))] {
            if let Some(view) = none_if(Kind::NotFound, self.zone.view(at).await)? {
                let found = self.moved_in(view, path, time).await;
                moved.extend(none_if(Kind::NotFound, found)?.unwrap_or_default());
            }
        }
        Ok(moved)
    }

    async fn moved_in(&self, view: View<'_>, path: &str, time: i64) -> Result<Vec<u64>> {
        let (now, mut moved) = (self.zone.view(At::Latest).await?, Vec::new());
        let mut pending = Vec::from_iter(resolve(&view, path, false).await?.found().ok());
        while let Some(entry) = pending.pop() {
            let last = now.last_state(entry.ino).await?.unwrap_or_default();
            let newest = last.departure(entry.ino).or(last.arrival(entry.ino));
            if newest.is_some_and(|it| it.time > time) {
                moved.push(entry.ino);
            }
            if entry.is_dir() {
                let mut pages = view.child_pages(entry.ino, PAGE);
                while let Some(children) = pages.next_page().await? {
                    pending.extend(children.into_iter().map(|it| it.dentry));
                }
            }
        }
        Ok(moved)
    }
}
