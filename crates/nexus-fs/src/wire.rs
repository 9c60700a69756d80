//! Conversions from this crate's result types to the wire types of `nexus-api`.

use nexus_api::{self as api, conversions};

use crate::cleanup::maintenance::Duplicates;
use crate::history::diff_tree::{TreeChange, TreeDiffPage};
use crate::history::fork::{MergeChange, MergeConflict, MergeReport};
use crate::history::lineage::{
    Lineage, LineageDirection, LineageEntry, LineageFile, LineageSource,
};
use crate::history::log::LogPage;
use crate::history::snapshots::{Snapshot, SnapshotPage};
use crate::history::undo::{UndoEffect, UndoKind, UndoReport};
use crate::history::versions::VersionAt;
use crate::history::workspaces::{Fork, Workspace};
use crate::text::edit::EditMatch;
use crate::text::edit_file::Edited;
use crate::text::file_diff::FileDiff;

impl TryFrom<&api::VersionAt> for VersionAt {
    type Error = nexus_kernel::Error;

    fn try_from(side: &api::VersionAt) -> Result<Self, Self::Error> {
        Ok(match side {
            api::VersionAt::Version(version) => Self::Version(*version),
            api::VersionAt::At(at) => Self::At(at.try_into()?),
        })
    }
}

/// Converts every element of a list.
fn each<T, U: From<T>>(list: Vec<T>) -> Vec<U> {
    list.into_iter().map(U::from).collect()
}

conversions! {
    set: Duplicates => api::Duplicates { etag: set.etag.to_string(), ..set.{size, paths} }
    page: LogPage => api::LogPage { records: each(page.records), ..page.{next, previous} }
    found: EditMatch => api::EditMatch {
        edit_index: u32::try_from(found.edit_index).unwrap_or(u32::MAX),
        strategy: found.strategy.as_str().to_owned(),
        match_count: found.match_count as u64,
        problem: found.problem(),
        ..found.{
            similarity, line_start, line_end, original_text, applied, lines, differences,
            already_at,
        }
    }
    edited: Edited => api::Edited {
        replication: None,
        warnings: edited.warnings(),
        matches: each(edited.matches),
        stat: edited.stat.into(),
        ..edited.{applied, diff, revision, problem}
    }
    diff: FileDiff => api::FileDiff {
        old: diff.old.map(Into::into),
        new: diff.new.map(Into::into),
        readable: None,
        ..diff.{text, differs, added, removed, binary}
    }
    change: TreeChange => api::TreeChange {
        old: change.old.map(Into::into),
        new: change.new.map(Into::into),
        ..change.{kind, path, old_path, content, attributes, metadata, below}
    }
    page: TreeDiffPage => api::TreeDiffPage {
        from: page.diff.from,
        to: page.diff.to,
        changes: each(page.diff.changes),
        total: page.total as u64,
        ..page.{next}
    }
    file: LineageFile => api::LineageFile { ino: file.ino.0, ..file.{version, path, path_now} }
    entry: LineageEntry => api::LineageEntry {
        direction: match entry.direction {
            LineageDirection::Descendants => api::LineageDirection::Descendants,
            LineageDirection::Both | LineageDirection::Ancestors => {
                api::LineageDirection::Ancestors
            }
        },
        depth: u32::try_from(entry.depth).unwrap_or(u32::MAX),
        kind: entry.kind.as_str().to_owned(),
        source: match entry.source {
            LineageSource::File(file) => api::LineageSource::File(file.into()),
            LineageSource::External(name) => api::LineageSource::External(name),
        },
        file: entry.file.into(),
        ..entry.{revision, time, actor}
    }
    lineage: Lineage => api::LineagePage {
        file: lineage.file.into(),
        entries: each(lineage.entries),
        ..lineage.{hidden, next}
    }
    effect: UndoEffect => api::UndoEffect { kind: effect.kind.into(), ..effect.{path, from} }
    report: UndoReport => api::UndoReport {
        effects: each(report.effects),
        replication: None,
        mounts: Vec::new(),
        zone_path: "/".to_owned(),
        job: None,
        ..report.{revisions, operations, conflicts, merged, kept, remaining, backups, actors, diffs}
    }
    snapshot: Snapshot => api::Snapshot {
        directory: snapshot.directory.0,
        ..snapshot.{name, number, path, revision, description, tags, actor, time, pinned, expires}
    }
    page: SnapshotPage => api::SnapshotPage { snapshots: each(page.snapshots), ..page.{next} }
    workspace: Workspace => api::Workspace {
        ino: workspace.directory.0,
        ..workspace.{path, name, description, tags, metadata, session, created_by, created, expires}
    }
    fork: Fork => api::Fork {
        ino: fork.directory.0,
        origin: fork.origin.0,
        ..fork.{path, origin_path, base, revision, created_by, created}
    }
    change: MergeChange => api::MergeChange {
        kind: change.kind.as_str().to_owned(),
        ..change.{path, old_path}
    }
    conflict: MergeConflict => api::MergeConflict {
        kind: conflict.kind.as_str().to_owned(),
        ..conflict.{path, resolved}
    }
    report: MergeReport => api::MergeReport {
        changes: each(report.changes),
        conflicts: each(report.conflicts),
        ..report.{fork, into, base, merged, revision, applied, backups, copied_links, other_route, new_readers}
    }
}

impl From<UndoKind> for api::UndoKind {
    fn from(kind: UndoKind) -> Self {
        match kind {
            UndoKind::Remove => Self::Remove,
            UndoKind::BringBack => Self::BringBack,
            UndoKind::RenameBack => Self::RenameBack,
            UndoKind::RestoreContent => Self::RestoreContent,
            UndoKind::Attributes => Self::Attributes,
            UndoKind::Metadata => Self::Metadata,
        }
    }
}
