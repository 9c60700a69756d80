//! The writes that an undo or a restore reverts, and the rows that they touched.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use nexus_kernel::{Error, Result, Revision};
use nexus_tree::mounts::Authors;

use super::meanwhile::Meanwhile;
use super::timeline::IMPLIED;
use super::{UndoRemainder, UndoReport};
use crate::forks::part_of;
use crate::history::activity::moved_from;
use crate::history::hidden_versions::is_note;
use crate::history::identity::Name;
use crate::history::log::{Change, ChangeKind, Record};
use crate::session::Session;
use crate::view::View;

/// A change to one inode under one name. It is small, because a job holds millions.
pub(super) struct Touch {
    pub revision: Revision,
    pub ino: u64,
    pub parent: u64,
    /// The path at that time, or only the name if the caller may not see the path.
    pub path: Box<str>,
    pub act: Act,
    /// Whether the content or attributes may have changed.
    pub values: bool,
    /// Whether the custom metadata may have changed.
    pub metadata: bool,
    /// In a job, the [group](super::partition) that it belongs to.
    pub group: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Act {
    /// The name may have changed.
    Write,
    /// The name did not change.
    Describe,
    /// The source or the destination of a move.
    Move,
    Delete,
    /// A directory was deleted, with any contents that it had.
    DeleteTree,
    /// A version was [hidden or shown](super::deleted_versions).
    Note,
}

impl Touch {
    /// Returns a touch that may have changed everything about an entry.
    pub(super) fn new(revision: Revision, ino: u64, (parent, path): (u64, &str), act: Act) -> Self {
        Self {
            revision,
            ino,
            parent,
            path: path.into(),
            act,
            values: true,
            metadata: true,
            group: 0,
        }
    }

    pub(super) fn of(change: &Change, record: &Record) -> impl Iterator<Item = Self> {
        let (act, values, metadata) = match change.kind {
            _ if is_note(change) => (Act::Note, false, false),
            ChangeKind::AttributeChange => (Act::Describe, true, false),
            ChangeKind::MetadataChange => (Act::Describe, false, true),
            ChangeKind::FileRename | ChangeKind::DirRename => (Act::Move, false, false),
            ChangeKind::LinkCreate => (Act::Write, false, false),
            ChangeKind::FileDelete => (Act::Delete, true, true),
            ChangeKind::DirDelete => (Act::DeleteTree, true, true),
            // The metadata of a newly created file is removed together with the file.
            ChangeKind::FileWrite => (Act::Write, true, change.version > 1),
            _ => (Act::Write, true, false),
        };
        let is_compound = record.operation.is_some();
        let source = change.old_parent.zip(moved_from(change));
        let places = source.into_iter().chain([(change.parent, &*change.path)]);
        places.map(move |(parent, path)| Self {
            values: values || is_compound,
            metadata: metadata || is_compound,
            ..Self::new(record.revision, change.ino.0, (parent.0, path), act)
        })
    }

    pub(super) fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    pub(super) fn is_deletion(&self) -> bool {
        matches!(self.act, Act::Delete | Act::DeleteTree)
    }
}

/// Everything that is to be reverted.
#[derive(Default)]
pub(super) struct Selection {
    /// For a restore, the revision after which every write is selected.
    pub point: Option<Revision>,
    /// The exceptions to that.
    pub meanwhile: Meanwhile,
    /// For an undo, the operations. Each has a change that the caller may see and asked for.
    pub operations: BTreeSet<Revision>,
    /// The housekeeping commits that [completed](super::trees) the operations' deletions.
    pub purges: BTreeSet<Revision>,
    /// The touched inodes in such trees that the operations copied or brought back with a directory.
    pub brought: BTreeSet<u64>,
    pub touches: Vec<Touch>,
    /// The records of those operations that are undos or that deleted a version.
    pub records: BTreeMap<Revision, Record>,
    /// The operations of which only some changes are selected.
    pub partial: BTreeSet<Revision>,
    /// Inodes that must be left unchanged, each with the last revision responsible. Either an
    /// operation also changed them in a way that is not selected, or another file has taken their place.
    pub hidden: BTreeMap<u64, Revision>,
    /// Directories that still existed, away from their old location, when their contents were
    /// examined.
    pub seen: BTreeSet<u64>,
    /// Work that was asked for, but cannot be selected.
    pub remaining: BTreeSet<UndoRemainder>,
    pub actors: BTreeSet<String>,
    /// The latest delegates, as `NAME~KEY_ID`, that were passed over for an actor `NAME`. The caller may
    /// not know all of them.
    pub namesakes: Vec<String>,
    pub authors: Authors,
    /// For an undo, the revision up to which the [updates](super::updates) of forks were considered.
    pub updates_until: Revision,
    /// Whether the selection is used for several commits, and so is not made again for each attempt.
    pub is_final: bool,
}

impl Selection {
    pub(super) fn whole(&self) -> Part<'_> {
        Part {
            selection: self,
            touches: &self.touches,
            operations: self.operations.clone(),
            unfinished: BTreeSet::new(),
            until: IMPLIED,
        }
    }

    /// Adds what concerns the whole selection to a report.
    pub(super) fn complete(&self, mut report: UndoReport) -> UndoReport {
        report.actors = self.actors.iter().cloned().collect();
        report.remaining.extend(self.remaining.iter().cloned());
        report.remaining.sort_unstable();
        report.remaining.dedup();
        report
    }
}

