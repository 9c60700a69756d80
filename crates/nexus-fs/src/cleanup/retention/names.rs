//! Collects the past states of directory entries, and the index of former hard links.

use nexus_kernel::{Entry, Guard, Kind, Op, Result, Revision};
use nexus_service_api::helpers::none_if;

use super::rows::Row;
use super::step::{Pass, Step};
use crate::keys;
use crate::records::{self, DentryRecord, Ended, unreadable};
use crate::types::At;

/// The number of states of one name read at a time.
const PAGE: usize = 100;

impl Pass<'_> {
    pub(super) async fn names(&self, entries: Vec<Entry>, step: &mut Step) -> Result<()> {
        let rows = entries.into_iter().map(Row::plain);
        let rows: Vec<Row> = rows.collect::<Result<_>>()?;
        let pins = self.pins_of(&rows).await?;
        for row in rows {
            if row.end <= self.plan.floor && !pins.need(row.since, row.end) {
                step.remove(row.key);
            }
        }
        Ok(())
    }

    /// Collects the index rows of an inode's former additional names. Each row is deleted with the
    /// last state in which the name pointed to the inode.
    pub(super) async fn former_names(&self, entries: Vec<Entry>, step: &mut Step) -> Result<()> {
        // A row written after the floor belongs to a state that ended after the floor, or to a name
        // that still exists.
        let old = |entry: &Entry| entry.value.revision <= self.plan.floor;
        for entry in entries.into_iter().filter(old) {
            let (ino, parent, name) =
                keys::parse_former_name(&entry.key).ok_or_else(|| unreadable("former name"))?;
            if self.leads(parent, name, ino).await? || self.has_led(parent, name, ino).await? {
                continue;
            }
            // The name may be created and removed again before the commit.
            let guard = Guard::RevisionIs(entry.key.clone(), entry.value.revision);
            step.guards.push(guard);
            step.ops.push(Op::Delete(entry.key));
        }
        Ok(())
    }

    /// Returns whether a name points to an inode now.
    async fn leads(&self, parent: u64, name: &str, ino: u64) -> Result<bool> {
        let view = self.zone.view(At::Latest).await?;
        // `NotFound` means that the name is in a deleted fork whose base has been collected.
        let found = none_if(Kind::NotFound, view.dentry(parent, name).await)?.flatten();
        Ok(found.is_some_and(|(dentry, _)| dentry.ino == ino))
    }

    /// Returns whether a name pointed to an inode in a state that is kept.
    async fn has_led(&self, parent: u64, name: &str, ino: u64) -> Result<bool> {
        let view = self.zone.view(At::Latest).await?;
        let range = keys::dentry_history_after(parent, name, Revision::ZERO);
        let mut history = view.scanner(range, PAGE);
        while let Some(page) = history.next_page().await? {
            let mut led = Vec::new();
            for entry in page {
                let ended: Ended = records::decode(entry.value.bytes.clone())?;
                let dentry: DentryRecord = records::decode(ended.into_known())?;
                if dentry.ino == ino {
                    led.push(Row::plain(entry)?);
                }
            }
            let pins = self.pins_of(&led).await?;
            let stays = |row: &Row| row.end > self.plan.floor || pins.need(row.since, row.end);
            if led.iter().any(stays) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
