//! Walks the lineage graph depth first, from a file to its ancestors and descendants.

use std::collections::{HashMap, HashSet, VecDeque};

use bytes::Bytes;
use nexus_kernel::{Error, Freshness, KeyRange, Result, Revision, Scan, Timestamp};
use nexus_service_api::Action;
use nexus_service_api::helpers::is_permitted;

use super::cursor::StepName;
use super::{
    DerivedRecord, LineageDirection, LineageEntry, LineageFile, LineageSource, SourceRecord,
};
use crate::keys;
use crate::records::{self, unreadable};
use crate::session::Session;
use crate::types::{At, Ino};
use crate::view::next_key;

/// The number of rows read at a time.
const PAGE: usize = 100;
/// The maximum number of steps examined for one response.
const LOOK_MAX: usize = 100_000;

/// One derivation of an inode, from one of its sources.
struct Step {
    ino: u64,
    at: Revision,
    derived: DerivedRecord,
    /// The index of the source among the derivation's sources.
    number: usize,
    source: SourceRecord,
}

impl Step {
    fn name(&self, direction: LineageDirection) -> StepName {
        StepName {
            direction,
            ino: self.ino,
            at: self.at,
            source: self.number,
        }
    }
}

/// An inode whose derivations are being read in one direction.
struct Level {
    ino: u64,
    direction: LineageDirection,
    range: KeyRange,
    /// For ancestors, only derivations up to this revision are included.
    until: Revision,
    /// For descendants, only derivations at or after this revision are included.
    since: Revision,
    ready: VecDeque<Step>,
    more: bool,
}

/// A walk over a lineage.
pub(super) struct Trace<'a> {
    session: &'a Session,
    until: Revision,
    depth_max: usize,
    levels: Vec<Level>,
    /// The walks to start after the current one.
    then: Vec<Level>,
    /// The steps examined in the current direction. A step can be reached more than once.
    seen: HashSet<(u64, Revision, SourceId)>,
    paths_now: HashMap<u64, Option<String>>,
    pub hidden: u64,
}

/// Distinguishes the sources of one derivation.
type SourceId = (u32, u64, u64, String);

impl<'a> Trace<'a> {
    pub(super) fn new(session: &'a Session, until: Revision, depth_max: usize) -> Self {
        Self {
            session,
            until,
            depth_max,
            levels: Vec::new(),
            then: Vec::new(),
            seen: HashSet::new(),
            paths_now: HashMap::new(),
            hidden: 0,
        }
    }

    pub(super) fn begin(&mut self, ino: u64, direction: LineageDirection) {
        if direction != LineageDirection::Ancestors {
            self.then.push(Level::down(ino, Revision::ZERO));
        }
        if direction != LineageDirection::Descendants {
            self.then.push(Level::up(ino, self.until));
        }
    }

    /// Skips to the end of the previous page. That page has already counted the hidden steps up to
    /// there.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if the step is no longer in the lineage.
    pub(super) async fn pass(&mut self, last: &StepName) -> Result<()> {
        while let Some((name, _)) = self.next().await? {
            if name == *last {
                self.hidden = 0;
                return Ok(());
            }
        }
        Err(Error::conflict(
            "the cursor refers to a step that retention has removed or that is not in \
             this lineage; start again from the first page",
        )
        .with("ino", last.ino)
        .with("revision", last.at))
    }

    /// Returns the next step that the caller may see.
    pub(super) async fn next(&mut self) -> Result<Option<(StepName, LineageEntry)>> {
        loop {
            let Some(level) = self.levels.last_mut() else {
                let Some(level) = self.then.pop() else {
                    return Ok(None);
                };
                self.levels.push(level);
                self.seen.clear();
                continue;
            };
            let Some(step) = level.ready.pop_front() else {
                if level.more {
                    self.load().await?;
                } else {
                    self.levels.pop();
                }
                continue;
            };
            let direction = level.direction;
            if !self.is_new(&step)? {
                continue;
            }
            let depth = self.levels.len();
            match self.entry(&step, direction, depth).await? {
                Some(entry) => {
                    self.go_on(&step, direction);
                    return Ok(Some((step.name(direction), entry)));
                }
                None =>
                // A file that roles hide must appear not to exist, so it is not counted either.
                {
                    self.hidden += u64::from(!self.session.caller.follows_inodes());
                }
            }
        }
    }

    /// Marks a step as examined, and returns whether it was new.
    fn is_new(&mut self, step: &Step) -> Result<bool> {
        if self.seen.len() >= LOOK_MAX {
            return Err(Error::limit(
                "this lineage is too large to traverse; request a smaller depth, or only \
                 one direction",
            )
            .with("steps_max", LOOK_MAX));
        }
        let source = &step.source;
        let id = (source.kind, source.ino, source.version, source.path.clone());
        Ok(self.seen.insert((step.ino, step.at, id)))
    }

    /// Descends from a step, if it leads to another file and the depth limit allows it.
    fn go_on(&mut self, step: &Step, direction: LineageDirection) {
        if self.levels.len() >= self.depth_max || step.source.ino == step.ino {
            return;
        }
        match direction {
            LineageDirection::Descendants => self.levels.push(Level::down(step.ino, step.at)),
            _ if step.source.ino == 0 => {}
            _ => {
                let since = match step.source.since {
                    0 => step.at,
                    since => Revision(since),
                };
                self.levels.push(Level::up(step.source.ino, since));
            }
        }
    }

    async fn load(&mut self) -> Result<()> {
        self.session.caller.check_may_continue()?;
        let level = self.levels.last_mut().expect("there is a level to load");
        let steps = match level.direction {
            LineageDirection::Descendants => level.load_down(self.session, self.until).await,
            _ => level.load_up(self.session).await,
        };
        level.ready.extend(steps?);
        Ok(())
    }

