//! The history of one row during an undo, and which of its writes are still in effect.
//!
//! An undo is decided row by row. The writes to a row, starting with the first one to be undone,
//! form a stack. An earlier undo, which gave the row a value that it had before, pops the writes
//! that it undid, and undoing that undo pushes them back. An undo and its reversal therefore cancel
//! out, and the stack keeps only the writes that produced the row's current value.

use nexus_kernel::Revision;

/// A placeholder revision that belongs to no operation.
pub(super) const RETURN: Revision = Revision(u64::MAX - 1);
/// A placeholder revision that counts as selected, and is later than every real one.
pub(super) const IMPLIED: Revision = Revision(u64::MAX - 2);

/// A value of a row, and the range of revisions in which it was current.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Span<V> {
    pub since: Revision,
    /// The revision that ended the value, or `None` for the current value.
    pub end: Option<Revision>,
    pub value: V,
}

/// A value that may have been collected from history. A collected value is unknown, and is not
/// equal to any value.
#[derive(Clone, Debug)]
pub(super) enum Known<V> {
    Is(V),
    Collected,
}

impl<V> Known<V> {
    pub(super) const fn value(&self) -> Option<&V> {
        match self {
            Self::Is(value) => Some(value),
            Self::Collected => None,
        }
    }
}

impl<V: PartialEq> PartialEq for Known<V> {
    fn eq(&self, other: &Self) -> bool {
        matches!((self, other), (Self::Is(one), Self::Is(other)) if one == other)
    }
}

/// The history of a row, starting just before a given revision.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Timeline<V> {
    pub before: Option<V>,
    /// Each write, with the row's value after it.
    pub writes: Vec<(Revision, Option<V>)>,
}

/// The kind of a write that is not being undone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Foreign {
    /// An ordinary change to the row.
    Change,
    /// An undo of these revisions, or a restore, which may have returned the row to an earlier
    /// value.
    Return(Vec<Revision>),
    /// The zone's own housekeeping, which is not in the operation log.
    Unlogged,
}

/// Whether the writes being undone are still in effect in a row.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum WriteStatus<V> {
    /// None of them contributes to the row's current value.
    Untouched,
    /// They are in effect, and the row's value before them was `before`. `by` lists any later
    /// foreign writes, which depend on them.
    Touched {
        first: Revision,
        before: Option<V>,
        by: Vec<Revision>,
    },
}

impl<V> WriteStatus<V> {
    pub(super) fn conflicts(&self) -> &[Revision] {
        match self {
            Self::Untouched => &[],
            Self::Touched { by, .. } => by,
        }
    }

    /// Returns the value to restore, if there is something to undo.
    pub(super) fn before(&self) -> Option<&Option<V>> {
        match self {
            Self::Untouched => None,
            Self::Touched { before, .. } => Some(before),
        }
    }
}

impl<V> WriteStatus<Known<V>> {
    /// Returns whether the value to restore has been collected.
    pub(super) const fn is_collected(&self) -> bool {
        matches!(
            self,
            Self::Touched {
                before: Some(Known::Collected),
                ..
            }
        )
    }
}

impl<V: Clone> WriteStatus<Known<V>> {
    /// Returns the value to restore, if there is something to undo and the value is known.
    pub(super) fn known_before(&self) -> Option<Option<V>> {
        match self.before()? {
            Some(known) => known.value().cloned().map(Some),
            None => Some(None),
        }
    }
}

impl<V> Default for Timeline<V> {
    fn default() -> Self {
        Self {
            before: None,
            writes: Vec::new(),
        }
    }
}

impl<V> Timeline<Known<V>> {
    /// Projects the timeline onto one aspect of the row's value. Every write whose value was
    /// collected counts as a possible change to that aspect.
    pub(super) fn side<W: PartialEq>(&self, side: impl Fn(&V) -> Option<W>) -> Timeline<Known<W>> {
        self.part(|known| match known {
            Known::Is(value) => side(value).map(Known::Is),
            Known::Collected => Some(Known::Collected),
        })
    }
}

impl<V: Clone> Timeline<V> {
    /// Builds a timeline from states in chronological order.
    pub(super) fn new(spans: &[Span<V>], first: Revision) -> Self {
        let mut timeline = Self::default();
        for span in spans {
            if span.end.is_some_and(|end| end < first) {
                continue;
            }
            let value = Some(span.value.clone());
            if span.since < first {
                timeline.before = value;
            } else {
                timeline.write(span.since, value);
            }
            if let Some(end) = span.end {
                timeline.write(end, None);
            }
        }
        timeline
    }

