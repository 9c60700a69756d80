//! Describes an erasure for the other sites of an eventual zone, and repeats theirs.
//!
//! The commit that begins an erasure leaves a notice, so a crash cannot keep it from the other sites. The
//! synchronisation replaces the notice by a description, which lists the [marks](super::marks) of the
//! erased versions, and those of the other files that have had the same paths.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Entry, KeyRange, Op, Result, Revision};
use nexus_macros::compile_once;
use nexus_tree::journal;
use prost::Message;
use tokio::sync::{RwLock, RwLockWriteGuard};

use super::finding::{Found, path_now, states};
use super::marks::{Losers, Mark, Marker, Survey, hash_of};
use super::trees::{BATCH, describe};
use super::{TreeErasure, all, is_open};
use crate::path;
use crate::records::{decode, encode};
use crate::session::Session;
use crate::types::At;
use crate::view::View;
use crate::zone::Zone;

/// The notices are among the records of the synchronisation, and go with them.
const NOTICES: &str = "sync/erased/";
/// A part of a description ends after this many marks. A path contributes at most its newest this many.
const MARKS_MAX: usize = 4_096;
/// The time in the mark of a directory or a symbolic link.
const TIMELESS: i64 = i64::MIN;
/// A report names this many files that had to be kept.
const NAMED_MAX: usize = 3;

/// Says what a commit has begun to erase.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Notice {
    /// Everything that was at these paths is erased, except for the inodes in `kept`.
    #[prost(string, repeated, tag = "1")]
    pub paths: Vec<String>,
    #[prost(uint64, repeated, tag = "2")]
    pub kept: Vec<u64>,
    /// The inodes of a forgotten file.
    #[prost(uint64, repeated, tag = "3")]
    pub inodes: Vec<u64>,
    #[prost(int64, tag = "4")]
    pub time: i64,
}

impl Notice {
    pub(super) fn write(&self) -> Op {
        Op::PutStamped(journal::key(NOTICES), encode(self))
    }
}

/// A part of a description. It has all marks of its paths, so it can be applied without the others.
#[derive(Clone, PartialEq, Message)]
struct Part {
    #[prost(message, repeated, tag = "1")]
    places: Vec<Place>,
    /// A path whose deleted files from before `time` are erased even if the erasing site never had them.
    #[prost(string, optional, tag = "2")]
    top: Option<String>,
    #[prost(int64, tag = "3")]
    time: i64,
}

/// The marks of one path.
#[derive(Clone, PartialEq, Message)]
struct Place {
    #[prost(fixed64, tag = "1")]
    path: u64,
    #[prost(sfixed64, repeated, tag = "2")]
    erased: Vec<i64>,
    #[prost(sfixed64, repeated, tag = "3")]
    kept: Vec<i64>,
}

/// One or more descriptions.
#[derive(Default)]
struct Description {
    erased: BTreeSet<Mark>,
    kept: BTreeSet<Mark>,
    tops: Vec<(String, i64)>,
}

/// What this site has of a description.
#[derive(Default)]
struct Selection {
    /// The files to erase, each with its path if it exists.
    files: BTreeMap<u64, Option<String>>,
    others: BTreeSet<u64>,
    /// The paths of the files that have an erased version, but have become other files since.
    mixed: Vec<String>,
}

impl Description {
    fn read(parts: &[Bytes]) -> Result<Self> {
        let mut whole = Self::default();
        for part in parts {
            let Part { places, top, time } = decode::<Part>(part.clone())?;
            for Place { path, erased, kept } in places {
                whole.erased.extend(erased.into_iter().map(|it| (path, it)));
                whole.kept.extend(kept.into_iter().map(|it| (path, it)));
            }
            if let Some(top) = top {
                whole.tops.push((path::normalize(&top)?.to_owned(), time));
            }
        }
        // One erasure may have kept what the next one erased.
        whole.kept.retain(|it| !whole.erased.contains(it));
        Ok(whole)
    }

