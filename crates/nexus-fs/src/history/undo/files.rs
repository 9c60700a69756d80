//! Turns the rows of inodes into the rows of [files](crate::history::identity).
//!
//! If nobody else has touched a file, or their changes have been undone, reverting its inodes is exact.
//! Otherwise the inodes that it has passed through are *united*: the newest stands for all of them, and
//! has one write for each save.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use nexus_kernel::{Result, Revision};

use super::classify::Classifier;
use super::rows::{InodeRows, Rows};
use super::selection::{Touched, keep_first};
use super::timeline::{Foreign, Known, Timeline, WriteStatus};
use super::values::{Attributes, Contents, naming};
use crate::history::identity::{Handover, Identity, Likeness, Role, Verdict, before};
use crate::records::InodeRecord;
use crate::tx::Tx;

mod backups;
mod names;

use names::Names;

/// What uniting the inodes has found.
#[derive(Default)]
pub(super) struct Files {
    /// The files that may not be the ones that we changed, each with the revision of the handover.
    pub unsure: BTreeMap<u64, Revision>,
    /// The files into which we moved an older file, each with the revision of the move. Reverting the
    /// united file does not bring the older one back.
    pub absorbing: BTreeMap<u64, Revision>,
    /// The inodes that we moved aside, each with the file that took their name.
    pub moved_aside: Vec<(u64, u64)>,
    /// Backups that others made of our text.
    pub backups: BTreeSet<u64>,
}

impl Rows {
    /// Returns the handovers of the touched files, oldest first, and reads the inodes that they lead to.
    pub(super) async fn follow(
        &mut self,
        tx: &mut Tx<'_>,
        identity: &mut Identity<'_>,
        touched: &Touched,
        ours: impl Fn(Revision) -> bool,
    ) -> Result<Vec<Handover>> {
        let files = self.inodes.iter().filter(|(_, rows)| {
            let names = rows.timeline.side(naming);
            rows.is_file() && names.writes.len() > usize::from(names.before.is_none())
        });
        let mut queue =
            BTreeSet::from_iter(files.map(|(ino, rows)| (rows.first, before(rows.first), *ino)));
        let (mut handovers, mut firsts) = (BTreeMap::new(), BTreeMap::new());
        let has_made = self.inodes.values().any(|it| it.timeline.before.is_none());
        while let Some((first, after, ino)) = queue.pop_first() {
            let mut next = identity.successor(ino, after).await?;
            // What is left after a save is a backup, whose deletion moves nothing.
            if next
                .as_ref()
                .is_none_or(|it| it.verdict == Verdict::Unsure && !it.keeps_old)
                && !handovers.contains_key(&(after, ino))
                && let Some(freed) = tx.view().removal_of(ino).await?.filter(|it| *it > after)
                && (has_made || !ours(freed))
            {
                let moved = identity.transfer(ino, freed).await?;
                // A file that we deleted returns by itself, unless it surely lives on in our copy.
                let lives_on = |it: &Handover| {
                    it.verdict == Verdict::Same && touched.inodes.contains_key(&it.new)
                };
                next = moved.filter(|it| !ours(freed) || lives_on(it)).or(next);
            }
            if let Some(found) = next
                && handovers
                    .insert((found.freed, ino), found.clone())
                    .is_none()
            {
                queue.extend([(first, found.freed, ino), (first, found.filled, found.new)]);
                keep_first(&mut firsts, ino, first);
                keep_first(&mut firsts, found.new, first);
            }
        }
        tx.preload(firsts.keys().copied(), []).await?;
        for (ino, first) in firsts {
            let known = self.inodes.get(&ino);
            let first = known.map_or(first, |rows| rows.first.min(first));
            let more_than_names = known.is_some_and(|rows| rows.more_than_names);
            self.read(tx, touched, (ino, first), more_than_names, |_| true)
                .await?;
        }
        Ok(handovers.into_values().collect())
    }
}