    /// Records a write. The end of one state and the start of the next count as a single write.
    fn write(&mut self, revision: Revision, value: Option<V>) {
        match self.writes.last_mut() {
            Some(last) if last.0 == revision => last.1 = value,
            _ => self.writes.push((revision, value)),
        }
    }
}

impl<V> Timeline<V> {
    /// Projects the timeline onto part of the row's value, dropping the writes that did not change
    /// that part.
    pub(super) fn part<W: PartialEq>(&self, part: impl Fn(&V) -> Option<W>) -> Timeline<W> {
        let before = self.before.as_ref().and_then(&part);
        let mut writes: Vec<(Revision, Option<W>)> = Vec::new();
        for (revision, value) in &self.writes {
            let value = value.as_ref().and_then(&part);
            let last = writes.last().map_or(&before, |(_, value)| value);
            if *last != value {
                writes.push((*revision, value));
            }
        }
        Timeline { before, writes }
    }
}

impl<V: Clone + PartialEq> Timeline<V> {
    /// Drops the writes that changed nothing.
    pub(super) fn forget_repeated(&mut self) {
        *self = self.part(|value| Some(value.clone()));
    }

    /// Returns whether the writes that `ours` selects are still in effect.
    pub(super) fn standing(
        &self,
        ours: impl Fn(Revision) -> bool,
        foreign: impl Fn(Revision) -> Foreign,
    ) -> WriteStatus<V> {
        self.stack(&ours, foreign).standing(ours)
    }

    /// Returns the foreign writes that contribute to the row's current value.
    pub(super) fn standing_foreign(
        &self,
        ours: impl Fn(Revision) -> bool,
        foreign: impl Fn(Revision) -> Foreign,
    ) -> Vec<Revision> {
        let stack = self.stack(&ours, foreign);
        let revisions = stack.entries.iter().map(|(revision, _)| *revision);
        revisions.filter(|revision| !ours(*revision)).collect()
    }

    /// Returns the values before and after each uninterrupted sequence of our writes, oldest first.
    /// Foreign writes separate the sequences.
    pub(super) fn stretches(
        &self,
        ours: impl Fn(Revision) -> bool,
        foreign: impl Fn(Revision) -> Foreign,
    ) -> Vec<[&Option<V>; 2]> {
        let stack = self.stack(&ours, foreign);
        let mut stretches: Vec<[&Option<V>; 2]> = Vec::new();
        let (mut below, mut is_open) = (stack.before, false);
        for (revision, value) in stack.entries {
            match stretches.last_mut().filter(|_| is_open) {
                Some(last) if ours(revision) => last[1] = value,
                _ if ours(revision) => stretches.push([below, value]),
                _ => {}
            }
            (below, is_open) = (value, ours(revision));
        }
        stretches
    }

    /// Returns the values that foreign writes produced after our first write, each with the number
    /// of our [`stretches`](Self::stretches) that preceded it. A stage is left out if another foreign
    /// write follows it.
    pub(super) fn between(
        &self,
        ours: impl Fn(Revision) -> bool,
        foreign: impl Fn(Revision) -> Foreign,
        is_stage: impl Fn(Revision) -> bool,
    ) -> Vec<(usize, &Option<V>)> {
        let (mut stretches, mut is_open) = (0, false);
        let (mut between, mut is_after_stage) = (Vec::new(), false);
        for (revision, value) in self.stack(&ours, foreign).entries {
            let is_ours = ours(revision);
            stretches += usize::from(is_ours && !is_open);
            if !is_ours && stretches > 0 {
                between.pop_if(|_| is_after_stage);
                between.push((stretches, value));
            }
            is_after_stage = !is_ours && is_stage(revision);
            is_open = is_ours;
        }
        between
    }

    /// Returns the value of the last foreign write that is still in effect after our first write,
    /// if any.
    pub(super) fn made_by_others(
        &self,
        ours: impl Fn(Revision) -> bool,
        foreign: impl Fn(Revision) -> Foreign,
    ) -> Option<&Option<V>> {
        let stack = self.stack(&ours, foreign);
        let first = stack.entries.iter().position(|(by, _)| ours(*by))?;
        let since = stack.entries[first..].iter();
        let mut since = since.rev();
        since.find(|(by, _)| !ours(*by)).map(|(_, value)| *value)
    }

