//! Reads the texts for a line-by-line undo, and limits the work spent on comparing them.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::Result;
use nexus_text::{LineCodec, breaks_structure};

use super::lines::{Ages, RevertedText};
use super::values::Contents;
use crate::compute::compute;
use crate::history::fork::{MERGE_LINE_STEPS_MAX, MERGE_TEXT_BYTES_MAX, steps_to_compare};
use crate::session::Session;

/// The maximum number of our changes that are removed from one text one by one, and the maximum
/// number of foreign changes between them.
const CHANGES_MAX: usize = 1_000;
/// The maximum number of line comparison steps in one undo.
const STEPS_MAX: u64 = 5 * MERGE_LINE_STEPS_MAX;
/// The maximum number of bytes of text read for one undo.
const BYTES_MAX: u64 = 1 << 30;

/// The content before and after a change. There is no content before a file is created.
pub(super) type Stretch = [Option<Contents>; 2];

/// The sequence of changes that produced a text.
pub(super) struct TextHistory {
    /// The file's name, which tells its format.
    pub name: String,
    /// Our changes, oldest first.
    pub ours: Vec<Stretch>,
    /// The contents that foreign writes produced, each with the number of our changes that preceded
    /// it.
    pub others: Vec<(usize, Option<Contents>)>,
    pub now: Contents,
}

impl TextHistory {
    /// Returns a cache key that identifies the texts and their order.
    fn key(&self) -> Vec<Bytes> {
        let etag =
            |it: &Option<Contents>| it.as_ref().map_or_else(Bytes::new, |it| it.etag.clone());
        let ours = self.ours.iter().flatten().map(etag);
        let others = self.others.iter();
        let others = others.flat_map(|(after, it)| [after.to_be_bytes().to_vec().into(), etag(it)]);
        [self.name.clone().into(), self.now.etag.clone()]
            .into_iter()
            .chain(ours)
            .chain(others)
            .collect()
    }
}

/// A text without our changes, and what encodes it as its file is encoded.
pub(super) type Reverted = (RevertedText, LineCodec);

/// A cache of texts with our changes removed, keyed by the etags of their inputs, so that a retry
/// after a lost race does not repeat the work.
pub(super) struct Texts {
    known: HashMap<Vec<Bytes>, Option<Arc<Reverted>>>,
    /// Decodes the versions of the text that is being worked on.
    codec: LineCodec,
    steps: u64,
    bytes: u64,
}

impl Default for Texts {
    fn default() -> Self {
        Self {
            known: HashMap::new(),
            codec: LineCodec::default(),
            steps: STEPS_MAX,
            bytes: BYTES_MAX,
        }
    }
}

impl Texts {
    /// Returns a text without our changes. Returns `None` if the content is not text, is too
    /// expensive to compare, or would no longer be valid in its format. It can then only be undone
    /// as a whole.
    pub(super) async fn without_ours(
        &mut self,
        session: &Session,
        course: &TextHistory,
    ) -> Result<Option<Arc<Reverted>>> {
        let key = course.key();
        if let Some(known) = self.known.get(&key) {
            return Ok(known.clone());
        }
        self.codec = LineCodec::default();
        let remains = match course.ours.len().max(course.others.len()) > CHANGES_MAX {
            true => None,
            false => self.take_away(session, course).await?,
        };
        let remains = remains.map(|text| Arc::new((text, self.codec)));
        self.known.insert(key, remains.clone());
        Ok(remains)
    }

    async fn take_away(
        &mut self,
        session: &Session,
        course: &TextHistory,
    ) -> Result<Option<RevertedText>> {
        let Some(now) = self.text(session, Some(&course.now)).await? else {
            return Ok(None);
        };
        let Some(since) = self.ages(session, course, &now).await? else {
            return Ok(None);
        };
        let (mut remains, mut first) = (RevertedText::of(&now, since), String::new());
        for (earlier, [before, after]) in course.ours.iter().enumerate().rev() {
            session.caller.check_may_continue()?;
            let before = self.text(session, before.as_ref()).await?;
            let after = self.text(session, after.as_ref()).await?;
            let (Some(before), Some(after)) = (before, after) else {
                return Ok(None);
            };
            let steps_max = self.steps.min(MERGE_LINE_STEPS_MAX);
            let took = compute(move || {
                let ours = steps_to_compare(&after, &before, steps_max)?;
                let theirs = steps_to_compare(&after, &remains.compared(earlier), steps_max)?;
                remains.take_away(&before, &after, earlier);
                Some((remains, before, ours + theirs))
            });
            let Some((rest, before, steps)) = took.await? else {
                return Ok(None);
            };
            (remains, first) = (rest, before);
            self.steps = self.steps.saturating_sub(steps);
        }
        let name = course.name.clone();
        compute(move || {
            let text = remains.clone().into_text();
            (!breaks_structure(&name, [&first, &now], &text)).then_some(remains)
        })
        .await
    }

    /// Returns, for each line of the text, the number of our changes that preceded it. With only
    /// one foreign write the list is empty, which means that every line equal to ours is ours: a
    /// single write cannot have deleted a line and added it again.
    async fn ages(
        &mut self,
        session: &Session,
        course: &TextHistory,
        now: &str,
    ) -> Result<Option<Vec<usize>>> {
        let Some([_, first]) = course.ours.first().filter(|_| course.others.len() > 1) else {
            return Ok(Some(Vec::new()));
        };
        let Some(first) = self.text(session, first.as_ref()).await? else {
            return Ok(None);
        };
        let mut ages = Ages::of(&first);
        let ours = course.ours.iter().enumerate();
        let others = course.others.iter().map(|(after, it)| (*after, it));
        let mut all: Vec<(usize, bool, &Option<Contents>)> = ours
            .skip(1)
            .map(|(earlier, [_, after])| (earlier, true, after))
            .chain(others.map(|(after, it)| (after, false, it)))
            .collect();
        // A foreign write after one of our changes sorts before our next change.
        all.sort_by_key(|(changes, is_ours, _)| (*changes, *is_ours));
        for (changes, is_ours, contents) in all {
            session.caller.check_may_continue()?;
            let Some(text) = self.text(session, contents.as_ref()).await? else {
                return Ok(None);
            };
            // A slow program can leave a file empty for longer than a save may take.
            if text.is_empty() && !is_ours && contents.is_some() {
                continue;
            }
            let steps_max = self.steps.min(MERGE_LINE_STEPS_MAX);
            let followed = compute(move || {
                let steps = steps_to_compare(ages.text(), &text, steps_max)?;
                ages.follow(&text, changes);
                Some((ages, steps))
            });
            let Some((next, steps)) = followed.await? else {
                return Ok(None);
            };
            ages = next;
            self.steps = self.steps.saturating_sub(steps);
        }
        ages.follow(now, course.ours.len());
        Ok(Some(ages.into_lines()))
    }

    async fn text(
        &mut self,
        session: &Session,
        contents: Option<&Contents>,
    ) -> Result<Option<String>> {
        let Some(contents) = contents else {
            return Ok(Some(String::new()));
        };
        if contents.size > MERGE_TEXT_BYTES_MAX || contents.size > self.bytes {
            return Ok(None);
        }
        self.bytes -= contents.size;
        let record = contents.as_record();
        let bytes = session.zone.content.bytes(&record, 0..record.size).await?;
        Ok(self.codec.decode(&bytes))
    }
}
