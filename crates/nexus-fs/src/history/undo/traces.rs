//! Finds our lines where others have moved them. To a line-by-line undo, a move looks like a deletion
//! of our line, and an unrelated insertion.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use nexus_kernel::{Kind, Result, Revision};
use nexus_service_api::helpers::none_if;

use super::classify::Classifier;
use super::plan::NewContents;
use super::rows::{InodeRows, Rows};
use super::timeline::{Known, Timeline};
use super::values::Contents;
use super::work::FinalPlan;
use crate::history::identity::{Identity, Name, before};
use crate::history::log::Heads;
use crate::path;
use crate::records::DentryRecord;
use crate::resolve::resolve;
use crate::session::Session;
use crate::types::FileKind;
use crate::view::View;

/// The number of commits before and after a deletion of our lines in which they may have been pasted.
const NEARBY: u64 = 1_000;
/// The number of files whose deleted lines are looked for, and of the files that are searched.
const FILES_MAX: usize = 200;

/// Lines of ours that others have removed from a file.
struct Cut {
    lines: Vec<String>,
    /// Our first write to the file.
    since: Revision,
    by: Vec<Revision>,
}

impl Cut {
    /// Returns whether these of its lines are too many, or too long, to be in a file by chance.
    fn is_shown_by(&self, found: &[&String]) -> bool {
        const BYTES_MIN: usize = 24;
        let bytes: usize = found.iter().map(|line| line.len()).sum();
        bytes >= BYTES_MIN || bytes > 0 && 2 * found.len() >= self.lines.len()
    }
}

pub(super) struct Traces<'t, F> {
    pub session: &'t Session,
    pub view: View<'t>,
    pub classifier: &'t Classifier<'t, F>,
    pub planned: &'t FinalPlan,
    /// The paths at which we wrote the files.
    pub paths: &'t BTreeMap<u64, String>,
    pub identity: Identity<'t>,
}

/// Counts the lines of a text that have letters or digits, whatever their indentation.
fn lines(text: &str) -> HashMap<&str, usize> {
    let mut counts = HashMap::new();
    for line in text.lines().filter(|it| it.contains(char::is_alphanumeric)) {
        *counts.entry(line.trim()).or_default() += 1;
    }
    counts
}

