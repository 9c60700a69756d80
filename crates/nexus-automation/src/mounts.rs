//! Follows the feeds of the mounted zones that a webhook, an exporter or a workflow watches. Each mount
//! is read by its own task, as the owner, so a zone that is down delays only its own events.
//!
//! ```text
//! mounts/ID/VIA       how far the subscriber has processed the feed of a mount
//! mounts/ID/surveyed  the time from which a mount that is new to the scope is read
//! ```

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use nexus_api::path::is_within;
use nexus_dispatch::ZoneClient;
use nexus_dispatch::crossing::is_inaccessible;
use nexus_fs::{At, Change, LogQuery, ProgressEdits, Record, Session};
use nexus_kernel::{Durability, Result, Revision};
use nexus_macros::compile_once;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::context::{Owner, ZoneContext, decode, encode, read_entry};
use crate::tree::{Question, out_of_reach, parsed};

mod arrival;
mod past;
mod reading;
mod scope;

use reading::Place;
pub(crate) use reading::Reading;
use scope::id_of;
pub(crate) use scope::{Mount, Scope, Survey, mounts_in};

const SURVEYED: &str = "surveyed";
const ROUND: Duration = Duration::from_secs(1);
/// Without a sign of a change, the mounted zones are asked for their mounts once in this many rounds.
const ROUNDS_PER_SURVEY: u32 = 10;
/// The allowance for the clocks of other nodes, in nanoseconds.
const CLOCK_SKEW: i64 = 2_000_000_000;
/// How much older than its first appearance the time of a commit may be, in nanoseconds.
const COMMIT_DELAY: i64 = 60_000_000_000;
/// How often the time of a survey is stored, in nanoseconds. After a restart, the logs are searched from it.
const STORED_EVERY: i64 = 600_000_000_000;
const QUEUED_MAX: usize = 64;

fn entry_of(id: &str, name: &str) -> String {
    format!("mounts/{id}/{name}")
}

/// Turns the commits of mounted zones into events.
#[async_trait]
pub(crate) trait Subscriber: Send + Sync {
    /// Emits the events of a commit, which has the paths and names of the owner's zone.
    async fn read(&self, reading: &mut Reading, record: &Record) -> Result<()>;

    /// Returns one page of the events for the files that a mount had when `tree` brought it to its path,
    /// and the cursor of the next page.
    async fn arrived(
        &self,
        _reading: &Reading,
        _record: &Record,
        _tree: &Change,
        _cursor: Option<String>,
    ) -> Result<(Vec<Value>, Option<String>)> {
        Ok((Vec::new(), None))
    }
}

/// The position after some events. It must be committed together with their consequences.
pub(crate) struct Mark {
    entry: String,
    place: Bytes,
}

impl Mark {
    pub(crate) fn stage(self, edits: &mut ProgressEdits) {
        edits.put(&self.entry, self.place);
    }
}

pub(crate) type Marked = (Mark, Vec<Value>);

/// The events of one subscriber from all mounts. Dropping this value stops reading them.
pub(crate) struct MountFeeds {
    pub events: mpsc::Receiver<Marked>,
    following: Arc<Following>,
    task: Option<AbortOnDropHandle<()>>,
}

#[derive(nexus_macros::SendSync)]
struct Following {
    context: Arc<ZoneContext>,
    id: String,
    owner: Owner,
    scope: Scope,
    subscriber: Arc<dyn Subscriber>,
    events: mpsc::Sender<Marked>,
    may_have_changed: AtomicBool,
    /// The directories that have arrived since the last round.
    arrived: Mutex<HashSet<String>>,
    problem: Mutex<Option<String>>,
    gap: Mutex<Option<String>>,
}