    /// A mark that an erased and a kept file share says nothing, and is left out.
    fn into_parts(self) -> Vec<Bytes> {
        let newest = |marks: &BTreeSet<Mark>, others: &BTreeSet<Mark>, path: u64| -> Vec<i64> {
            let all = marks.range((path, i64::MIN)..=(path, i64::MAX)).rev();
            let own = all.filter(|it| !others.contains(*it));
            own.take(MARKS_MAX).map(|it| it.1).collect()
        };
        let (mut parts, mut part, mut count) = (Vec::new(), Part::default(), 0);
        for path in BTreeSet::from_iter(self.erased.iter().map(|it| it.0)) {
            if count >= MARKS_MAX {
                parts.push(encode(&std::mem::take(&mut part)));
                count = 0;
            }
            let erased = newest(&self.erased, &self.kept, path);
            let kept = newest(&self.kept, &self.erased, path);
            count += 1 + erased.len() + kept.len();
            part.places.push(Place { path, erased, kept });
        }
        for (top, time) in self.tops {
            (part.top, part.time) = (Some(top), time);
            parts.push(encode(&std::mem::take(&mut part)));
        }
        parts.extend((!part.places.is_empty()).then(|| encode(&part)));
        parts
    }

    async fn select(&self, view: View<'_>, losers: &Losers, is_late: bool) -> Result<Selection> {
        let times = BTreeSet::from_iter(self.erased.iter().chain(&self.kept).map(|it| it.1));
        let (mut marker, names) = (Marker::new(view, losers), BTreeSet::new());
        let survey = marker.survey(&names, &times, Revision(u64::MAX)).await?;
        let having = |wanted: &BTreeSet<Mark>| -> BTreeSet<u64> {
            let found = survey.marks.iter().filter(|it| !it.1.is_disjoint(wanted));
            found.map(|it| *it.0).collect()
        };
        let (marked, kept) = (having(&self.erased), having(&self.kept));
        let (mut chosen, mut selection) = (marked.clone(), Selection::default());
        if !is_late {
            // A save may have given the file a new inode. A loser takes no winner with it.
            let ends = &marked | &kept;
            for ino in &(&(&marked - &kept) & &survey.named) {
                chosen.extend(survey.later_than(*ino, &ends));
            }
        }
        for ino in chosen {
            let path = path_now(view, ino).await?;
            if kept.contains(&ino) || is_late && path.is_some() {
                if marked.contains(&ino) {
                    let path = path.unwrap_or_else(|| format!("the deleted inode {ino}"));
                    selection.mixed.push(path);
                }
            } else {
                selection.files.insert(ino, path);
            }
        }
        for (top, time) in &self.tops {
            let newest = view.tree.revision().await?;
            let found = Found::at(view, top, newest, &kept).await?;
            for ino in found.files.into_keys() {
                if !kept.contains(&ino) && selection.is_left_over(view, &survey, ino, *time).await?
                {
                    selection.files.insert(ino, None);
                }
            }
            for ino in found.others.into_iter().filter(|_| !is_late) {
                let path = path_now(view, ino).await?;
                if path.is_none_or(|it| self.erased.contains(&(hash_of(&it), TIMELESS))) {
                    selection.others.insert(ino);
                }
            }
        }
        Ok(selection)
    }
}

impl Selection {
    /// Returns whether a file was created before a time, is deleted, and is no version of one that stays.
    async fn is_left_over(
        &self,
        view: View<'_>,
        survey: &Survey,
        ino: u64,
        time: i64,
    ) -> Result<bool> {
        if self.files.contains_key(&ino) || path_now(view, ino).await?.is_some() {
            return Ok(false);
        }
        for later in survey.later_than(ino, &BTreeSet::new()) {
            if !self.files.contains_key(&later) && path_now(view, later).await?.is_some() {
                return Ok(false);
            }
        }
        Ok(states(view, ino).await?.iter().all(|it| it.created <= time))
    }
}

impl Zone {
    /// Returns the lock that an erasure in an eventual zone holds exclusively. The changes of other sites
    /// are applied under it, so that none of them brings the erased contents back.
    #[doc(hidden)]
    #[must_use]
    pub fn erasing(&self) -> Arc<RwLock<()>> {
        Arc::clone(&self.shared.erasing)
    }
}

