//! Invalidates the kernel's caches when other clients change the zone, so that the kernel can use
//! cached entries and contents without querying the mount.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use fuser::{INodeNo, Notifier};
use futures::{FutureExt, StreamExt};
use nexus_kernel::{Error, Result, Revision};
use nexus_types::{Change, ChangeKind, FileKind, Ino, Record};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::volume::Volume;
use crate::zones::{Evidence, Place, new_numbering};

/// The maximum number of queued invalidations.
const QUEUED_MAX: usize = 1024;
/// How long the watcher sleeps after a change made through this mount. Such changes usually come in
/// bursts, and waking for each costs more than the change itself.
const PAUSE: Duration = Duration::from_millis(2);
/// The delay before a failed watch is retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A placeholder name to invalidate. Invalidating the changed file's real name would make the
/// kernel show its open files as deleted.
const ANY_NAME: &str = ".nexus-no-such-name";

/// Sends invalidations to the kernel until it is dropped.
pub(crate) struct Coherence(JoinHandle<()>);

impl Drop for Coherence {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Sends invalidations to the kernel and tracks which revision they have reached.
pub(crate) struct Invalidator {
    /// Empty until the zone is mounted.
    notifier: OnceLock<Notifier>,
    /// The kernel has been notified of all changes up to this revision.
    told: AtomicU64,
    /// The number of queued messages.
    queued: AtomicUsize,
    renumber: Renumber,
    /// Is called for a split before its revision counts as notified, and possibly again.
    on_split: OnSplit,
    place: Place,
}

pub(crate) type OnSplit = Box<dyn Fn(Split) + Send + Sync>;

/// A commit that replaced a directory with the mount point of a zone that has the same inodes.
#[derive(Clone, Copy)]
pub(crate) struct Split {
    pub directory: Ino,
    pub point: Ino,
    /// The inodes of the new zone with lower numbers came from the old zone.
    pub first_new: Ino,
}

impl Split {
    fn of(record: &Record) -> Option<Self> {
        let [removed, made] = &record.changes[..] else {
            return None;
        };
        let is_split = (removed.kind, made.kind) == (ChangeKind::DirDelete, ChangeKind::DirCreate)
            && removed.path == made.path
            && made.size > 0;
        is_split.then_some(Self {
            directory: removed.ino,
            point: made.ino,
            first_new: Ino(made.size),
        })
    }
}

/// Returns the kernel's number for an inode of the zone, if the kernel may know the inode.
pub(crate) type Renumber = Box<dyn Fn(Ino) -> Option<Ino> + Send + Sync>;

/// Data that the kernel may have cached and that is now out of date. The variants are in the order
/// in which they are invalidated.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stale {
    /// The lookups and listings of a directory that are in progress. They may return an old state
    /// of an inode, and the kernel ignores invalidations of inodes that it does not have yet.
    /// Invalidating a name waits for them to finish, because `fuse_reverse_inval_entry` in
    /// `fs/fuse/dir.c` locks the directory.
    PendingLookups(INodeNo),
    /// A directory entry, or the cached absence of one.
    Name(INodeNo, String),
    /// The name of a new directory, the last field, if the kernel knows it as that of another inode.
    /// A program may have entered the directory already, and invalidating its name would break `getcwd`.
    Occupied(INodeNo, String, Ino),
    /// The place of a directory, which now has this path.
    Place(INodeNo, String),
    Attributes(INodeNo),
    Content(INodeNo),
    /// Like `Content`, by the kernel's number instead of the zone's.
    ShownContent(INodeNo),
    /// Like `Attributes`, by the kernel's number.
    ShownAttributes(INodeNo),
}

/// A message to the thread that notifies the kernel.
enum Message {
    Invalidate(Stale),
    /// All invalidations up to this revision have been sent.
    NotifiedUntil(Revision),
}

