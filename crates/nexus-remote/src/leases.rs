//! Decides which directories to lease, and applies the node's recalls to the [cache](DirectoryCache).

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use nexus_client::{Inodes, LeasedDirectory};
use nexus_kernel::{Kind, Result};
use nexus_types::{Ino, Record, Stat};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use crate::convert;
use crate::directory_cache::{Call, DirectoryCache, RECALL_TIMEOUT};

/// How long a lease lasts, counted from before it was requested.
const TERM: Duration = Duration::from_secs(5);
/// How long no lease is requested on a directory after a refusal or a recall. Each recall delays
/// another client by a round trip.
const PAUSE: Duration = Duration::from_secs(10);
/// A directory is leased at its second lookup within this time. A single lookup is usually a step
/// on the way to another directory.
const LOOKUPS_WITHIN: Duration = Duration::from_secs(1);
/// The maximum number of directories whose recent use is remembered.
const REMEMBERED_MAX: usize = 1 << 16;

/// The directory leases of a volume.
pub(crate) struct Leases {
    pub(crate) cache: DirectoryCache,
    inodes: Inodes,
    recent: Mutex<HashMap<Ino, (Recent, Instant)>>,
    /// Whether the node has answered a request for a lease, and so is not too old.
    is_supported: AtomicBool,
    granted: Arc<Notify>,
    listener: AbortHandle,
}

/// What lately happened with a directory. Each state lasts until the time that is stored with it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Recent {
    /// The next lookup requests a lease.
    Used,
    /// No lease is requested.
    Paused,
}

/// Why a directory would be useful in the cache.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    Lookup,
    Listing,
}

impl Leases {
    pub(crate) fn start(inodes: Inodes) -> Arc<Self> {
        let granted = Arc::<Notify>::default();
        Arc::new_cyclic(|leases| {
            let listener = listen(Weak::clone(leases), inodes.clone(), Arc::clone(&granted));
            Self {
                cache: DirectoryCache::default(),
                inodes,
                recent: Mutex::default(),
                is_supported: AtomicBool::new(false),
                granted,
                listener: tokio::spawn(listener).abort_handle(),
            }
        })
    }

    /// Returns whether the node is known to have the calls that came with leases.
    pub(crate) fn is_supported(&self) -> bool {
        self.is_supported.load(Ordering::Relaxed)
    }

    /// Notes that the node lacks the calls that came with leases.
    pub(crate) fn note_older_node(&self) {
        self.is_supported.store(false, Ordering::Relaxed);
    }

    /// Notes that a directory is likely to be used soon.
    pub(crate) fn expect_use(&self, directory: Ino) {
        self.note(directory, Recent::Used, TERM);
    }

    /// Takes the node's answer to a request for a lease that came with the creation of a directory.
    pub(crate) fn keep_new(
        &self,
        call: &Call<'_>,
        leased: Option<LeasedDirectory>,
        requested: Instant,
    ) -> Result<()> {
        // Even after a refusal, the node may wait for this mount to confirm a recall.
        self.granted.notify_one();
        let Some(leased) = leased else {
            return Ok(());
        };
        self.is_supported.store(true, Ordering::Relaxed);
        self.note(Ino(leased.stat.ino), Recent::Used, TERM + LOOKUPS_WITHIN);
        keep(call, leased, requested)
    }

    /// Tries to lease a directory that is not cached, if that is likely to pay. An error is left for
    /// the caller's own call to find.
    pub(crate) async fn try_lease(&self, directory: Ino, need: Need) {
        if !self.claims(directory, need) {
            return;
        }
        let (call, requested) = (self.cache.begin_read(), Instant::now());
        let answer = timeout(TERM / 5, self.inodes.lease_directory(directory.0)).await;
        if let Ok(Ok(_)) = answer {
            self.is_supported.store(true, Ordering::Relaxed);
            // Even after a refusal, the node may wait for this mount to confirm a recall.
            self.granted.notify_one();
        }
        let kept = match answer {
            Ok(Ok(Some(leased))) => keep(&call, leased, requested),
            Ok(Ok(None)) | Err(_) => return,
            Ok(Err(error)) => Err(error),
        };
        match kept {
            Ok(()) if self.cache.has_listing(directory) => {
                self.note(directory, Recent::Used, TERM + LOOKUPS_WITHIN);
            }
            // The mount's own change overtook the listing, or the node will be back soon.
            Ok(()) => self.note(directory, Recent::Paused, LOOKUPS_WITHIN / 10),
            Err(error) if error.kind() == Kind::Unavailable => {
                self.note(directory, Recent::Paused, LOOKUPS_WITHIN);
            }
            Err(error) => tracing::debug!(?error, %directory, "cannot lease a directory"),
        }
    }

