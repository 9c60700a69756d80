//! Determines the value that an undo should give each touched row, and the foreign writes that
//! conflict with it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use nexus_kernel::{Result, Revision};

use super::rows::{InodeRows, Rows};
use super::timeline::{Foreign, Known, Timeline, WriteStatus};
use super::values::{Attributes, Contents, Merged, naming};
use crate::history::identity::Name;
use crate::history::log::{RESTORE, UNDO};
use crate::records::DentryRecord;
use crate::session::Session;

pub(super) struct Classified {
    pub names: BTreeMap<Name, WriteStatus<DentryRecord>>,
    pub inodes: BTreeMap<u64, ClassifiedInode>,
    /// Inodes that cannot get their name back because foreign writes put another inode there. Each
    /// entry has the inode, the other inode and those writes.
    pub displaced: Vec<(u64, u64, Vec<Revision>)>,
    /// Names that foreign writes reused after ours and that we then removed, each with those
    /// writes.
    pub taken_back: BTreeMap<Name, Vec<Revision>>,
}

impl Classified {
    /// Returns whether we created an inode and no foreign write has changed it.
    pub(super) fn is_ours_alone(&self, ino: u64) -> bool {
        let inode = self.inodes.get(&ino);
        inode.is_some_and(|inode| inode.goes() && inode.values_of_others().is_empty())
    }

    /// Returns whether a file has nothing of our content, and we have not changed its name.
    pub(super) fn is_settled(&self, rows: &Rows, ino: u64) -> bool {
        let file = &self.inodes[&ino];
        let mut names = self
            .names
            .iter()
            .filter(|(_, status)| status.before().is_some());
        file.merged
            .as_ref()
            .map_or(file.contents.before().is_none(), |it| it.is_now)
            && file.attributes.before().is_none()
            && !names.any(|(name, _)| rows.names[name].now().is_some_and(|it| it.ino == ino))
    }

    pub(super) fn is_made(&self, ino: u64) -> bool {
        self.inodes.get(&ino).is_some_and(|inode| inode.is_made)
    }
}

pub(super) struct ClassifiedInode {
    pub contents: WriteStatus<Known<Contents>>,
    pub attributes: WriteStatus<Known<Attributes>>,
    /// The modification time to restore, if the content stays as it is.
    pub modified: Option<i64>,
    pub metadata: BTreeMap<String, WriteStatus<Known<Bytes>>>,
    /// Metadata that we did not touch, and that was removed when the file's last hard link was
    /// purged with a deleted tree. It returns if the file does.
    pub purged_metadata: Vec<(String, Option<Bytes>)>,
    /// Foreign writes to the metadata, tags or attributes of a file that the undo would remove.
    pub uses: Vec<Revision>,
    /// Foreign writes that added or removed names of the file.
    pub namings: Vec<Revision>,
    /// Whether the inode did not exist before our writes.
    pub is_made: bool,
    /// The result of the line-by-line undo, for a text that also has foreign writes.
    pub merged: Option<Merged>,
}

impl ClassifiedInode {
    /// Returns whether the undo removes the inode, because it did not exist before and has no
    /// foreign lines to keep.
    pub(super) fn goes(&self) -> bool {
        self.merged.is_none() && matches!(self.contents.before(), Some(None))
    }

    /// Returns whether retention has collected any of the values to restore.
    pub(super) fn is_collected(&self) -> bool {
        let mut metadata = self.metadata.values();
        self.contents.is_collected()
            || self.attributes.is_collected()
            || metadata.any(WriteStatus::is_collected)
    }

    pub(super) fn conflicts(&self) -> Vec<Revision> {
        let mut conflicts = self.values_of_others();
        conflicts.extend(&self.namings);
        conflicts
    }

    /// Returns the conflicting foreign writes to the content, attributes and metadata.
    pub(super) fn values_of_others(&self) -> Vec<Revision> {
        let metadata = self.metadata.values().flat_map(WriteStatus::conflicts);
        let own = self.contents.conflicts().iter();
        let own = own.chain(self.attributes.conflicts());
        own.chain(metadata).chain(&self.uses).copied().collect()
    }
}

/// The kind of each foreign write.
#[derive(Default)]
pub(super) struct ForeignWrites {
    kinds: BTreeMap<Revision, Foreign>,
    /// Those that a program made through a mount.
    by_programs: BTreeSet<Revision>,
}

impl ForeignWrites {
    /// Adds the foreign writes to the rows that are not known yet.
    pub(super) async fn look_up(
        &mut self,
        session: &Session,
        rows: &Rows,
        ours: impl Fn(Revision) -> bool,
    ) -> Result<()> {
        let revisions = rows.revisions().into_iter();
        let new = revisions
            .filter(|it| !ours(*it) && !self.kinds.contains_key(it))
            .collect();
        let more = Self::of(session, new).await?;
        self.kinds.extend(more.kinds);
        self.by_programs.extend(more.by_programs);
        Ok(())
    }

    pub(super) fn has_operations(&self) -> bool {
        self.kinds.values().any(|kind| *kind != Foreign::Unlogged)
    }