impl<F: Fn(Revision) -> bool> Traces<'_, F> {
    /// Returns the files that keep lines of ours although they have no conflict.
    pub(super) async fn moved_lines(
        &mut self,
        rows: &Rows,
        ignored: &BTreeSet<u64>,
    ) -> Result<BTreeSet<u64>> {
        let (mut found, mut cuts) = (BTreeSet::new(), Vec::new());
        for (ino, file) in &rows.inodes {
            if self.planned.conflicts.contains_key(ino)
                || ignored.contains(ino)
                || !file.is_there() && cuts.len() >= FILES_MAX
            {
                continue;
            }
            let contents = file.timeline.side(Contents::of);
            let mut by = self.classifier.raw_standing(&contents).conflicts().to_vec();
            by.retain(|by| !self.classifier.others.is_unlogged(*by));
            let in_its_place = self.in_former_place(*ino, file).await?;
            if by.is_empty() && in_its_place.is_none() || !file.is_file() {
                continue;
            }
            let mut cut = Cut {
                lines: self.added(&contents).await?,
                since: file.first,
                by,
            };
            if let Some((other, name)) =
                in_its_place.filter(|(it, _)| !self.planned.conflicts.contains_key(it))
                && self
                    .has_gained(other, &name, std::slice::from_ref(&cut))
                    .await?
            {
                found.insert(other);
            }
            if cut.by.is_empty() {
                continue;
            }
            let (now, after) = (
                self.text(self.view, *ino).await?,
                self.planned_text(*ino).await?,
            );
            let (now, after) = (lines(&now), lines(&after));
            let stays = |line: &String| {
                after
                    .get(&**line)
                    .is_some_and(|count| Some(count) >= now.get(&**line))
            };
            found.extend(cut.lines.iter().any(stays).then_some(*ino));
            cut.lines.retain(|line| !now.contains_key(&**line));
            if !cut.lines.is_empty() && cuts.len() < FILES_MAX {
                cuts.push(cut);
            }
        }
        for (ino, name) in self.written_nearby(&cuts).await? {
            if !self.planned.conflicts.contains_key(&ino)
                && !ignored.contains(&ino)
                && self.has_gained(ino, &name, &cuts).await?
            {
                found.insert(ino);
            }
        }
        Ok(found)
    }

    /// Returns the files of ours that look deleted because others have moved them to another zone.
    pub(super) async fn moved_out_of_zone(&mut self, rows: &Rows) -> Result<Vec<u64>> {
        let (ours, mut moved) = (&self.classifier.ours, Vec::new());
        for (ino, InodeRows { timeline, .. }) in &rows.inodes {
            if timeline.before.is_none()
                && timeline.writes.first().is_some_and(|(by, _)| ours(*by))
                && let Some(removal) = self.view.removal_of(*ino).await?.filter(|by| !ours(*by))
                && self.identity.leaves_zone(removal).await?
            {
                let last = self.view.last_state(*ino).await?.unwrap_or_default();
                let ends = last.arrival(*ino).zip(last.departure(*ino));
                let has_returned = ends.is_some_and(|(from, to)| from.zone == to.zone);
                moved.extend((!has_returned).then_some(*ino));
            }
        }
        Ok(moved)
    }

    /// Returns the other file that is now at the path at which we wrote one. It may be a copy, which
    /// is in use while the original has become a backup.
    async fn in_former_place(&mut self, ino: u64, file: &InodeRows) -> Result<Option<(u64, Name)>> {
        let Some(path) = self
            .paths
            .get(&ino)
            .filter(|_| file.is_there() && file.is_file())
        else {
            return Ok(None);
        };
        let found = Box::pin(resolve(&self.view, path, false))
            .await?
            .found()
            .ok();
        let found =
            found.filter(|it| it.ino != ino && !self.planned.plan.moves.contains_key(&it.ino));
        if let Some(DentryRecord { ino, .. }) = found
            && let Some(other) = self.view.inode(ino).await?
            && self
                .identity
                .may_read(ino, &other.record, other.revision)
                .await?
        {
            return Ok(Some((
                ino,
                (other.record.parent, other.record.name.clone()),
            )));
        }
        Ok(None)
    }

    /// Returns the new lines that we gave a file.
    async fn added(&self, contents: &Timeline<Known<Contents>>) -> Result<Vec<String>> {
        let Classifier { ours, others } = self.classifier;
        let mut stretches = contents.stretches(ours, |it| others.foreign(it));
        // Others can bring back a state that we had taken away again, by merging our branch in git.
        let (own, foreign): (Vec<_>, Vec<_>) =
            contents.writes.iter().partition(|(by, _)| ours(*by));
        let etag = |state: &Option<Known<Contents>>| Some(state.as_ref()?.value()?.etag.clone());
        let own = HashMap::<_, _>::from_iter(own.iter().rev().map(|(by, it)| (etag(it), *by)));
        let repeated = foreign
            .iter()
            .rfind(|(by, it)| own.get(&etag(it)).is_some_and(|own| own < by));
        if let (Some([was, is]), Some((_, state))) = (stretches.last_mut(), repeated)
            && was == is
        {
            *is = state;
        }
        let (mut added, mut older) = (HashSet::new(), HashSet::new());
        for stretch in stretches {
            let mut texts = [String::new(), String::new()];
            for (text, state) in texts.iter_mut().zip(stretch) {
                if let Some(Known::Is(state)) = state {
                    *text = self
                        .identity
                        .text(&state.as_record())
                        .await?
                        .unwrap_or_default();
                }
            }
            let [was, is] = texts
                .each_ref()
                .map(|it| HashSet::<_>::from_iter(lines(it).into_keys().map(str::to_owned)));
            older.extend(&was - &added);
            added.retain(|line| is.contains(line) || !was.contains(line));
            added.extend(&is - &older);
        }
        Ok(Vec::from_iter(added))
    }

    /// Returns the files that were written around the time of a cut, by whoever made it.
    async fn written_nearby(&mut self, cuts: &[Cut]) -> Result<BTreeMap<u64, Name>> {
        let by = Vec::from_iter(BTreeSet::from_iter(
            cuts.iter().flat_map(|cut| cut.by.iter().copied()),
        ));
        let actors = self.session.of_records(&by, |record| record.actor).await?;
        let writers = HashSet::<&String>::from_iter(actors.values());
        let mut read = cuts.iter().map(|cut| cut.since).min().unwrap_or_default();
        let mut files = BTreeMap::new();
        for by in actors.keys().take(FILES_MAX) {
            let after = read.max(Revision(by.0.saturating_sub(NEARBY)));
            read = Revision(by.0 + NEARBY);
            let mut heads = Heads::oldest_first(after, read);
            while files.len() < FILES_MAX
                && let Some(head) = heads.read(self.session).await?
            {
                let record = head.record;
                if !writers.contains(&record.actor) || (self.classifier.ours)(record.revision) {
                    continue;
                }
                for change in record.changes.iter().take(FILES_MAX) {
                    if change.file_kind == FileKind::File
                        && let Some((_, name)) = path::split(&change.path)
                        && let Some((entry, since)) =
                            self.view.dentry(change.parent.0, name).await?
                        && let Some(file) = self.view.inode(entry.ino).await?
                        && self
                            .identity
                            .may_read(entry.ino, &file.record, since.max(file.revision))
                            .await?
                    {
                        files.insert(entry.ino, (change.parent.0, name.to_owned()));
                    }
                }
            }
        }
        Ok(files)
    }

    /// Returns whether a file has got lines of a cut since we wrote them.
    async fn has_gained(&self, ino: u64, name: &Name, cuts: &[Cut]) -> Result<bool> {
        let after = self.planned_text(ino).await?;
        let after = lines(&after);
        for cut in cuts {
            let mut there = Vec::from_iter(
                cut.lines
                    .iter()
                    .filter(|it| after.contains_key(it.as_str())),
            );
            if !cut.is_shown_by(&there) {
                continue;
            }
            let then = self.view.as_of(before(cut.since));
            let earlier = then
                .dentry(name.0, &name.1)
                .await?
                .map_or(ino, |(entry, _)| entry.ino);
            let earlier =
                none_if(Kind::NotFound, self.text(then, earlier).await)?.unwrap_or_default();
            let earlier = lines(&earlier);
            there.retain(|line| !earlier.contains_key(line.as_str()));
            if cut.is_shown_by(&there) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn text(&self, view: View<'_>, ino: u64) -> Result<String> {
        match view
            .inode(ino)
            .await?
            .filter(|it| it.record.links > 0 && !it.record.is_dir())
        {
            Some(inode) => Ok(self.identity.text(&inode.record).await?.unwrap_or_default()),
            None => Ok(String::new()),
        }
    }

    async fn planned_text(&self, ino: u64) -> Result<String> {
        match self
            .planned
            .plan
            .inodes
            .get(&ino)
            .and_then(|it| it.contents.as_ref())
        {
            Some(NewContents::Merged(merged)) => {
                Ok(String::from_utf8_lossy(&merged.text).into_owned())
            }
            Some(NewContents::Back(old)) => Ok(self
                .identity
                .text(&old.as_record())
                .await?
                .unwrap_or_default()),
            None => self.text(self.view, ino).await,
        }
    }
}