/// What one commit reverts.
pub(super) struct Part<'s> {
    pub selection: &'s Selection,
    pub touches: &'s [Touch],
    pub operations: BTreeSet<Revision>,
    /// Those operations that also have changes in another part, which is not undone yet.
    pub unfinished: BTreeSet<Revision>,
    /// Later operations count as foreign.
    pub until: Revision,
}

/// The rows that a part may have touched, each with the first revision that may have touched it.
#[derive(Default)]
pub(super) struct Touched {
    pub names: BTreeMap<Name, Revision>,
    pub inodes: BTreeMap<u64, Revision>,
    /// Inodes whose custom metadata the operations may have touched.
    pub metadata: BTreeSet<u64>,
    /// Inodes whose content or attributes the operations may have touched.
    pub values: BTreeSet<u64>,
    /// The path of each inode as the operations recorded it. The caller may see these paths.
    pub paths: BTreeMap<u64, String>,
    /// The path of each name as the operations recorded it.
    pub name_paths: BTreeMap<Name, String>,
    /// Trees that were deleted as a whole.
    pub deleted: Vec<DeletedTree>,
}

/// A directory that was deleted with all its contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DeletedTree {
    pub top: u64,
    pub revision: Revision,
}

impl Part<'_> {
    pub(super) fn first(&self) -> Revision {
        self.touches
            .iter()
            .map(|it| it.revision)
            .min()
            .unwrap_or_default()
    }

    pub(super) fn is_restore(&self) -> bool {
        self.selection.point.is_some()
    }

    /// Returns whether a write is selected, in this part or in another.
    pub(super) fn contains(&self, revision: Revision) -> bool {
        let Selection {
            point,
            operations,
            purges,
            ..
        } = self.selection;
        point.is_some_and(|point| revision > point && !self.selection.meanwhile.contains(revision))
            || revision <= self.until && operations.contains(&revision)
            || purges.contains(&revision)
            || revision == IMPLIED
    }

    /// Checks that the history that was read had not been collected. This works after reading,
    /// because the floor rises before rows are deleted. An update of a fork ends its history too.
    pub(super) async fn check_readable(&self, session: &Session) -> Result<()> {
        match (self.selection.point, self.operations.first()) {
            (Some(point), _) => {
                session.zone.check_readable(point).await?;
                Box::pin(check_restorable(session, point, self.touches)).await
            }
            (None, Some(first)) => session.check_reaches_back_to(*first).await,
            (None, None) => Ok(()),
        }
    }

    pub(super) fn touched(&self) -> Touched {
        let mut touched = Touched::default();
        for touch in self.touches.iter().filter(|it| it.act != Act::Note) {
            let Touch { ino, revision, .. } = *touch;
            let path = touch.path.starts_with('/').then(|| touch.path.to_string());
            keep_first(&mut touched.inodes, ino, revision);
            if touch.act != Act::Describe && !touch.name().is_empty() {
                let name = (touch.parent, touch.name().to_owned());
                touched
                    .name_paths
                    .extend(path.clone().map(|path| (name.clone(), path)));
                keep_first(&mut touched.names, name, revision);
            }
            touched.paths.extend(path.map(|path| (ino, path)));
            touched.values.extend(touch.values.then_some(ino));
            touched.metadata.extend(touch.metadata.then_some(ino));
            if touch.act == Act::DeleteTree {
                touched.deleted.push(DeletedTree { top: ino, revision });
            }
        }
        // Handle the latest deletion first, so that a file with names in several trees has the
        // state that it had when the last tree was deleted.
        touched.deleted.sort_by_key(|tree| Reverse(tree.revision));
        touched
    }
}

pub(super) fn keep_first<K: Ord>(firsts: &mut BTreeMap<K, Revision>, key: K, revision: Revision) {
    let first = firsts.entry(key).or_insert(revision);
    *first = revision.min(*first);
}

impl Touched {
    /// Converts paths relative to the directory `top` into full paths, each paired with `top`.
    pub(super) fn below(&self, top: u64, paths: Vec<String>) -> Vec<(u64, String)> {
        let above = self.paths.get(&top).map_or("", String::as_str);
        let paths = paths.into_iter();
        paths
            .map(|below| (top, format!("{above}{below}")))
            .collect()
    }
}

/// Refuses to restore an entry of a fork to a point before the fork's last update.
pub(super) async fn check_restorable(
    session: &Session,
    point: Revision,
    touches: &[Touch],
) -> Result<()> {
    let (then, mut parts) = (View::latest(&session.zone).as_of(point), HashSet::new());
    for touch in touches {
        if !parts.insert(part_of(touch.ino)) {
            continue;
        }
        let Some(part) = then.part(touch.ino).await? else {
            continue;
        };
        let updated = session.zone.epoch(&part, None).await?.since;
        if updated > point {
            return Err(Error::conflict(
                "nothing was restored, because a fork at or below this path has been updated since that \
                 point, and would lose its origin's changes; choose a later point or other paths, undo \
                 the fork's own operations, or read the old content with `nexus cat --at`",
            )
            .with("updated_at", updated));
        }
    }
    Ok(())
}