impl Coherence {
    /// Starts sending invalidations for every change after the revision `after`.
    pub(crate) fn start(
        volume: Arc<dyn Volume>,
        news: Arc<Invalidator>,
        notifier: Notifier,
        after: Revision,
    ) -> Self {
        news.mark_notified(after);
        news.place.suspect(Evidence::None);
        // The cell is full if a mounted zone is entered again, and then has the same notifier.
        let _ = news.notifier.set(notifier);
        let (sender, receiver) = mpsc::channel(QUEUED_MAX);
        // A notification can block on a directory that a request has locked, so it must not run on
        // a thread that requests need.
        let teller = std::thread::Builder::new().name("fuse-notify".into());
        let told = teller.spawn({
            let news = Arc::clone(&news);
            move || news.run_notifier(receiver)
        });
        if let Err(error) = told {
            tracing::error!(%error, "cannot start the cache invalidation thread; changes made elsewhere appear \
                 only when the kernel's cache expires");
        }
        Self(tokio::spawn(watch(volume, news, sender, after)))
    }
}

async fn watch(
    volume: Arc<dyn Volume>,
    news: Arc<Invalidator>,
    told: Sender<Message>,
    mut after: Revision,
) {
    while let Err(error) = follow(&*volume, &news, &told, &mut after).await {
        if error.fact("mount_ended").is_some() {
            return;
        }
        if let Some(numbering) = new_numbering(&error) {
            return news.place.reopen(numbering);
        }
        // The changes before that are gone, and what the kernel cached from them expires by itself.
        after = oldest_readable(&error).map_or(after, |oldest| oldest.max(after));
        tracing::error!(
            ?error,
            "cannot follow the zone's changes; changes made elsewhere are not visible until a \
             retry succeeds"
        );
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Follows the volume's changes and queues invalidations, until the stream ends or the notifying
/// thread has stopped.
async fn follow(
    volume: &dyn Volume,
    news: &Invalidator,
    told: &Sender<Message>,
    after: &mut Revision,
) -> Result<()> {
    let mut records = volume.changes(*after);
    let mut own = false;
    loop {
        let ready = records.next().now_or_never();
        let record = match ready {
            Some(record) => record,
            None => {
                if own {
                    tokio::time::sleep(PAUSE).await;
                }
                records.next().await
            }
        };
        let Some(record) = record.transpose()? else {
            return Ok(());
        };
        *after = record.revision;
        own = volume.is_own(&record);
        news.note_conflict(&record);
        if news.note_split(&record) || own || news.is_notified(record.revision) {
            news.passed(record.revision);
            continue;
        }
        if record.changes.iter().any(|it| displaces(&record, it)) {
            news.place.locate().await;
        }
        let stale = stale_by(&record).map(Message::Invalidate);
        for message in stale.chain([Message::NotifiedUntil(record.revision)]) {
            news.queued.fetch_add(1, Ordering::AcqRel);
            if told.send(message).await.is_err() {
                return Ok(());
            }
        }
    }
}

impl Invalidator {
    pub(crate) fn new(renumber: Renumber, on_split: OnSplit, place: Place) -> Self {
        Self {
            renumber,
            on_split,
            place,
            notifier: OnceLock::new(),
            told: AtomicU64::new(0),
            queued: AtomicUsize::new(0),
        }
    }

    fn note_conflict(&self, record: &Record) {
        if record.operation.as_deref() == Some(Record::CONFLICT) {
            self.place.suspect(Evidence::Reported(record.revision.0));
            tracing::warn!(
                "two sites changed a file at the same time; see .nexus/conflicts in the root of the mount"
            );
        }
    }

    /// Returns whether a commit is a split, after which all that the kernel knows is still valid.
    fn note_split(&self, record: &Record) -> bool {
        let Some(split) = Split::of(record) else {
            return false;
        };
        (self.on_split)(split);
        true
    }

    /// Notes the splits up to a revision that the change feed has not delivered yet. It sends nothing
    /// to the kernel, so a request that has locked a directory may call it.
    pub(crate) async fn find_splits(&self, volume: &dyn Volume, until: Revision) -> Result<()> {
        let Some(told) = self.notified_until().filter(|told| *told < until) else {
            return Ok(());
        };
        self.stale_between(volume, told, until).await.map(drop)
    }

    async fn stale_between(
        &self,
        volume: &dyn Volume,
        told: Revision,
        until: Revision,
    ) -> Result<BTreeSet<Stale>> {
        match all_stale(volume, self, told, until).await {
            // The mount saw no change for a long time, so the pruned records were not relevant to
            // this caller.
            Err(error) if let Some(oldest) = oldest_readable(&error) => {
                all_stale(volume, self, oldest.max(told), until).await
            }
            all => all,
        }
    }

    /// Returns the revision up to which the kernel has been notified, if notifying has begun.
    pub(crate) fn notified_until(&self) -> Option<Revision> {
        let told = Revision(self.told.load(Ordering::Acquire));
        self.notifier.get().map(|_| told)
    }

    fn is_notified(&self, revision: Revision) -> bool {
        revision.0 <= self.told.load(Ordering::Acquire)
    }

    fn mark_notified(&self, revision: Revision) {
        self.told.fetch_max(revision.0, Ordering::AcqRel);
    }

    /// Marks a commit that needs no invalidation as notified, unless earlier invalidations are
    /// still queued.
    fn passed(&self, revision: Revision) {
        if self.queued.load(Ordering::Acquire) == 0 {
            self.mark_notified(revision);
        }
    }

    /// Invalidates everything that other clients changed up to a revision, and returns when the
    /// kernel has processed the invalidations.
    pub(crate) async fn catch_up(
        self: &Arc<Self>,
        volume: &dyn Volume,
        until: Revision,
    ) -> Result<()> {
        if self.is_notified(until) {
            return Ok(());
        }
        let told = Revision(self.told.load(Ordering::Acquire));
        let all = self.stale_between(volume, told, until).await?;
        if all.iter().any(|stale| matches!(stale, Stale::Place(..))) {
            self.place.locate().await;
        }
        if !all.is_empty() {
            self.invalidate_now(all).await?;
        }
        self.mark_notified(until);
        Ok(())
    }

    /// Makes the kernel write back the dirty mapped pages of a file and drop its cached content
    /// (`fuse_reverse_inval_inode` in `fs/fuse/inode.c`).
    pub(crate) async fn invalidate_content(self: &Arc<Self>, ino: Ino) {
        let content = Stale::ShownContent(INodeNo(ino.0));
        if let Err(error) = self.invalidate_now(BTreeSet::from([content])).await {
            tracing::error!(%ino, ?error, "cannot invalidate the kernel's cache of a file; reads may return stale content");
        }
    }

    /// Makes the kernel ask for an inode's attributes again. This waits for no request.
    pub(crate) fn invalidate_attributes(&self, ino: INodeNo) {
        self.invalidate(&Stale::ShownAttributes(ino));
    }

    async fn invalidate_now(self: &Arc<Self>, all: BTreeSet<Stale>) -> Result<()> {
        let news = Arc::clone(self);
        let told = spawn_blocking(move || all.iter().for_each(|stale| news.invalidate(stale)));
        told.await.map_err(|error| {
            Error::unavailable("cannot notify the kernel of changes").because(error)
        })
    }

    fn run_notifier(&self, mut receiver: Receiver<Message>) {
        while let Some(message) = receiver.blocking_recv() {
            match message {
                Message::Invalidate(stale) => self.invalidate(&stale),
                Message::NotifiedUntil(revision) => self.mark_notified(revision),
            }
            self.queued.fetch_sub(1, Ordering::AcqRel);
        }
    }

    fn invalidate(&self, stale: &Stale) {
        let Some(notifier) = self.notifier.get() else {
            return;
        };
        let (Stale::PendingLookups(ino)
        | Stale::Name(ino, _)
        | Stale::Occupied(ino, ..)
        | Stale::Place(ino, _)
        | Stale::Attributes(ino)
        | Stale::Content(ino)
        | Stale::ShownContent(ino)
        | Stale::ShownAttributes(ino)) = stale;
        let ino = match stale {
            Stale::ShownContent(_) | Stale::ShownAttributes(_) => *ino,
            _ => match (self.renumber)(Ino(ino.0)) {
                Some(ino) => INodeNo(ino.0),
                None => return,
            },
        };
        let told = match stale {
            Stale::PendingLookups(_) => notifier.inval_entry(ino, OsStr::new(ANY_NAME)),
            Stale::Occupied(_, name, new)
                if !self.place.is_other(Ino(ino.0), name, (self.renumber)(*new)) =>
            {
                return;
            }
            Stale::Name(_, name) | Stale::Occupied(_, name, _) => {
                let began = Instant::now();
                let told = notifier.inval_entry(ino, OsStr::new(name));
                told.map(|()| self.place.invalidated(Ino(ino.0), name, began))
            }
            Stale::Place(_, path) => return self.place.look_up(Ino(ino.0), path),
            // A negative offset keeps the cached content.
            Stale::Attributes(_) | Stale::ShownAttributes(_) => notifier.inval_inode(ino, -1, 0),
            Stale::Content(_) | Stale::ShownContent(_) => notifier.inval_inode(ino, 0, 0),
        };
        if let Err(error) = told {
            // The zone has most likely been unmounted.
            tracing::debug!(%error, ?stale, "the kernel rejected a cache invalidation");
        }
    }
}

/// Returns the cache entries that other clients' changes made stale between two revisions.
async fn all_stale(
    volume: &dyn Volume,
    news: &Invalidator,
    after: Revision,
    until: Revision,
) -> Result<BTreeSet<Stale>> {
    let mut records = volume.changes_until(after, until);
    let mut all = BTreeSet::new();
    while let Some(record) = records.next().await.transpose()? {
        if !news.note_split(&record) && !volume.is_own(&record) {
            all.extend(stale_by(&record));
        }
    }
    Ok(all)
}

fn oldest_readable(error: &Error) -> Option<Revision> {
    let oldest = error.fact("oldest_readable")?.parse().ok()?;
    Some(Revision(oldest))
}

fn stale_by(record: &Record) -> impl Iterator<Item = Stale> {
    record
        .changes
        .iter()
        .flat_map(|change| stale(record, change))
}

/// Returns whether a change invalidates the name of a directory in which programs may be working.
fn displaces(record: &Record, change: &Change) -> bool {
    change.kind == ChangeKind::DirRename
        || change.file_kind == FileKind::Directory
            && change.keeps_names()
            && record.operation.is_some()
}

/// Returns the cache entries that a change makes stale.
fn stale(record: &Record, change: &Change) -> Vec<Stale> {
    if change.kind.leaves_files() {
        return Vec::new();
    }
    let ino = INodeNo(change.ino.0);
    let mut stale = vec![match change.kind {
        ChangeKind::FileWrite | ChangeKind::FileCopy => Stale::Content(ino),
        _ => Stale::Attributes(ino),
    }];
    // An undo logs a file that it brings back as a write of a later version.
    if change.keeps_names() && record.operation.is_none() {
        stale.insert(0, Stale::PendingLookups(INodeNo(change.parent.0)));
        return stale;
    }
    if matches!(change.kind, ChangeKind::DirCreate | ChangeKind::DirCopy) {
        let parent = INodeNo(change.parent.0);
        let name = change.path.rsplit('/').next().unwrap_or_default();
        stale.extend([
            Stale::PendingLookups(parent),
            Stale::Occupied(parent, name.to_owned(), change.ino),
            Stale::Attributes(parent),
        ]);
        return stale;
    }
    let new = (Some(change.parent), Some(&change.path));
    // The kernel moves its entry before the old name is invalidated, so `getcwd` never fails.
    let mut place = displaces(record, change).then(|| Stale::Place(ino, change.path.clone()));
    for (parent, path) in [new, (change.old_parent, change.old_path.as_ref())] {
        if let (Some(parent), Some(path)) = (parent, path) {
            let parent = INodeNo(parent.0);
            let name = path.rsplit('/').next().unwrap_or_default();
            stale.push(Stale::Name(parent, name.to_owned()));
            stale.push(Stale::Attributes(parent));
            stale.extend(place.take());
        }
    }
    stale
}