impl<F: Fn(Revision) -> bool> Classifier<'_, F> {
    pub(super) async fn unite(
        &self,
        tx: &Tx<'_>,
        identity: &mut Identity<'_>,
        rows: &mut Rows,
        handovers: Vec<Handover>,
    ) -> Result<Files> {
        // A new backup does not continue the one that it replaces.
        let saves = handovers.iter().filter(|it| it.verdict == Verdict::Same);
        let aside: HashSet<_> = saves.map(|it| (it.old, it.freed)).collect();
        let mut links = Vec::new();
        for mut handover in handovers {
            if aside.contains(&(handover.new, handover.filled)) {
                continue;
            }
            if !self.is_of_one_side(&handover, rows) {
                // We either finished a save that was prepared earlier, or overwrote a similar file.
                let is_ours = (self.ours)(handover.freed) && (self.ours)(handover.filled);
                if !is_ours
                    || handover.verdict != Verdict::Same
                    || identity.likeness_across(&handover).await? != Likeness::Similar
                {
                    continue;
                }
                handover.verdict = Verdict::Unsure;
            } else if handover.verdict == Verdict::Same
                && handover.freed != handover.filled
                && self.is_foreign_change(handover.filled)
                && !identity.is_plain_save(&handover).await?
            {
                // Somebody deleted the file, and at once gave its name to an unrelated text.
                handover.verdict = Verdict::Unsure;
            }
            links.push(handover);
        }
        let (mut files, mut names) = (Files::default(), Names::of(rows));
        for chain in chains(links) {
            self.unite_chain(rows, &mut names, &chain, &mut files);
            let last = chain[chain.len() - 1].new;
            for handover in &chain {
                if handover.keeps_old && (self.ours)(handover.freed) {
                    files.moved_aside.push((handover.old, last));
                }
            }
        }
        names.finish(rows, &self.ours);
        let contested = rows.inodes.iter().filter(|(_, it)| {
            it.is_file() && self.is_contested(&it.timeline) && self.is_disturbed(it)
        });
        for ino in Vec::from_iter(contested.map(|(ino, _)| *ino)) {
            if let Some(file) = rows.inodes.get_mut(&ino) {
                self.keep_whole_saves(identity, &mut file.timeline).await?;
                files
                    .backups
                    .extend(self.leave_copies(tx, rows, ino).await?);
            }
        }
        Ok(files)
    }

    /// Returns whether a handover, and the making of its new inode, are either all ours or all foreign.
    fn is_of_one_side(&self, handover: &Handover, rows: &Rows) -> bool {
        let is_ours = (self.ours)(handover.filled);
        let made = &rows.inodes[&handover.new].timeline;
        let mut steps = made
            .writes
            .iter()
            .take_while(|(by, _)| *by < handover.filled);
        (self.ours)(handover.freed) == is_ours
            && (handover.is_new
                || steps.all(|(by, _)| (self.ours)(*by) == is_ours)
                    && !(is_ours && made.before.is_some()))
    }

    /// Returns whether others have changed a file after our first write.
    fn is_contested(&self, file: &Timeline<Known<InodeRecord>>) -> bool {
        let since = file.writes.iter().skip_while(|(by, _)| !(self.ours)(*by));
        since
            .map(|(by, _)| *by)
            .any(|by| self.is_foreign_change(by))
            || !self
                .raw_standing(&file.side(Contents::of))
                .conflicts()
                .is_empty()
    }

    /// Returns whether we wrote to an inode, and a foreign write to it is still in effect. A write and
    /// its undo cancel out.
    fn is_disturbed(&self, inode: &InodeRows) -> bool {
        let states = &inode.timeline;
        let Some((_, left)) = states.writes.iter().rfind(|(by, _)| (self.ours)(*by)) else {
            return false;
        };
        // The purge of an inode that we created cancels our writes, and so is not on the stack.
        let was_there = matches!(left, Some(Known::Is(state)) if state.links > 0);
        was_there != inode.is_there()
            || self.has_foreign_writes(&states.side(Contents::of))
            || self.has_foreign_writes(&states.side(Attributes::of))
            || self.has_foreign_writes(&states.side(naming))
            || inode
                .metadata
                .values()
                .any(|it| self.has_foreign_writes(it))
    }

    fn has_foreign_writes<V: Clone + PartialEq>(&self, row: &Timeline<V>) -> bool {
        let foreign = |revision| self.others.foreign(revision);
        !row.standing_foreign(&self.ours, foreign).is_empty()
    }

    pub(super) fn is_foreign_change(&self, by: Revision) -> bool {
        !(self.ours)(by) && self.others.foreign(by) == Foreign::Change
    }

    fn unite_chain(
        &self,
        rows: &mut Rows,
        names: &mut Names,
        chain: &[Handover],
        files: &mut Files,
    ) {
        let inos = Vec::from_iter(
            [chain[0].old]
                .into_iter()
                .chain(chain.iter().map(|it| it.new)),
        );
        let Some(parts) = inos
            .iter()
            .map(|ino| rows.inodes.get(ino))
            .collect::<Option<Vec<_>>>()
        else {
            return;
        };
        if !parts.iter().any(|it| self.is_disturbed(it)) {
            return;
        }
        let record = joined(chain, parts.iter().map(|it| &it.timeline));
        let Some(first) = record
            .writes
            .iter()
            .map(|(by, _)| *by)
            .find(|by| (self.ours)(*by))
        else {
            return;
        };
        // What an undo has put in place of a file that we created is not that file.
        if record.before.is_none() && self.others.undoes(chain[chain.len() - 1].filled, first) {
            return;
        }
        let mut writes = parts.iter().flat_map(|it| &it.timeline.writes);
        if !self.is_contested(&record)
            && !writes.any(|(by, _)| *by > first && self.is_foreign_change(*by))
        {
            return;
        }
        let file = united(chain, &inos, &parts, record);
        let last = inos[chain.len()];
        let absorbed = self.move_of_older_file(chain, &parts);
        files.absorbing.extend(absorbed.map(|by| (last, by)));
        let edits = file.timeline.side(Contents::of).writes;
        let first_edit = edits.iter().map(|(by, _)| *by).find(|by| (self.ours)(*by));
        // An inode that an undo has brought back is left behind for good only by its last handover.
        let mut done = HashSet::from([last]);
        for handover in chain.iter().rev() {
            let is_foreign = !(self.ours)(handover.freed);
            let is_unsure = handover.verdict == Verdict::Unsure;
            if is_unsure && handover.filled >= first {
                files.unsure.insert(last, handover.filled);
            }
            if done.insert(handover.old)
                && let Some(name) = rows.leave_behind(handover, is_unsure && is_foreign)
                && is_foreign
            {
                names.overwrite(name, handover.old);
                if first_edit.is_some_and(|edit| edit < handover.freed) {
                    files.backups.insert(handover.old);
                }
            }
        }
        names.unite(rows, chain, &inos);
        rows.inodes.insert(last, file);
    }

    /// Returns our move of an inode that we did not create, before it joined a chain. Uniting forgets
    /// the name that it had then, which is right only for a temporary file. Nothing tells the two apart.
    fn move_of_older_file(&self, chain: &[Handover], parts: &[&InodeRows]) -> Option<Revision> {
        // An inode that an undo has brought back was the file already.
        let mut seen = HashSet::from([chain[0].old]);
        for (handover, inode) in chain.iter().zip(&parts[1..]) {
            // In a job, the write that created it may be in another part, and so before the timeline.
            let oldest = inode.states.first();
            if seen.insert(handover.new)
                && oldest.is_some_and(|state| !(self.ours)(state.since))
                && let WriteStatus::Touched {
                    first,
                    before: Some(_),
                    ..
                } = self.raw_standing(&inode.timeline.side(naming))
                && first <= handover.filled
            {
                return Some(first);
            }
        }
        None
    }

    /// Drops the states that a file had in the middle of a save. An emptied file would otherwise look
    /// as if its writer had deleted our lines and written them again.
    async fn keep_whole_saves(
        &self,
        identity: &mut Identity<'_>,
        file: &mut Timeline<Known<InodeRecord>>,
    ) -> Result<()> {
        let mut unfinished = HashSet::new();
        let is_known = |it: &Option<Known<InodeRecord>>| matches!(it, Some(Known::Is(state)) if state.links > 0);
        let runs = Vec::from_iter(file.writes.split(|(_, state)| !is_known(state)));
        for run in runs {
            let states = Vec::from_iter(
                run.iter()
                    .filter_map(|(by, it)| Some((*by, it.as_ref()?.value()?))),
            );
            let roles = identity.roles(&states).await?;
            for (pair, role) in states.windows(2).zip(roles.into_iter().skip(1)) {
                if role == Role::Continuation && (self.ours)(pair[0].0) == (self.ours)(pair[1].0) {
                    unfinished.insert(pair[0].0);
                }
            }
        }
        file.writes.retain(|(by, _)| !unfinished.contains(by));
        Ok(())
    }
}