impl MountFeeds {
    pub(crate) fn open(
        context: &Arc<ZoneContext>,
        (id, owner): (&str, &Owner),
        scope: Scope,
        subscriber: Arc<dyn Subscriber>,
    ) -> Self {
        let (sender, events) = mpsc::channel(QUEUED_MAX);
        let following = Arc::new(Following {
            context: Arc::clone(context),
            id: id.to_owned(),
            owner: owner.clone(),
            scope,
            subscriber,
            events: sender,
            may_have_changed: AtomicBool::new(true),
            arrived: Mutex::default(),
            problem: Mutex::default(),
            gap: Mutex::default(),
        });
        let supervisor = Supervisor {
            of: Arc::clone(&following),
            readers: HashMap::new(),
            drained: HashMap::new(),
            points: Vec::new(),
            surveyed: None,
            skipped: HashMap::new(),
        };
        let task = context
            .means
            .tree
            .get()
            .map(|_| tokio::spawn(supervisor.run()));
        Self {
            events,
            following,
            task: task.map(AbortOnDropHandle::new),
        }
    }

    /// Notes that a directory was moved or restored. The paths of its mounts do not show that if it has
    /// come back within one round.
    pub(crate) fn note_arrival(&self, directory: &str) {
        if self.task.is_some() && self.following.context.has_mounts() {
            self.following.arrived.lock().insert(directory.to_owned());
        }
    }

    /// Returns why some events are delayed or were missed.
    pub(crate) fn problem(&self) -> Option<String> {
        let problem = self.following.problem.lock().clone();
        problem.or_else(|| self.following.gap.lock().clone())
    }

    pub(crate) fn is_behind(&self) -> bool {
        !self.events.is_empty() || self.following.problem.lock().is_some()
    }
}

struct Reader {
    mount: Mount,
    has_arrived: bool,
    is_asleep: Arc<AtomicBool>,
    stop: CancellationToken,
    /// Whether the mount has left the scope, so that only its changes so far are read.
    is_draining: bool,
    /// Whether it may have been in the scope again since then.
    was_back: bool,
    task: AbortOnDropHandle<(Reading, Result<()>)>,
}

impl Reader {
    fn start(mut reading: Reading, is_draining: bool) -> Self {
        let stop = CancellationToken::new();
        reading.is_asleep.store(false, Relaxed);
        Self {
            mount: reading.mount.clone(),
            // If it is followed again, it has come back.
            has_arrived: is_draining,
            is_asleep: Arc::clone(&reading.is_asleep),
            stop: stop.clone(),
            is_draining,
            was_back: false,
            task: AbortOnDropHandle::new(tokio::spawn(async move {
                let result = match is_draining {
                    true => stop.run_until_cancelled(reading.drain()).await,
                    false => stop.run_until_cancelled(reading.read()).await,
                };
                (reading, result.unwrap_or(Ok(())))
            })),
        }
    }

    async fn end(self) -> Option<(Reading, Result<()>)> {
        self.stop.cancel();
        self.task.await.ok()
    }

    fn is_outdated(&self) -> bool {
        self.has_arrived || self.task.is_finished()
    }
}

/// Starts a reader for each mount, and starts it again after it has failed.
struct Supervisor {
    of: Arc<Following>,
    readers: HashMap<String, Reader>,
    /// The last places of the mounts that have left the scope. The stored ones may be behind.
    drained: HashMap<String, Place>,
    /// The mount points of this zone that the scope reached in the last round.
    points: Vec<String>,
    surveyed: Option<i64>,
    /// For each mount that was asleep at the last survey, the time of the last one that entered it.
    skipped: HashMap<String, Option<i64>>,
}

#[compile_once]
impl Supervisor {
    async fn run(mut self) {
        for round in (0..ROUNDS_PER_SURVEY).cycle() {
            let problem = self.round(round == 0).await.err();
            let has_failed = problem.is_some();
            self.of.may_have_changed.fetch_or(has_failed, Relaxed);
            let problem =
                problem.map(|why| format!("the events of a mounted zone are delayed: {why}"));
            let before = std::mem::replace(&mut *self.of.problem.lock(), problem.clone());
            if let (None, Some(problem)) = (before, problem) {
                tracing::warn!(problem, "cannot read the feed of a mount; retrying");
            }
            let context = &self.of.context;
            if context.has_mounts() || !self.readers.is_empty() || has_failed {
                tokio::time::sleep(ROUND).await;
            } else {
                context.zone.mount_points().until_any().await;
                self.surveyed = self.surveyed.max(Some(context.now() - COMMIT_DELAY));
            }
        }
    }