    /// Returns the row's value after the last write.
    pub(super) fn now(&self) -> &Option<V> {
        self.writes.last().map_or(&self.before, |(_, value)| value)
    }

    fn stack(
        &self,
        ours: &impl Fn(Revision) -> bool,
        foreign: impl Fn(Revision) -> Foreign,
    ) -> Stack<'_, V> {
        let mut stack = Stack::new(&self.before);
        for (revision, value) in &self.writes {
            if ours(*revision) {
                stack.push(*revision, value);
                continue;
            }
            match foreign(*revision) {
                Foreign::Unlogged if stack.give_back(*revision, value, None) => {}
                Foreign::Return(about) if stack.give_back(*revision, value, Some(&about)) => {}
                Foreign::Return(about) => {
                    stack.cancel(&about, ours);
                    stack.push(*revision, value);
                }
                Foreign::Change | Foreign::Unlogged => stack.push(*revision, value),
            }
        }
        stack
    }
}

/// The writes that produced a row's current value, newest last.
struct Stack<'t, V> {
    before: &'t Option<V>,
    entries: Vec<(Revision, &'t Option<V>)>,
    cuts: Vec<Cut<'t, V>>,
}

/// The writes that an undo popped from the stack.
struct Cut<'t, V> {
    by: Revision,
    depth: usize,
    entries: Vec<(Revision, &'t Option<V>)>,
}

impl<'t, V: Clone + PartialEq> Stack<'t, V> {
    fn new(before: &'t Option<V>) -> Self {
        Self {
            before,
            entries: Vec::new(),
            cuts: Vec::new(),
        }
    }

    fn push(&mut self, revision: Revision, value: &'t Option<V>) {
        self.entries.push((revision, value));
    }

    /// Handles a write that may return the row to an earlier value, or reinstate writes that an
    /// earlier undo popped. Returns whether it does.
    fn give_back(
        &mut self,
        revision: Revision,
        value: &'t Option<V>,
        about: Option<&[Revision]>,
    ) -> bool {
        let depth = self.entries.len();
        let undone_cut = self.cuts.iter().rposition(|cut| {
            let meant = about.is_none_or(|about| about.contains(&cut.by));
            let last = cut.entries.last();
            meant && cut.depth == depth && last.is_some_and(|(_, last)| *last == value)
        });
        if let Some(index) = undone_cut {
            let cut = self.cuts.remove(index);
            self.entries.extend(cut.entries);
            return true;
        }
        let Some(depth) = (0..=depth).rev().find(|depth| self.below(*depth) == value) else {
            return false;
        };
        let entries = self.entries.split_off(depth);
        self.cuts.push(Cut {
            by: revision,
            depth,
            entries,
        });
        true
    }

    fn below(&self, depth: usize) -> &'t Option<V> {
        depth
            .checked_sub(1)
            .map_or(self.before, |it| self.entries[it].1)
    }

    /// Prepares for an undo that was merged with later writes, and so has a new value. That value stands
    /// for all foreign writes since the first one that it undid. If it undid an undo, the writes which
    /// that one popped are in effect again.
    fn cancel(&mut self, about: &[Revision], ours: impl Fn(Revision) -> bool) {
        let cut = self
            .cuts
            .iter()
            .rposition(|it| about.contains(&it.by) && it.depth <= self.entries.len());
        let cut = cut.map(|index| self.cuts.remove(index));
        let undone = self.entries.iter().position(|(by, _)| about.contains(by));
        let Some(depth) = cut.as_ref().map(|cut| cut.depth).or(undone) else {
            return;
        };
        let mut since = self.entries.split_off(depth);
        if let Some(cut) = cut {
            since.insert(0, (cut.by, self.below(depth)));
            self.entries.extend(cut.entries);
        }
        if since.iter().any(|(by, _)| ours(*by)) {
            self.entries.extend(since);
        }
    }

    fn standing(&self, ours: impl Fn(Revision) -> bool) -> WriteStatus<V> {
        let Some(index) = self
            .entries
            .iter()
            .position(|(revision, _)| ours(*revision))
        else {
            return WriteStatus::Untouched;
        };
        let before = self.below(index);
        let others = self.entries[index..].iter().map(|(revision, _)| *revision);
        WriteStatus::Touched {
            first: self.entries[index].0,
            before: before.clone(),
            by: others.filter(|revision| !ours(*revision)).collect(),
        }
    }
}

#[cfg(test)]
mod tests;
