//! Copies the changes in a directory from the operation log.

use bytes::Bytes;
use nexus_kernel::{Error, KeyRange, Op, Result, Revision, Scan};
use nexus_macros::compile_once;
use nexus_tree::log::{self, ChangeKind, HEADS_BYTES_MAX};

use super::{History, stamped};
use crate::history::handover::{Ancestry, CROSSED, OPEN, PAGE, describes, is_move};
use crate::records::{self, ChangeRecord, LogRecord, kind_of, unreadable};
use crate::session::Session;
use crate::tree::Tree;
use crate::types::{FileKind, Ino};
use crate::view::View;
use crate::{keys, path};

#[compile_once]
impl Session {
    /// Returns whether anybody but a split has changed the files of the zone.
    #[doc(hidden)]
    pub async fn was_used(&self) -> Result<bool> {
        has_own_changes(&self.zone, KeyRange::prefix(keys::log_prefix())).await
    }
}

async fn has_own_changes(tree: &Tree, log: KeyRange) -> Result<bool> {
    let mut rows = tree.scanner(Scan::forward(log, PAGE).bytes_max(HEADS_BYTES_MAX));
    while let Some(row) = rows.next_row().await? {
        let record = log::decode(&row.key, row.value.bytes)?.record;
        let is_copy = record.revision != row.value.revision || record.actor.starts_with("system:");
        if !is_copy && !record.changes.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

impl History {
    pub(super) async fn copy_log(
        &mut self,
        view: View<'_>,
        ancestry: &mut Ancestry<'_>,
    ) -> Result<()> {
        // The records of the new zone's creation would be out of order.
        let own = keys::log_between(Revision(self.copied), Revision(OPEN));
        if has_own_changes(&self.new, own.clone()).await? {
            return Err(Error::unavailable(
                "the new zone was changed during the split; split again",
            ));
        }
        self.writer.push(Op::DeleteRange(own)).await?;
        let (after, floor) = (
            self.copied.max(self.from.saturating_sub(1)),
            view.tree.oldest_readable(),
        );
        let range = keys::log_between(Revision(after), Revision(self.until.max(after)));
        let mut rows = view
            .tree
            .scanner(Scan::forward(range, PAGE).bytes_max(HEADS_BYTES_MAX));
        let mut is_first = self.copied == 0;
        while let Some(row) = rows.next_row().await? {
            let revision = Revision(keys::last_number(&row.key));
            let mut record: LogRecord = records::decode(row.value.bytes)?;
            for key in log::keys_of_more(revision, std::mem::take(&mut record.more_rows))? {
                let row = view
                    .get(&key)
                    .await?
                    .ok_or_else(|| unreadable("log record"))?;
                let more: LogRecord = records::decode(row.bytes)?;
                record.changes.extend(more.changes);
                record.about.extend(more.about);
            }
            for change in std::mem::take(&mut record.changes) {
                if revision.0 > self.from && self.has(change.ino) {
                    record
                        .changes
                        .extend(self.inside(ancestry, change, revision.0).await?);
                }
            }
            if !record.changes.is_empty() {
                self.write_record(revision, record).await?;
            } else if is_first || revision == floor {
                // Without it, the times until the first change would name no readable revision.
                let LogRecord {
                    time,
                    behind,
                    set_back,
                    ..
                } = record;
                let empty = LogRecord {
                    time,
                    behind,
                    set_back,
                    ..system_record()
                };
                self.writer
                    .push(Op::Put(row.key, records::encode(&empty)))
                    .await?;
            }
            is_first = false;
        }
        if self.copied == 0 && floor > Revision::ZERO {
            // These entries tell an undo that the start of a session has been collected.
            let mut rows = view.scanner(KeyRange::prefix(&b"j"[..]), PAGE);
            while let Some(row) = rows.next_row().await? {
                if keys::last_number(&row.key) < floor.0 {
                    self.writer.push(Op::Put(row.key, Bytes::new())).await?;
                }
            }
        }
        Ok(())
    }

    /// Returns a change as the new zone logs it, if it concerns that zone.
    async fn inside(
        &self,
        ancestry: &mut Ancestry<'_>,
        mut change: ChangeRecord,
        at: u64,
    ) -> Result<Option<ChangeRecord>> {
        let Some(kind) = ChangeKind::of_code(change.kind).filter(|it| !it.leaves_files()) else {
            return Ok(None);
        };
        if change.ino == self.top {
            (change.ino, change.parent, change.path) = (Ino::ROOT.0, Ino::ROOT.0, "/".to_owned());
            return Ok(describes(kind).then_some(change));
        }
        let is_inside = ancestry.was_within(change.parent, self.top, at).await?;
        let was_inside = match &change.old_path {
            Some(old) if !is_move(kind) => self.parts(old).0 == self.parts(&change.path).0,
            _ => ancestry.was_within(change.old_parent, self.top, at).await?,
        };
        if is_move(kind) && is_inside != was_inside {
            let kind = match (kind_of(change.file_kind)?, is_inside) {
                (FileKind::Directory, true) => ChangeKind::DirCreate,
                (FileKind::Symlink, true) => ChangeKind::SymlinkCreate,
                (FileKind::File, true) => ChangeKind::FileWrite,
                (FileKind::Directory, false) => ChangeKind::DirDelete,
                (_, false) => ChangeKind::FileDelete,
            };
            (change.kind, change.subject) = (kind.code(), Some(CROSSED.to_owned()));
            if was_inside {
                change.parent = change.old_parent;
                change.path = change.old_path.take().unwrap_or_default();
            }
        } else if !is_inside {
            return Ok(None);
        }
        if !(is_inside && was_inside) {
            (change.old_path, change.old_parent) = (None, 0);
        }
        for path in change.old_path.iter_mut().chain([&mut change.path]) {
            *path = self.parts(path).1;
        }
        (change.parent, change.old_parent) =
            (self.number(change.parent), self.number(change.old_parent));
        Ok(Some(change))
    }

    /// Divides a path at the depth of the directory, whose names may have changed since.
    fn parts(&self, path: &str) -> (String, String) {
        let names = Vec::from_iter(path::names(path));
        let (above, below) = names.split_at(self.depth.min(names.len()));
        (above.join("/"), format!("/{}", below.join("/")))
    }

    async fn write_record(&mut self, revision: Revision, mut record: LogRecord) -> Result<()> {
        let others = record.on_behalf_of.iter_mut().chain(&mut record.authors);
        for actor in others.chain([&mut record.actor]) {
            *actor = (self.rename)(actor);
        }
        let index = record.session.as_deref().map(keys::session_log);
        let mut ops =
            Vec::from_iter(index.map(|it| Op::Put(stamped(&it, revision.0), Bytes::new())));
        let rows = log::split(record, self.new.metastore.limits().value_bytes_max);
        for (row, value) in (0..).zip(rows.map_err(|_| unreadable("log record"))?) {
            ops.push(match row {
                0 => Op::Put(keys::log(revision), value),
                row => Op::Put(keys::log_more_at(row, revision), value),
            });
        }
        self.writer.push_together(ops).await
    }
}

/// Returns a record of the system that changes nothing.
pub(super) fn system_record() -> LogRecord {
    LogRecord {
        actor: nexus_service_api::Context::system().principal.actor(),
        ..LogRecord::default()
    }
}