    /// Returns a step as the caller may see it, or `None` if it is hidden.
    async fn entry(
        &mut self,
        step: &Step,
        direction: LineageDirection,
        depth: usize,
    ) -> Result<Option<LineageEntry>> {
        let derived = &step.derived;
        let file = self
            .file(step.ino, derived.version, (&derived.path, step.at))
            .await?;
        let source = match step.source.ino {
            0 => LineageSource::External(step.source.path.clone()),
            ino => {
                let source = &step.source;
                let from = self
                    .file(ino, source.version, (&source.path, step.at))
                    .await?;
                // The near end of the step is visible, or the walk would not have reached it.
                if !from.is_seen() {
                    return Ok(None);
                }
                LineageSource::File(from)
            }
        };
        if !file.is_seen() {
            return Ok(None);
        }
        Ok(Some(LineageEntry {
            direction,
            depth,
            kind: step.source.source_kind()?,
            source,
            file,
            revision: step.at,
            time: Timestamp(derived.time),
            actor: derived.actor.clone(),
        }))
    }

    async fn file(
        &mut self,
        ino: u64,
        version: u64,
        (then, when): (&str, Revision),
    ) -> Result<LineageFile> {
        let permitted = self
            .session
            .caller
            .permit_on_record(Action::Read, (then, ino), when)
            .await;
        Ok(LineageFile {
            ino: Ino(ino),
            version,
            path: is_permitted(permitted)?.then(|| then.to_owned()),
            path_now: self.path_now(ino).await?,
        })
    }

    /// Returns a current path of an inode, if the caller may see it.
    pub(super) async fn path_now(&mut self, ino: u64) -> Result<Option<String>> {
        if let Some(known) = self.paths_now.get(&ino) {
            return Ok(known.clone());
        }
        let view = self.session.zone.view(At::Latest).await?;
        let found = match view.path_of(ino).await? {
            Some((path, chain))
                if is_permitted(
                    self.session
                        .caller
                        .permit(Action::Read, &path, &chain)
                        .await,
                )? =>
            {
                Some(path)
            }
            _ => None,
        };
        self.paths_now.insert(ino, found.clone());
        Ok(found)
    }
}

impl LineageFile {
    fn is_seen(&self) -> bool {
        self.path.is_some() || self.path_now.is_some()
    }
}

impl Level {
    fn up(ino: u64, until: Revision) -> Self {
        let range = keys::derivations_until(ino, until);
        Self {
            until,
            ..Self::new(ino, LineageDirection::Ancestors, range)
        }
    }

    fn down(ino: u64, since: Revision) -> Self {
        let range = keys::descendants(ino);
        Self {
            since,
            ..Self::new(ino, LineageDirection::Descendants, range)
        }
    }

    fn new(ino: u64, direction: LineageDirection, range: KeyRange) -> Self {
        Self {
            ino,
            direction,
            range,
            until: Revision::MAX,
            since: Revision::ZERO,
            ready: VecDeque::new(),
            more: true,
        }
    }

    /// Loads the next page of the inode's sources, newest first. The inode that it was forked from
    /// comes last.
    async fn load_up(&mut self, session: &Session) -> Result<Vec<Step>> {
        let store = &session.zone.metastore;
        let scan = Scan::backward(self.range.clone(), PAGE);
        let page = store.scan(scan, Freshness::Linearizable).await?;
        self.more = page.more;
        let mut steps = Vec::new();
        for entry in page.entries {
            let at = Revision(keys::last_number(&entry.key));
            steps.extend(self::steps(self.ino, at, entry.value.bytes)?);
            self.range.end = entry.key;
        }
        if !self.more {
            let forked = session.forked(self.ino, self.until).await?;
            steps.extend(forked.map(|forked| Step {
                ino: self.ino,
                at: forked.at,
                derived: forked.derived,
                number: 0,
                source: forked.source,
            }));
        }
        Ok(steps)
    }

    /// Loads the next page of derivations that have the inode as their source.
    async fn load_down(&mut self, session: &Session, until: Revision) -> Result<Vec<Step>> {
        let store = &session.zone.metastore;
        let scan = Scan::forward(self.range.clone(), PAGE);
        let page = store.scan(scan, Freshness::Linearizable).await?;
        self.more = page.more;
        if let Some(last) = page.entries.last() {
            self.range.start = next_key(&last.key);
        }
        let mut found = Vec::new();
        for entry in &page.entries {
            let descendant = keys::parse_descendant(&entry.key);
            let (ino, at) = descendant.ok_or_else(|| unreadable("descendant"))?;
            if (self.since..=until).contains(&at) {
                found.push((ino, at));
            }
        }
        let keys: Vec<Bytes> = found
            .iter()
            .map(|(ino, at)| keys::derivation_at(*ino, *at))
            .collect();
        let rows = store.get_many(&keys, Freshness::Linearizable).await?;
        let mut steps = Vec::new();
        for ((ino, at), row) in found.into_iter().zip(rows) {
            // Skip a row that was collected together with the history of its file.
            let Some(row) = row else { continue };
            let all = self::steps(ino, at, row.bytes)?.into_iter();
            steps.extend(all.filter(|step| step.source.ino == self.ino));
        }
        Ok(steps)
    }
}

/// Returns one step for each source from which a commit derived an inode.
fn steps(ino: u64, at: Revision, row: Bytes) -> Result<Vec<Step>> {
    let mut derived: DerivedRecord = records::decode(row)?;
    let sources = std::mem::take(&mut derived.sources).into_iter();
    let steps = sources.enumerate().map(|(number, source)| Step {
        ino,
        at,
        derived: derived.clone(),
        number,
        source,
    });
    Ok(steps.collect())
}