    async fn round(&mut self, is_due: bool) -> Result<()> {
        let of = Arc::clone(&self.of);
        let (context, begun) = (&of.context, of.context.now());
        let arrived = std::mem::take(&mut *of.arrived.lock());
        for reader in self.readers.values_mut() {
            reader.has_arrived |= arrived.iter().any(|it| is_within(&reader.mount.path, it));
        }
        let mut points = Vec::new();
        if context.has_mounts() {
            let (_, all) = context.system().mounts_below("/", At::Latest).await?;
            points.extend(all.into_iter().map(|point| point.path));
            points.retain(|path| of.scope.reaches(path));
        }
        if !points.is_empty()
            || !self.readers.is_empty()
            || context.zone.mount_points().has_subzones()
            || !self.interrupted().await?.is_empty()
        {
            let has_changed = of.may_have_changed.swap(false, Relaxed)
                || points != self.points
                || self.readers.values().any(Reader::is_outdated);
            if !has_changed && !is_due {
                return Ok(());
            }
            self.follow_all().await?;
            self.store_survey(begun).await?;
        }
        (self.points, self.surveyed) = (points, Some(begun - CLOCK_SKEW));
        Ok(())
    }

    async fn follow_all(&mut self) -> Result<()> {
        let of = Arc::clone(&self.of);
        let files = of.context.files_of(&of.owner)?;
        let mut asleep = HashSet::new();
        for (id, reader) in &self.readers {
            if reader.is_asleep.load(Relaxed) {
                self.skipped.entry(id.clone()).or_insert(self.surveyed);
                asleep.insert(id.clone());
            }
        }
        let tree = of.context.client(&files)?;
        let survey = of.scope.survey_except(&tree, &asleep).await;
        let mut problem = survey.problem;
        if problem.is_none() {
            let former = self.drain_former(&files, &survey.followed, &asleep).await;
            problem = self.drain_others(&survey.followed).await.and(former).err();
        }
        for mount in &survey.followed {
            if let Err(why) = self.follow(&files, mount.clone(), &survey.followed).await {
                problem = Some(why.with("mount", &mount.path));
            }
        }
        if problem.is_none() {
            self.skipped.retain(|id, _| asleep.contains(id));
        }
        if let Some(peer) = survey.peer {
            *of.gap.lock() = Some(out_of_reach(&peer).to_string());
        }
        if let Some(border) = survey.withheld {
            *of.gap.lock() = Some(format!(
                "the mount {border} is left out; to include it, remove this subscription and add it again"
            ));
        }
        problem.map_or(Ok(()), Err)
    }

    async fn stored_survey(&self) -> Result<Option<i64>> {
        read_entry(
            &self.of.context.zone.journal(),
            &entry_of(&self.of.id, SURVEYED),
        )
        .await
    }

    /// Queues the time of a complete survey behind the places of the mounts that it has found.
    async fn store_survey(&self, begun: i64) -> Result<()> {
        let complete = self.skipped.values().copied().fold(Some(begun), Ord::min);
        let stored = self.stored_survey().await?.unwrap_or(0);
        if let Some(time) = complete.filter(|time| *time > stored + STORED_EVERY) {
            let mark = Mark {
                entry: entry_of(&self.of.id, SURVEYED),
                place: encode(&(time - COMMIT_DELAY)),
            };
            _ = self.of.events.try_send((mark, Vec::new()));
        }
        Ok(())
    }

    /// Returns the time of the last survey that entered all the zones that `via` leads through.
    fn surveyed_along(&self, via: &[u64]) -> Option<i64> {
        let skipped = (1..=via.len()).filter_map(|depth| self.skipped.get(&id_of(&via[..depth])));
        skipped.copied().fold(self.surveyed, Ord::min)
    }

    /// Until the first survey is complete, returns the mounts that were being read when the subscriber stopped.
    async fn interrupted(&self) -> Result<Vec<Mount>> {
        let (context, mut found) = (&self.of.context, Vec::new());
        if self.surveyed.is_some() || !context.has_mounts() {
            return Ok(found);
        }
        let journal = context.zone.journal();
        for (id, place) in journal.all(&entry_of(&self.of.id, "")).await? {
            if let Ok(via) = id.split('-').map(str::parse).collect() {
                found.extend(
                    decode::<Place>(&place)?
                        .path
                        .map(|path| Mount { path, via }),
                );
            }
        }
        Ok(found)
    }