    /// Drops what another client's commit has changed. The recall has usually done so already, but
    /// not if the node gave up waiting for this mount.
    pub(crate) fn heard(&self, record: &Record) {
        let changes = record
            .changes
            .iter()
            .filter(|change| !change.kind.leaves_files());
        self.recall(changes.flat_map(|change| {
            let parent =
                (!change.keeps_names() || record.operation.is_some()).then_some(change.parent);
            [Some(change.ino), parent, change.old_parent]
                .into_iter()
                .flatten()
        }));
    }

    /// Ends the leases, so that no other client waits for this volume. Otherwise they expire.
    pub(crate) async fn release(&self) {
        self.cache.clear();
        if self.is_supported() {
            _ = timeout(RECALL_TIMEOUT, self.inodes.release_directory_leases()).await;
        }
    }

    fn recall(&self, inos: impl IntoIterator<Item = Ino>) {
        for directory in self.cache.recall(inos) {
            self.note(directory, Recent::Paused, PAUSE);
        }
    }

    /// Returns whether to request a lease now. If so, the directory is paused for other callers.
    fn claims(&self, directory: Ino, need: Need) -> bool {
        let recent = self.recent.lock().get(&directory).copied();
        let recent = recent.filter(|(_, until)| *until > Instant::now());
        match (recent.map(|(recent, _)| recent), need) {
            (Some(Recent::Paused), _) => false,
            (None, Need::Lookup) => {
                self.note(directory, Recent::Used, LOOKUPS_WITHIN);
                false
            }
            (Some(Recent::Used), _) | (None, Need::Listing) => {
                self.note(directory, Recent::Paused, PAUSE);
                true
            }
        }
    }

    fn note(&self, directory: Ino, state: Recent, lasts: Duration) {
        let mut recent = self.recent.lock();
        if recent.len() >= REMEMBERED_MAX {
            recent.clear();
        }
        recent.insert(directory, (state, Instant::now() + lasts));
    }
}

impl Drop for Leases {
    fn drop(&mut self) {
        self.listener.abort();
    }
}

fn keep(call: &Call<'_>, leased: LeasedDirectory, requested: Instant) -> Result<()> {
    let entries = leased.entries.into_iter().map(convert::entry);
    let entries = entries.collect::<Result<_>>()?;
    call.leased(
        Stat::try_from(leased.stat)?,
        Ino(leased.parent),
        entries,
        requested..requested + TERM,
    );
    Ok(())
}

/// Applies recalls for as long as the node has leases of this volume.
async fn listen(leases: Weak<Leases>, inodes: Inodes, granted: Arc<Notify>) {
    loop {
        granted.notified().await;
        let (mut confirmed, mut swept) = (0, Instant::now());
        loop {
            let asked = Instant::now();
            let recall = timeout(2 * TERM, inodes.await_recall(confirmed)).await;
            let Some(leases) = leases.upgrade() else {
                return;
            };
            let Ok(Ok(recall)) = recall else {
                leases.cache.clear();
                break;
            };
            if recall.everything {
                leases.cache.clear();
            }
            leases.recall(recall.inos.into_iter().map(Ino));
            leases.cache.note_answer(asked);
            confirmed = recall.sequence;
            if swept.elapsed() >= TERM {
                leases.cache.sweep();
                swept = Instant::now();
            }
        }
    }
}