#[doc(hidden)]
#[compile_once]
impl Session {
    /// Takes the [lock](Zone::erasing) if the zone is eventual. The erasure must then leave a notice.
    pub(super) async fn lock_out_other_sites(&self) -> Result<Option<RwLockWriteGuard<'_, ()>>> {
        Ok(match self.zone.held_since().await? {
            Some(_) => Some(self.zone.erasing.write().await),
            None => None,
        })
    }

    /// Returns the notices of the erasures that have not been described yet, oldest first.
    pub async fn undescribed_erasures(&self) -> Result<Vec<Entry>> {
        let view = self.zone.view(At::Latest).await?;
        all(view, KeyRange::prefix(journal::key(NOTICES))).await
    }

    /// Describes the erasure of a notice, in parts of at most about 100 kB.
    pub async fn describe_erasure(
        &self,
        row: &Entry,
        losers: &BTreeSet<(u64, i64)>,
    ) -> Result<Vec<Bytes>> {
        let (view, revision) = (self.zone.view(At::Latest).await?, row.value.revision);
        let notice: Notice = decode(row.value.bytes.clone())?;
        let (mut marker, mut whole) = (Marker::new(view, losers), Description::default());
        let mut files = BTreeSet::from_iter(notice.inodes);
        let kept = BTreeSet::from_iter(notice.kept);
        for top in notice.paths {
            let found = Found::at(view, &top, Revision(revision.0 - 1), &kept).await?;
            files.extend(found.files.into_keys());
            for ino in found.others {
                for path in marker.paths_of(ino).await? {
                    whole.erased.insert((hash_of(&path), TIMELESS));
                }
            }
            whole.tops.push((top, notice.time));
        }
        let (mut names, times) = (BTreeSet::new(), BTreeSet::new());
        for ino in &files {
            let marks = marker.marks_of(*ino, &mut names).await?;
            whole.erased.extend(marks);
        }
        for (ino, marks) in marker.survey(&names, &times, revision).await?.marks {
            if !files.contains(&ino) {
                whole.kept.extend(marks);
            }
        }
        Ok(whole.into_parts())
    }

    /// Erases what this site has of the described files. If it `is_late`, because later changes have
    /// arrived first, it removes no file. The report lists under `unfinished` what had to stay.
    pub async fn repeat_erasure(
        &self,
        parts: &[Bytes],
        losers: &BTreeSet<(u64, i64)>,
        is_late: bool,
    ) -> Result<TreeErasure> {
        self.caller.administer().await?;
        let (view, whole) = (self.zone.view(At::Latest).await?, Description::read(parts)?);
        let mut selection = whole.select(view, losers, is_late).await?;
        let mut paths = Vec::new();
        for (ino, path) in &selection.files {
            if self.zone.handles.is_open(*ino) {
                return Err(is_open().with("path", path.as_deref().unwrap_or("a deleted file")));
            }
            paths.extend(path.clone());
        }
        for paths in paths.chunks(BATCH) {
            self.remove_to_erase(paths, None, None).await?;
        }
        if !paths.is_empty() {
            // A program may have saved one of the files before its removal.
            let again = whole.select(view, losers, is_late).await?;
            for (ino, _) in again.files.into_iter().filter(|it| it.1.is_none()) {
                selection.files.entry(ino).or_default();
            }
        }
        let mut found = Found::exactly(view, selection.files).await?;
        found.others.extend(selection.others);
        let mut erasure = describe(view, &found, self.zone.revision().await?).await?;
        self.empty_all(&found).await?;
        if !found.files.is_empty() {
            erasure.former_paths = self.erase_in_log(&found.files, false).await?;
        }
        self.erase_queues(&found.others, &mut erasure.report)
            .await?;
        for path in selection.mixed.iter().take(NAMED_MAX) {
            erasure.report.unfinished.push(format!(
                "{} has an erased version, but may have become another file, so it was kept",
                path::shown(path)
            ));
        }
        Ok(erasure)
    }
}