/// Links handovers, which are ordered by time, into one chain for each file. A file that then
/// became the new content of another is left out.
fn chains(handovers: Vec<Handover>) -> Vec<Vec<Handover>> {
    let mut by_last = BTreeMap::<u64, Vec<Handover>>::new();
    for handover in handovers {
        let is_early = by_last
            .get(&handover.old)
            .is_some_and(|it| it[it.len() - 1].filled >= handover.freed);
        if is_early || handover.verdict == Verdict::Unsure && by_last.contains_key(&handover.new) {
            continue;
        }
        let (new, mut chain) = (
            handover.new,
            by_last.remove(&handover.old).unwrap_or_default(),
        );
        chain.push(handover);
        by_last.insert(new, chain);
    }
    let mut chains = Vec::from_iter(by_last.into_values());
    chains.sort_by_key(|chain| chain[0].freed);
    chains
}

/// Returns the rows of a file, given those of its inodes.
fn united(
    chain: &[Handover],
    inos: &[u64],
    parts: &[&InodeRows],
    timeline: Timeline<Known<InodeRecord>>,
) -> InodeRows {
    let (nothing, last) = (Timeline::default(), parts[chain.len()]);
    let keys: BTreeSet<&String> = parts.iter().flat_map(|it| it.metadata.keys()).collect();
    let metadata = keys.into_iter().map(|key| {
        let rows = parts
            .iter()
            .map(|it| it.metadata.get(key).unwrap_or(&nothing));
        (key.clone(), joined(chain, rows))
    });
    let older = inos.iter().zip(&parts[..chain.len()]);
    InodeRows {
        first: parts[0].first,
        states: last.states.clone(),
        timeline,
        metadata: metadata.collect(),
        inherited: older.map(|(ino, it)| (*ino, it.states.clone())).collect(),
        newest_version: last.newest_version,
        bytes: 0,
        more_than_names: parts.iter().any(|it| it.more_than_names),
    }
}

/// Concatenates one timeline for each inode of a chain, each for the time in which it was the file.
fn joined<'t, V: Clone + PartialEq + 't>(
    chain: &[Handover],
    parts: impl Iterator<Item = &'t Timeline<V>>,
) -> Timeline<V> {
    let mut whole = Timeline::default();
    for (index, part) in parts.enumerate() {
        let since = index.checked_sub(1).map(|it| chain[it].filled);
        let start = part.writes.partition_point(|(by, _)| Some(*by) <= since);
        let (earlier, later) = part.writes.split_at(start);
        let first = earlier.last().map_or(&part.before, |(_, it)| it).clone();
        match since {
            Some(since) => whole.writes.push((since, first)),
            None => whole.before = first,
        }
        let later = later
            .iter()
            .take_while(|(by, _)| chain.get(index).is_none_or(|it| *by < it.freed));
        whole.writes.extend(later.cloned());
    }
    whole.forget_repeated();
    whole
}
