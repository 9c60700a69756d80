//! What others change, the kernel is told of: so it may go by what it has without asking.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fuser::{INodeNo, Notifier};
use futures::{FutureExt, StreamExt};
use nexus_kernel::{Error, Result, Revision};
use nexus_types::{Change, ChangeKind, Ino, Record};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::volume::Volume;

/// What the kernel has yet to be told.
const UNTOLD_MAX: usize = 1024;
/// How long it looks away after a change of the mount's own, of which there are many in a row
/// as a rule: waking for each costs more than the change.
const PAUSE: Duration = Duration::from_millis(2);
/// How long a watch that failed rests.
const REST: Duration = Duration::from_secs(1);
/// Not the name of what has changed: the kernel would show open files of that name as deleted.
const ANY_NAME: &str = ".nexus-no-such-name";

/// Tells the kernel of changes, until dropped.
pub(crate) struct Coherence(JoinHandle<()>);

impl Drop for Coherence {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// How much the kernel has heard.
#[derive(Default)]
pub(crate) struct News {
    /// None before it is mounted.
    notifier: OnceLock<Notifier>,
    /// It knows of everything that was changed up to this revision.
    told: AtomicU64,
    /// What is on its way to it.
    untold: AtomicUsize,
}

/// Something that the kernel may have and that is no longer so, in the order in which it is told.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stale {
    /// Lookups and listings of a directory that are being answered. They may bring the kernel an inode as it was,
    /// and news of an inode that it does not have yet it drops. It takes news of a name only once they are through
    /// (`fuse_reverse_inval_entry` in `fs/fuse/dir.c` locks the directory).
    Answers(INodeNo),
    /// A name, or that there is none.
    Name(INodeNo, String),
    Attributes(INodeNo),
    Content(INodeNo),
}

/// What the thread is told that tells the kernel.
enum Message {
    Tell(Stale),
    /// That was all up to here.
    ToldUntil(Revision),
}

impl Coherence {
    /// Tells of every change after `after`.
    pub(crate) fn start(
        volume: Arc<dyn Volume>,
        news: Arc<News>,
        notifier: Notifier,
        after: Revision,
    ) -> Self {
        news.heard_until(after);
        // It is mounted once.
        let _ = news.notifier.set(notifier);
        let (sender, receiver) = mpsc::channel(UNTOLD_MAX);
        // The kernel may have a caller wait for a directory that a request still holds; no
        // thread that requests need may wait with it.
        let teller = std::thread::Builder::new().name("fuse-notify".into());
        let told = teller.spawn({
            let news = Arc::clone(&news);
            move || news.tell_all(receiver)
        });
        if let Err(error) = told {
            tracing::error!(%error, "no thread to tell the kernel of changes: it sees them when its own memory of them ends");
        }
        Self(tokio::spawn(watch(volume, news, sender, after)))
    }
}

async fn watch(
    volume: Arc<dyn Volume>,
    news: Arc<News>,
    told: Sender<Message>,
    mut after: Revision,
) {
    while let Err(error) = follow(&*volume, &news, &told, &mut after).await {
        tracing::error!(?error, "changes made elsewhere are not seen for now");
        tokio::time::sleep(REST).await;
    }
}

/// Ends when nobody is told any more.
async fn follow(
    volume: &dyn Volume,
    news: &News,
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
        if own || news.is_told(record.revision) {
            news.passed(record.revision);
            continue;
        }
        let stale = stale_by(&record).map(Message::Tell);
        for message in stale.chain([Message::ToldUntil(record.revision)]) {
            news.untold.fetch_add(1, Ordering::AcqRel);
            if told.send(message).await.is_err() {
                return Ok(());
            }
        }
    }
}

impl News {
    fn is_told(&self, revision: Revision) -> bool {
        revision.0 <= self.told.load(Ordering::Acquire)
    }

    fn heard_until(&self, revision: Revision) {
        self.told.fetch_max(revision.0, Ordering::AcqRel);
    }

    /// There was nothing to tell of a commit; so the kernel has heard of it, unless something from
    /// before is still on its way.
    fn passed(&self, revision: Revision) {
        if self.untold.load(Ordering::Acquire) == 0 {
            self.heard_until(revision);
        }
    }