    pub(super) async fn of(session: &Session, revisions: Vec<Revision>) -> Result<Self> {
        let found = session.of_records(&revisions, |record| match record.operation.as_deref() {
            Some(UNDO | RESTORE) => (Foreign::Return(record.about), false),
            _ => (Foreign::Change, record.program.is_some()),
        });
        let (mut found, mut writes) = (found.await?, Self::default());
        for revision in revisions {
            let (kind, has_program) = found
                .remove(&revision)
                .unwrap_or((Foreign::Unlogged, false));
            writes.kinds.entry(revision).or_insert(kind);
            writes.by_programs.extend(has_program.then_some(revision));
        }
        Ok(writes)
    }

    /// Returns whether a write may be only a stage. Programs take content away and put it back, as
    /// `git stash` does, without making it theirs.
    pub(super) fn is_by_program(&self, revision: Revision) -> bool {
        self.by_programs.contains(&revision)
    }

    pub(super) fn foreign(&self, revision: Revision) -> Foreign {
        self.kinds
            .get(&revision)
            .cloned()
            .unwrap_or(Foreign::Change)
    }

    pub(super) fn undoes(&self, revision: Revision, undone: Revision) -> bool {
        matches!(self.kinds.get(&revision), Some(Foreign::Return(about)) if about.contains(&undone))
    }

    pub(super) fn is_unlogged(&self, revision: Revision) -> bool {
        self.kinds.get(&revision) == Some(&Foreign::Unlogged)
    }
}

/// Classifies rows according to the writes made to them.
pub(super) struct Classifier<'j, F> {
    pub ours: F,
    pub others: &'j ForeignWrites,
}