    /// Reads the last changes of the mounts that have been in the scope without a reader.
    async fn drain_former(
        &mut self,
        files: &Session,
        followed: &[Mount],
        asleep: &HashSet<String>,
    ) -> Result<()> {
        let (tree, begun) = (self.of.context.client(files)?, self.stored_survey().await?);
        let mut all = [followed, &[Mount::own_zone()]].concat();
        let mut zones = all.clone();
        zones.retain(|it| !asleep.contains(&it.id()));
        let (known, mut outcome) = (all.len(), Ok(()));
        while let Some(zone) = zones.pop() {
            let since = begun.max(self.surveyed_along(&zone.via)).unwrap_or(0);
            match past::subzones_since(&tree, &self.of.scope, &zone, since).await {
                Ok(mut found) => {
                    found.retain(|it| !all.contains(it));
                    zones.extend(found.iter().cloned());
                    all.extend(found);
                }
                Err(why) if is_inaccessible(&why) => {}
                Err(why) => outcome = Err(why.with("mount", &zone.path)),
            }
        }
        let mut former = self.interrupted().await?;
        former.extend(all.drain(known..));
        former.retain(|mount| followed.iter().all(|it| it.via != mount.via));
        let all = [followed, &former].concat();
        for mount in former {
            let id = mount.id();
            if let Some(reader) = self.readers.get_mut(&id) {
                reader.was_back = true;
                continue;
            }
            match self.first_place(&tree, &mount).await {
                Ok(place) => {
                    let reading = Reading::new(&self.of, files, mount, &all, place);
                    self.readers.insert(id, Reader::start(reading, true));
                }
                Err(why) if is_inaccessible(&why) => {}
                Err(why) => outcome = Err(why.with("mount", &mount.path)),
            }
        }
        outcome
    }

    /// Lets the readers of the mounts that are no longer followed catch up, and then ends them.
    async fn drain_others(&mut self, followed: &[Mount]) -> Result<()> {
        let followed: HashSet<_> = followed.iter().map(Mount::id).collect();
        let gone = Vec::from_iter(self.readers.extract_if(|id, reader| {
            !followed.contains(id) && (!reader.is_draining || reader.task.is_finished())
        }));
        let (mut edits, mut outcome) = (ProgressEdits::default(), Ok(()));
        for (id, reader) in gone {
            let has_more = !reader.is_draining || reader.was_back;
            let Some((mut reading, result)) = reader.end().await else {
                continue;
            };
            match result {
                _ if has_more => {}
                Err(why) if !is_inaccessible(&why) => {
                    outcome = Err(why.with("mount", &reading.mount.path));
                }
                _ => {
                    // A mount that is closed to the owner could not be drained.
                    if reading.place.path.take().is_some() {
                        edits.remove(&entry_of(&self.of.id, &id));
                    }
                    self.drained.insert(id, reading.place);
                    continue;
                }
            }
            self.readers.insert(id, Reader::start(reading, true));
        }
        commit(&self.of.context, edits).await.and(outcome)
    }

    /// Makes sure that a mount is being read. Returns the error with which its last reader ended.
    async fn follow(&mut self, files: &Session, mount: Mount, all: &[Mount]) -> Result<()> {
        let id = mount.id();
        let has_arrived = match self.readers.get(&id) {
            Some(reader) if reader.mount == mount && !reader.is_outdated() => return Ok(()),
            Some(reader) => reader.has_arrived,
            // A place that was still queued at the mount's removal may have been stored after it.
            None => self.surveyed.is_some(),
        };
        let (tree, begun) = (self.of.context.client(files)?, self.stored_survey().await?);
        let ended = match self.readers.remove(&id) {
            Some(reader) => reader.end().await,
            None => None,
        };
        // The stored place is behind the events that are still queued.
        let (mut place, result) = match ended {
            Some((reading, result)) => (reading.place, result),
            None => (self.first_place(&tree, &mount).await?, Ok(())),
        };
        if has_arrived || place.path.as_ref() != Some(&mount.path) {
            let surveyed = self.surveyed_along(mount.via_parent());
            let since = begun.max(surveyed.map(|time| time - COMMIT_DELAY));
            place.arrival.look_since.get_or_insert(since.unwrap_or(0));
        }
        let reading = Reading::new(&self.of, files, mount, all, place);
        self.readers.insert(id, Reader::start(reading, false));
        result
    }