    /// Tells the kernel of everything that others have changed up to a revision, and comes back when
    /// it has heard.
    pub(crate) async fn catch_up(
        self: &Arc<Self>,
        volume: &dyn Volume,
        until: Revision,
    ) -> Result<()> {
        if self.is_told(until) {
            return Ok(());
        }
        let told = Revision(self.told.load(Ordering::Acquire));
        let all = match all_stale(volume, told, until).await {
            // Nothing came for long: what is collected by now was none of this caller's business.
            Err(error) if let Some(oldest) = oldest_readable(&error) => {
                all_stale(volume, oldest.max(told), until).await?
            }
            all => all?,
        };
        if !all.is_empty() {
            self.tell_now(all).await?;
        }
        self.heard_until(until);
        Ok(())
    }

    /// Has the kernel write what programs have changed of a file through their memory, and forget
    /// what it has of the file (`fuse_reverse_inval_inode` in `fs/fuse/inode.c`).
    pub(crate) async fn forget_content(self: &Arc<Self>, ino: Ino) {
        let content = Stale::Content(INodeNo(ino.0));
        if let Err(error) = self.tell_now(BTreeSet::from([content])).await {
            tracing::error!(%ino, ?error, "a file may be shown as it is not");
        }
    }

    async fn tell_now(self: &Arc<Self>, all: BTreeSet<Stale>) -> Result<()> {
        let news = Arc::clone(self);
        let told = spawn_blocking(move || all.iter().for_each(|stale| news.tell(stale)));
        told.await.map_err(|error| {
            Error::unavailable("the kernel could not be told what has changed").because(error)
        })
    }

    fn tell_all(&self, mut receiver: Receiver<Message>) {
        while let Some(message) = receiver.blocking_recv() {
            match message {
                Message::Tell(stale) => self.tell(&stale),
                Message::ToldUntil(revision) => self.heard_until(revision),
            }
            self.untold.fetch_sub(1, Ordering::AcqRel);
        }
    }

    fn tell(&self, stale: &Stale) {
        let Some(notifier) = self.notifier.get() else {
            return;
        };
        let told = match stale {
            Stale::Answers(parent) => notifier.inval_entry(*parent, OsStr::new(ANY_NAME)),
            Stale::Name(parent, name) => notifier.inval_entry(*parent, OsStr::new(name)),
            // A negative offset leaves the content.
            Stale::Attributes(ino) => notifier.inval_inode(*ino, -1, 0),
            Stale::Content(ino) => notifier.inval_inode(*ino, 0, 0),
        };
        if let Err(error) = told {
            // Unmounted meanwhile, most likely.
            tracing::debug!(%error, ?stale, "the kernel did not take it");
        }
    }
}

/// What others have made stale between two revisions.
async fn all_stale(
    volume: &dyn Volume,
    after: Revision,
    until: Revision,
) -> Result<BTreeSet<Stale>> {
    let mut records = volume.changes_until(after, until);
    let mut all = BTreeSet::new();
    while let Some(record) = records.next().await.transpose()? {
        if !volume.is_own(&record) {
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
    record.changes.iter().flat_map(stale)
}

/// What a change makes stale.
fn stale(change: &Change) -> Vec<Stale> {
    if change.kind.leaves_files() {
        return Vec::new();
    }
    let ino = INodeNo(change.ino.0);
    let mut stale = vec![match change.kind {
        ChangeKind::FileWrite | ChangeKind::FileCopy => Stale::Content(ino),
        _ => Stale::Attributes(ino),
    }];
    let keeps_names = match change.kind {
        ChangeKind::AttributeChange | ChangeKind::MetadataChange => true,
        ChangeKind::FileWrite => change.version > 1,
        _ => false,
    };
    if keeps_names {
        stale.insert(0, Stale::Answers(INodeNo(change.parent.0)));
        return stale;
    }
    let new = (Some(change.parent), Some(&change.path));
    for (parent, path) in [new, (change.old_parent, change.old_path.as_ref())] {
        if let (Some(parent), Some(path)) = (parent, path) {
            let parent = INodeNo(parent.0);
            let name = path.rsplit('/').next().unwrap_or_default();
            stale.push(Stale::Name(parent, name.to_owned()));
            stale.push(Stale::Attributes(parent));
        }
    }
    stale
}