impl<F: Fn(Revision) -> bool> Classifier<'_, F> {
    pub(super) fn classify(&self, rows: &Rows, restore_times: bool) -> Classified {
        let (mut displaced, mut taken_back) = (Vec::new(), BTreeMap::new());
        let names = rows.names.iter().map(|(name, timeline)| {
            let mut standing = self.raw_standing(timeline);
            if self.is_undone(timeline, standing.conflicts()) {
                standing = WriteStatus::Untouched;
            }
            if let WriteStatus::Touched { before, by, .. } = &mut standing {
                // A name that we removed together with a file of ours is not restored without that
                // file.
                let is_back = |it: &DentryRecord| !self.is_made_and_taken(rows, it.ino);
                *before = before.filter(is_back);
                // If a foreign write has since put an entry here and we removed it, restore that
                // entry.
                if let Some(theirs) = self.taken_from_others(timeline).filter(is_back) {
                    let was = before.replace(theirs).filter(|was| was.ino != theirs.ino);
                    let by = std::mem::take(by);
                    displaced.extend(was.map(|was| (was.ino, theirs.ino, by.clone())));
                    taken_back.insert(name.clone(), by);
                }
            }
            (name.clone(), standing)
        });
        let names = names.collect();
        let inodes = rows.inodes.iter();
        let inodes = inodes.map(|(ino, inode)| (*ino, self.inode(inode, restore_times)));
        Classified {
            names,
            inodes: inodes.collect(),
            displaced,
            taken_back,
        }
    }

    /// Returns whether an undo of our last write to a name has put another entry there, which
    /// [returned](super::parents) from a deleted directory.
    fn is_undone(&self, name: &Timeline<DentryRecord>, later: &[Revision]) -> bool {
        let last = name.writes.iter().rfind(|(by, _)| (self.ours)(*by));
        let undo = last.zip(later.first()).filter(|_| name.before.is_none());
        undo.is_some_and(|((last, entry), by)| entry.is_some() && self.others.undoes(*by, *last))
    }

    fn inode(&self, rows: &InodeRows, restore_times: bool) -> ClassifiedInode {
        let content = rows.timeline.side(Contents::of);
        let mut contents = self
            .reverted_over_others(&content)
            .unwrap_or_else(|| self.value(rows, &content));
        if let WriteStatus::Touched { by, .. } = &mut contents
            && let Some((last, left @ Some(_))) =
                content.writes.iter().rfind(|(by, _)| (self.ours)(*by))
            && left == content.now()
        {
            by.retain(|by| by < last || !self.others.is_by_program(*by));
        }
        // Metadata that we removed together with a file of ours is not restored without that file.
        let stays_gone = contents.before().is_none() && self.is_taken_by_us(&content);
        let metadata = rows.metadata.iter().filter(|_| !stays_gone);
        let is_made = matches!(contents.before(), Some(None));
        ClassifiedInode {
            attributes: self.value(rows, &self.attributes(rows)),
            modified: match contents.before() {
                None if restore_times
                    || content.writes.is_empty()
                        && rows.timeline.side(naming).writes.is_empty() =>
                {
                    self.modified(rows)
                }
                _ => None,
            },
            metadata: metadata
                .map(|(key, timeline)| (key.clone(), self.standing(timeline)))
                .collect(),
            purged_metadata: self.purged_metadata(rows),
            uses: if is_made { self.uses(rows) } else { vec![] },
            namings: match is_made {
                true => self.changes_of_others(&rows.timeline.side(naming)),
                false => vec![],
            },
            is_made,
            merged: None,
            contents,
        }
    }

    /// Returns the status of a content that is as before only because we also took out the changes of
    /// others, as `git checkout` does. An undo must bring those back.
    fn reverted_over_others(
        &self,
        content: &Timeline<Known<Contents>>,
    ) -> Option<WriteStatus<Known<Contents>>> {
        let (last, now) = content.writes.last()?;
        if now.is_none() || *now != content.before || !(self.ours)(*last) {
            return None;
        }
        let standing = self.raw_standing(content);
        let mut others = standing.conflicts().iter();
        others
            .any(|by| self.is_foreign_change(*by))
            .then_some(standing)
    }

    fn purged_metadata(&self, rows: &InodeRows) -> Vec<(String, Option<Bytes>)> {
        let purged = rows.metadata.iter().filter_map(|(key, timeline)| {
            let ((by, None), earlier) = timeline.writes.split_last()? else {
                return None;
            };
            let is_touched = earlier.iter().any(|(by, _)| (self.ours)(*by));
            if rows.is_there() || is_touched || !self.others.is_unlogged(*by) {
                return None;
            }
            let last = earlier.last().map_or(&timeline.before, |(_, value)| value);
            Some((key.clone(), Some(last.as_ref()?.value()?.clone())))
        });
        purged.collect()
    }

    /// Works like [`standing`](Self::standing), except that a file that was only renamed keeps its
    /// value, even if its earlier state was collected.
    fn value<V: Clone + PartialEq>(
        &self,
        rows: &InodeRows,
        timeline: &Timeline<Known<V>>,
    ) -> WriteStatus<Known<V>> {
        let standing = self.standing(timeline);
        match standing.is_collected() && !rows.more_than_names {
            true => WriteStatus::Untouched,
            false => standing,
        }
    }

    /// Returns whether a file exists, or would exist if we had not deleted it.
    pub(super) fn has_stayed(&self, rows: &InodeRows) -> bool {
        rows.is_there() || self.is_taken_by_us(&rows.timeline.side(Contents::of))
    }

    /// Returns whether we both created and deleted a file.
    fn is_made_and_taken(&self, rows: &Rows, ino: u64) -> bool {
        let Some(rows) = rows.inodes.get(&ino) else {
            return false;
        };
        let contents = rows.timeline.side(Contents::of);
        let first = contents.writes.first();
        contents.before.is_none()
            && first.is_some_and(|(by, _)| (self.ours)(*by))
            && self.is_taken_by_us(&contents)
    }

    /// Returns whether others had written to a file that we created and deleted.
    pub(super) fn has_deleted_foreign_text(&self, rows: &Rows, ino: u64) -> bool {
        let writes = || self.changes_of_others(&rows.inodes[&ino].timeline.side(Contents::of));
        self.is_made_and_taken(rows, ino)
            && writes().into_iter().any(|by| self.is_foreign_change(by))
    }

    fn is_taken_by_us(&self, contents: &Timeline<Known<Contents>>) -> bool {
        let last = contents.writes.last();
        last.is_some_and(|(revision, value)| value.is_none() && (self.ours)(*revision))
    }

    fn uses(&self, rows: &InodeRows) -> Vec<Revision> {
        let mut uses = self.changes_of_others(&self.attributes(rows));
        for metadata in rows.metadata.values() {
            uses.extend(self.changes_of_others(metadata));
        }
        uses
    }

    pub(super) fn changes_of_others<V: Clone + PartialEq>(
        &self,
        timeline: &Timeline<V>,
    ) -> Vec<Revision> {
        let foreign = |revision| self.others.foreign(revision);
        let mut writes = timeline.standing_foreign(&self.ours, foreign);
        writes.retain(|revision| !self.others.is_unlogged(*revision));
        writes
    }

    /// Returns the status of a row, treating a row that already has the value to restore as
    /// untouched.
    pub(super) fn standing<V: Clone + PartialEq>(&self, timeline: &Timeline<V>) -> WriteStatus<V> {
        let standing = self.raw_standing(timeline);
        match standing.before() {
            Some(before) if before == timeline.now() => WriteStatus::Untouched,
            _ => standing,
        }
    }

    pub(super) fn raw_standing<V: Clone + PartialEq>(
        &self,
        timeline: &Timeline<V>,
    ) -> WriteStatus<V> {
        timeline.standing(&self.ours, |revision| self.others.foreign(revision))
    }

    /// Returns the entry that a name points to, if a foreign write put it there.
    pub(super) fn named_by_others(&self, name: &Timeline<DentryRecord>) -> Option<DentryRecord> {
        let foreign = |revision| self.others.foreign(revision);
        let theirs = name.made_by_others(&self.ours, foreign)?;
        *Some(theirs).filter(|theirs| *theirs == name.now())?
    }

    /// Returns the entry that a foreign write put at a name and that we then removed.
    fn taken_from_others(&self, name: &Timeline<DentryRecord>) -> Option<DentryRecord> {
        let foreign = |revision| self.others.foreign(revision);
        let theirs = name.made_by_others(&self.ours, foreign)?;
        *Some(theirs).filter(|theirs| *theirs != name.now())?
    }
}
