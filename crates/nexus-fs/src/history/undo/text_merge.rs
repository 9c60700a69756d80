//! Undoes changes line by line in text files that other operations have also changed since.

use std::collections::BTreeSet;

use bytes::Bytes;
use nexus_kernel::{Result, Revision};

use super::classify::{Classified, ClassifiedInode, Classifier};
use super::lines::RevertedText;
use super::rows::{InodeRows, Rows};
use super::texts::{Stretch, TextHistory, Texts};
use super::timeline::{Known, Timeline, WriteStatus};
use super::values::{Contents, Merged};
use super::work::Work;
use crate::etag::Etag;
use crate::history::identity::Identity;
use crate::session::Session;

impl Work<'_> {
    /// Removes our lines from the texts that have later foreign writes, except for files that are
    /// being discarded. If both sides changed the same lines, the foreign writes remain conflicts.
    pub(super) async fn merge_lines<F: Fn(Revision) -> bool>(
        &self,
        session: &Session,
        (rows, discarded): (&Rows, &BTreeSet<u64>),
        classifier: &Classifier<'_, F>,
        classified: &mut Classified,
        texts: &mut Texts,
    ) -> Result<()> {
        for (ino, inode) in &mut classified.inodes {
            let own = &rows.inodes[ino];
            let is_contested = !inode.contents.conflicts().is_empty();
            if !is_contested || !own.is_file() || discarded.contains(ino) {
                continue;
            }
            // We did not write the lines of a moved file, and its other zone is about to restore them.
            if is_moved_in(session, classifier, own).await? {
                continue;
            }
            let merged = merged(session, classifier, own, texts).await;
            match merged {
                Ok(merged) => inode.is_merged(merged),
                Err(error) => {
                    // A content may be missing because retention has collected it in the meantime.
                    self.ours.check_readable(session).await?;
                    return Err(error);
                }
            }
        }
        Ok(())
    }
}

impl ClassifiedInode {
    fn is_merged(&mut self, merged: Option<Merged>) {
        let Some(mut merged) = merged else { return };
        let WriteStatus::Touched { before, by, .. } = &mut self.contents else {
            return;
        };
        if merged.odds.is_empty() {
            merged.by = std::mem::take(by);
            // If no foreign change remains in the text, this is a plain undo.
            let is_before = match &before {
                Some(Known::Is(before)) => is_of(before, &merged.text),
                Some(Known::Collected) => false,
                None => merged.text.is_empty(),
            };
            if is_before {
                return;
            }
            if self.is_made {
                // The file is kept, and so are the foreign changes to its attributes and metadata.
                self.uses.clear();
                self.namings.clear();
                self.attributes = WriteStatus::Untouched;
            }
        }
        self.merged = Some(merged);
    }
}

/// Returns whether we may have moved a file's content here from another zone. A move keeps the
/// modification time.
async fn is_moved_in<F: Fn(Revision) -> bool>(
    session: &Session,
    classifier: &Classifier<'_, F>,
    file: &InodeRows,
) -> Result<bool> {
    for (by, state) in &file.timeline.writes {
        if let Some(Known::Is(state)) = state
            && (classifier.ours)(*by)
            && state.modified < state.changed
        {
            let has_neighbours = state.owner.contains(":@") || !session.zone.tree.mounts.is_empty();
            let is_copied = file.timeline.before.is_none() && state.modified < state.created;
            if is_copied && has_neighbours || Identity::new(session).leaves_zone(*by).await? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

fn is_of(contents: &Contents, text: &[u8]) -> bool {
    let record = contents.as_record();
    let etag = record.content_etag().ok().flatten();
    contents.size == text.len() as u64
        && etag.is_some_and(|etag| etag == Etag::of(etag.algorithm, text))
}

/// Returns the text without our changes, or `None` if it cannot be merged line by line.
async fn merged<F: Fn(Revision) -> bool>(
    session: &Session,
    classifier: &Classifier<'_, F>,
    file: &InodeRows,
    texts: &mut Texts,
) -> Result<Option<Merged>> {
    let timeline = &file.timeline.side(Contents::of);
    let Some(mut changes) = classifier.stretches(timeline) else {
        return Ok(None);
    };
    // A file that we deleted is restored as the foreign writes left it.
    let deleted = changes.pop_if(|[_, after]| after.is_none());
    let (is_there, now) = match (timeline.now(), deleted) {
        (Some(Known::Is(now)), None) => (true, now.clone()),
        (None, Some([Some(last), _])) => (false, last),
        _ => return Ok(None),
    };
    let Some(others) = classifier.between(timeline, changes.len()) else {
        return Ok(None);
    };
    let last = file.known().next_back();
    let course = TextHistory {
        name: last.map(|(it, _)| it.name.clone()).unwrap_or_default(),
        ours: changes,
        others,
        now,
    };
    let Some(remains) = texts.without_ours(session, &course).await? else {
        return Ok(None);
    };
    let TextHistory { ours, now, .. } = course;
    let (remains, codec) = &*remains;
    let odds = remains.odds();
    let text = codec.encode(RevertedText::clone(remains).into_text());
    let Some(text) = text.map(Bytes::from) else {
        return Ok(None);
    };
    Ok(Some(Merged {
        is_now: is_there && is_of(&now, &text),
        text,
        odds,
        by: Vec::new(),
        before: ours.first().and_then(|[before, _]| before.clone()),
    }))
}

impl<F: Fn(Revision) -> bool> Classifier<'_, F> {
    /// Returns the contents that foreign writes produced after each of our first `changes` changes,
    /// or `None` if any was collected.
    fn between(
        &self,
        timeline: &Timeline<Known<Contents>>,
        changes: usize,
    ) -> Option<Vec<(usize, Option<Contents>)>> {
        let foreign = |revision| self.others.foreign(revision);
        let between = timeline
            .between(&self.ours, foreign, |it| self.others.is_by_program(it))
            .into_iter();
        let between = between.filter(|(after, _)| *after <= changes);
        let known = between.map(|(after, value)| match value {
            Some(Known::Is(contents)) => Some((after, Some(contents.clone()))),
            Some(Known::Collected) => None,
            None => Some((after, None)),
        });
        known.collect()
    }

    /// Returns the contents before and after each of our changes. Returns `None` if any was
    /// collected, or if we deleted the file before our last change.
    fn stretches(&self, timeline: &Timeline<Known<Contents>>) -> Option<Vec<Stretch>> {
        let foreign = |revision| self.others.foreign(revision);
        let stretches = timeline.stretches(&self.ours, foreign);
        let known = |value: &Option<Known<Contents>>| match value {
            Some(Known::Is(contents)) => Some(Some(contents.clone())),
            Some(Known::Collected) => None,
            None => Some(None),
        };
        let last = stretches.len().checked_sub(1);
        let mut changes = Vec::with_capacity(stretches.len());
        for (index, [before, after]) in stretches.into_iter().enumerate() {
            let is_there = after.is_some() || Some(index) == last;
            if !is_there || before.is_none() && index > 0 {
                return None;
            }
            changes.push([known(before)?, known(after)?]);
        }
        Some(changes)
    }
}