    /// Returns where a new reader starts. It passes over the time in which the mount was not in the scope.
    async fn first_place(&self, tree: &ZoneClient, mount: &Mount) -> Result<Place> {
        let (context, entry) = (&self.of.context, entry_of(&self.of.id, &mount.id()));
        let stored = read_entry(&context.zone.journal(), &entry).await?;
        let since = self
            .stored_survey()
            .await?
            .max(self.surveyed_along(mount.via_parent()));
        let start = || mount.ask(tree, Question::Start(since));
        if let Some(mut place) = self.drained.get(&mount.id()).cloned().or(stored) {
            if place.path.is_none() && since.is_some() {
                place.skip_to(parsed(start().await?)?);
            }
            return Ok(place);
        }
        let place = Place::after(parsed(start().await?)?);
        let mut edits = ProgressEdits::default();
        edits.put(&entry, encode(&place));
        commit(context, edits).await.map(|()| place)
    }
}

async fn commit(context: &ZoneContext, edits: ProgressEdits) -> Result<()> {
    match edits.is_empty() {
        true => Ok(()),
        false => context.zone.journal().commit(edits, Durability::Sync).await,
    }
}

/// Makes a subscriber start now in the mounts of `scope`, except in those that it has followed for the
/// scope `before`. Returns the borders that it will not cross.
#[compile_once]
pub(crate) async fn begin(
    context: &ZoneContext,
    files: &Session,
    id: &str,
    scope: Scope,
    before: Option<Scope>,
) -> Result<Vec<String>> {
    if !context.has_mounts() {
        return Ok(Vec::new());
    }
    let (tree, now) = (context.client(files)?, context.now());
    let (mut survey, mut edits) = (scope.survey(&tree).await, ProgressEdits::default());
    if let Some(peer) = &survey.peer {
        return Err(out_of_reach(peer));
    }
    if let Some(before) = before {
        let known = before.survey(&tree).await.followed;
        survey
            .followed
            .retain(|new| known.iter().all(|it| it.via != new.via));
    } else {
        edits.put(&entry_of(id, SURVEYED), encode(&now));
    }
    let mut asked = Vec::new();
    for mount in &survey.followed {
        asked.push(context.ask(files, &mount.path, Question::Revision));
    }
    let revisions = join_all(asked).await;
    for (mount, revision) in survey.followed.iter().zip(revisions) {
        // A zone that is down is later asked for its revision at this time.
        if let Ok(revision) = revision.and_then(parsed) {
            let mut place = Place::after(revision);
            place.path = Some(mount.path.clone());
            edits.put(&entry_of(id, &mount.id()), encode(&place));
        }
    }
    commit(context, edits).await?;
    Ok(survey.borders)
}

/// Makes a stopped subscriber read every mount again from the time of a revision of its own zone.
#[compile_once]
pub(crate) async fn rewind(context: &ZoneContext, id: &str, after: Revision) -> Result<()> {
    if !context.has_mounts() {
        return Ok(());
    }
    let query = LogQuery {
        until: Some(At::Revision(after)),
        newest_first: true,
        limit: 1,
        ..LogQuery::default()
    };
    let last = context.system().log(query).await?.records.pop();
    let mut edits = removal(context, id).await?;
    edits.put(
        &entry_of(id, SURVEYED),
        encode(&last.map_or(0, |it| it.time.0)),
    );
    commit(context, edits).await
}

/// Removes the positions of a stopped subscriber.
#[compile_once]
pub(crate) async fn forget(context: &ZoneContext, id: &str) -> Result<()> {
    commit(context, removal(context, id).await?).await
}

async fn removal(context: &ZoneContext, id: &str) -> Result<ProgressEdits> {
    let mut edits = ProgressEdits::default();
    for (name, _) in context.zone.journal().all(&entry_of(id, "")).await? {
        edits.remove(&entry_of(id, &name));
    }
    Ok(edits)
}
