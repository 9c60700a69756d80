//! Gathers the evidence about a handover from history and from the log.

use nexus_kernel::{Result, Revision};
use nexus_macros::compile_once;
use nexus_text::{LineCodec, TEXT_BYTES_MAX};

use super::names::Tenure;
use super::rule::{Evidence, Likeness};
use super::states::{Past, SAVE_STEPS_MAX, State};
use super::{Handover, Identity, Step, Verdict, before};
use crate::compute::compute;
use crate::records::{InodeRecord, place};

/// The number of tenures of a name, or of predecessors of an inode, that are followed.
const CHAIN_MAX: usize = 16;

impl Identity<'_> {
    /// Judges two consecutive tenures of a name. Returns `None` unless they are of two regular files
    /// that the caller may read, because the verdict would tell something about their contents.
    #[compile_once]
    pub(super) async fn judge(&mut self, old: &Tenure, new: &Tenure) -> Result<Option<Handover>> {
        let are_files = old.entry.is_regular() && new.entry.is_regular();
        let Some(freed) = old.end.filter(|_| are_files && old.entry != new.entry) else {
            return Ok(None);
        };
        let (old_ino, new_ino, filled) = (old.entry.ino, new.entry.ino, new.since);
        let was = self.state_at(old_ino, before(freed)).await?;
        let Some((was, is)) = was.zip(self.state_at(new_ino, filled).await?) else {
            return Ok(None);
        };
        if !self.may_read(old_ino, &was.record, before(freed)).await?
            || !self.may_read(new_ino, &is.record, filled).await?
        {
            return Ok(None);
        }
        let left = self.state_at(old_ino, freed).await?;
        let kept = match &left {
            Some(left) if self.is_discarded(old, left).await? => None,
            left => left.as_ref(),
        };
        // A file that only lost one of its hard links was not moved.
        let moved = kept.filter(|it| it.is_collected || it.record.links >= was.record.links);
        let past = self.past(new_ino, filled).await?;
        let mut evidence = self.evidence((old, freed), new, moved, &past).await?;
        evidence.is_prepared &= is.record.size > 0;
        let verdict = if (left.is_some() || !evidence.is_direct) && self.is_scratch(old).await?
            || is.record.links > 1 && !self.was_prepared(&is, filled).await?
            || evidence.is_moved
                && !evidence.is_named_after
                && self.is_passage(old).await?
                && self.is_passage(new).await?
        {
            Verdict::Different
        } else if let Some(verdict) = evidence.verdict() {
            verdict
        } else {
            let written = self.as_written(new_ino, is).await?;
            evidence.verdict_by(self.likeness(&was, &written).await?)
        };
        Ok(Some(Handover {
            old: old_ino,
            freed,
            new: new_ino,
            filled,
            verdict,
            keeps_old: kept.is_some(),
            by_one_program: evidence.by_one_program,
            is_new: past.is_recent || evidence.is_direct && self.is_undo(filled).await?,
        }))
    }

    /// `moved` is the state of the old inode under its next name, and `past` is that of the new one.
    async fn evidence(
        &mut self,
        (old, freed): (&Tenure, Revision),
        new: &Tenure,
        moved: Option<&State>,
        past: &Past,
    ) -> Result<Evidence> {
        let (ino, filled) = (new.entry.ino, new.since);
        let came_from = self.state_at(ino, before(filled)).await?;
        let is_named_after = |state: &State| {
            state.record.parent == old.name.0
                && super::backups::is_named_after(&state.record.name, &old.name.1)
        };
        let is_undo = self.is_undo(filled).await?;
        let is_own = match is_undo {
            // An undo reverses a save with the deleted inode, or with the backup.
            true => came_from.as_ref().is_none_or(is_named_after),
            false => past.is_whole && self.has_own_predecessors(past, filled).await?,
        };
        let is_exchanged = match moved {
            Some(moved) if !is_undo => self.has_taken_name(old.entry.ino, moved, past).await?,
            _ => false,
        };
        let is_named_after = moved.is_some_and(is_named_after);
        Ok(Evidence {
            is_direct: is_own && self.are_close(freed, filled).await?,
            is_moved: moved.is_some(),
            is_other_file: is_exchanged || !is_own && came_from.is_some(),
            by_one_program: is_undo && is_named_after
                || self.relate([freed, filled], Step::has_program_of).await?,
            is_named_after,
            is_prepared: is_undo || came_from.is_some(),
        })
    }

    /// Returns whether an inode that got a further hard link only had a temporary name before.
    async fn was_prepared(&mut self, linked: &State, at: Revision) -> Result<bool> {
        match self.tenure_from(&linked.name(), at).await? {
            Some(first) => self.is_scratch(&first).await,
            None => Ok(false),
        }
    }

    /// Returns whether an inode only passed through a name, in close renames.
    async fn is_passage(&mut self, tenure: &Tenure) -> Result<bool> {
        let (ino, Some(end)) = (tenure.entry.ino, tenure.end) else {
            return Ok(false);
        };
        Ok(self.are_close(tenure.since, end).await?
            && self.state_at(ino, before(tenure.since)).await?.is_some()
            && self.state_at(ino, end).await?.is_some())
    }

    /// Returns whether a moved inode got a name of the other one, directly or by one more move.
    async fn has_taken_name(&self, ino: u64, moved: &State, other: &Past) -> Result<bool> {
        let next = match moved.end {
            Some(end) => self.state_at(ino, end).await?,
            None => None,
        };
        let mut names = next.iter().chain([moved]).map(State::name);
        Ok(names.any(|name| other.states.iter().any(|state| state.name() == name)))
    }

    /// Returns whether an inode that was moved aside was deleted there in a close step, and not
    /// because it was saved under that name.
    async fn is_discarded(&mut self, old: &Tenure, aside: &State) -> Result<bool> {
        let Some(end) = aside.end else {
            return Ok(false);
        };
        if self.state_at(old.entry.ino, end).await?.is_some()
            || !self.are_close(aside.since, end).await?
        {
            return Ok(false);
        }
        match self.next_tenure(&aside.name(), end).await? {
            Some(next) if self.are_close(end, next.since).await? => {
                let came = self.state_at(next.entry.ino, before(next.since)).await?;
                Ok(came.is_some_and(|came| came.record.name == old.name.1))
            }
            _ => Ok(true),
        }
    }

    /// Returns whether the inodes that one writer's inode replaced under its last name before `step`
    /// were that writer's too. Otherwise it is somebody else's file, which the writer has saved.
    async fn has_own_predecessors(&mut self, past: &Past, step: Revision) -> Result<bool> {
        let mut tenure = match past.states.first() {
            Some(state) => self.tenure_from(&state.name(), before(step)).await?,
            None => None,
        };
        for _ in 0..CHAIN_MAX {
            let Some(next) = tenure else { break };
            tenure = self.close_tenure_before(&next).await?;
            if let Some(Tenure {
                entry,
                end: Some(end),
                ..
            }) = tenure
                && !self.past(entry.ino, end).await?.is_whole
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether a name only held temporary files: close steps found it free, created each
    /// inode there, and left it free. Such a name hands nothing over.
    pub(super) async fn is_scratch(&mut self, tenure: &Tenure) -> Result<bool> {
        let mut earlier = Some(tenure.clone());
        for _ in 0..CHAIN_MAX {
            let Some(one) = earlier else { break };
            let Some(end) = one.end else {
                return Ok(false);
            };
            let past = self.past(one.entry.ino, end).await?;
            if !past.is_recent || past.states.iter().any(|state| state.since < one.since) {
                return Ok(false);
            }
            earlier = self.close_tenure_before(&one).await?;
        }
        let mut later = tenure.end;
        for _ in 0..CHAIN_MAX {
            let Some(freed) = later else {
                return Ok(false);
            };
            let next = match self.next_tenure(&tenure.name, freed).await? {
                Some(next) if self.are_close(freed, next.since).await? => next,
                _ => break,
            };
            later = match next.end {
                Some(end) if self.are_close(next.since, end).await? => Some(end),
                _ => None,
            };
        }
        Ok(true)
    }

    /// Returns the state of a new inode once its writer has filled it.
    async fn as_written(&mut self, ino: u64, mut state: State) -> Result<State> {
        for _ in 0..SAVE_STEPS_MAX {
            let Some(end) = state.end else { break };
            let goes_on = self.are_close(state.since, end).await?
                && (state.record.size == 0
                    || self
                        .relate([state.since, end], Step::has_program_of)
                        .await?);
            match self.state_at(ino, end).await? {
                Some(next) if goes_on && next.record.size >= state.record.size => state = next,
                _ => break,
            }
        }
        Ok(state)
    }

    /// Compares the contents before and after a handover.
    pub(crate) async fn likeness_across(&mut self, handover: &Handover) -> Result<Likeness> {
        let was = self.state_at(handover.old, before(handover.freed)).await?;
        let Some((was, is)) = was.zip(self.state_at(handover.new, handover.filled).await?) else {
            return Ok(Likeness::Unknown);
        };
        let written = self.as_written(handover.new, is).await?;
        self.likeness(&was, &written).await
    }

    /// Returns whether nobody would call the old inode of a handover deleted. That is not so if one
    /// program deleted it, and another put something else there.
    pub(crate) async fn is_plain_save(&mut self, handover: &Handover) -> Result<bool> {
        Ok(handover.verdict == Verdict::Same
            && (handover.by_one_program
                || !matches!(
                    self.likeness_across(handover).await?,
                    Likeness::Unrelated | Likeness::Emptied
                )))
    }

    pub(super) async fn likeness(&self, old: &State, new: &State) -> Result<Likeness> {
        if old.is_collected || new.is_collected {
            return Ok(Likeness::Unknown);
        }
        if new.record.size == 0 {
            return Ok(Likeness::Emptied);
        }
        if old.record.etag == new.record.etag {
            return Ok(Likeness::Equal);
        }
        match self
            .text(&old.record)
            .await?
            .zip(self.text(&new.record).await?)
        {
            Some((old, new)) => compute(move || Likeness::of(&old, &new)).await,
            None => Ok(Likeness::Unknown),
        }
    }

    /// Returns `None` if a content is binary, too large to compare, or only in an attached store.
    pub(crate) async fn text(&self, record: &InodeRecord) -> Result<Option<String>> {
        if record.size > TEXT_BYTES_MAX || record.place == place::EXTERNAL {
            return Ok(None);
        }
        let bytes = self.view.tree.content.bytes(record, 0..record.size).await?;
        Ok(LineCodec::default().decode(&bytes))
    }
}
