//! What the mount does by path when a zone's change feed reports a moved directory, a conflict or
//! a new copy.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use nexus_kernel::Result;
use nexus_types::Ino;
use parking_lot::Mutex;

use super::{Table, ZoneId};
use crate::kernel_names::KernelNames;
use crate::zones::WithZones;

/// The size of the set of directories, in words of 64 bits.
const WORDS: usize = 4096;

static HAS_WARNED: AtomicBool = AtomicBool::new(false);

/// Why a zone may have conflicts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Evidence {
    /// It has not been asked yet.
    None,
    /// It had some when it was last asked.
    Listed,
    /// It has reported one in the commit with this revision.
    Reported(u64),
}

#[derive(Default)]
pub(super) struct Places {
    /// Where the outermost zone is mounted.
    directory: OnceLock<PathBuf>,
    /// The directories that the kernel may know, as bits. Several directories share each bit.
    directories: OnceLock<Vec<AtomicU64>>,
    suspects: Mutex<HashMap<ZoneId, Evidence>>,
    kernel_names: Arc<KernelNames>,
}

impl Places {
    pub(super) fn set_directory(&self, directory: &Path) {
        self.directory.get_or_init(|| directory.to_owned());
        self.directories
            .get_or_init(|| (0..WORDS).map(|_| AtomicU64::new(0)).collect());
    }

    fn bit(&self, directory: Ino) -> Option<(&AtomicU64, u64)> {
        let word = &self.directories.get()?[(directory.0 / 64) as usize % WORDS];
        Some((word, 1 << (directory.0 % 64)))
    }
}

impl Table {
    pub(crate) fn kernel_names(&self) -> Arc<KernelNames> {
        Arc::clone(&self.places.kernel_names)
    }

    /// Notes that the kernel is being told of a directory.
    pub(in crate::zones) fn note_directory(&self, directory: Ino) {
        if let Some((word, bit)) = self.places.bit(directory) {
            word.fetch_or(bit, Ordering::Relaxed);
        }
    }

    /// Returns the path of a zone in the outermost one, without a final slash.
    pub(crate) async fn path_of_zone(&self, zone: Option<Ino>) -> Result<String> {
        let point = zone.and_then(|zone| self.numbers.read().points.get(&zone).cloned());
        let (Some(point), Some(table)) = (point, self.this.upgrade()) else {
            return Ok(String::new());
        };
        let (parent, name) = point.name.lock().clone();
        let zones = WithZones {
            home: Arc::clone(&self.home),
            caller: None,
            table,
        };
        let (path, _) = zones.path_of((parent, &name)).await?;
        Ok(path.trim_end_matches('/').to_owned())
    }

    /// Returns the zones that may have conflicts.
    pub(crate) fn suspects(&self) -> Vec<(Option<Ino>, Evidence)> {
        self.places.suspects.lock().clone().into_iter().collect()
    }

    /// Notes whether a suspect has conflicts, unless it has reported one since it was asked.
    pub(crate) fn note_check(&self, zone: Option<Ino>, evidence: Evidence, has_any: bool) {
        let mut suspects = self.places.suspects.lock();
        if suspects.get(&zone) != Some(&evidence) {
            return;
        }
        match has_any {
            true => suspects.insert(zone, Evidence::Listed),
            false => suspects.remove(&zone),
        };
    }
}

/// Where one zone is shown.
pub(crate) struct Place {
    table: Weak<Table>,
    zone: ZoneId,
    /// The zone's folder, as last [located](Self::locate).
    folder: Mutex<Option<PathBuf>>,
}

impl Place {
    pub(super) fn new(table: Weak<Table>, zone: ZoneId) -> Self {
        Self {
            table,
            zone,
            folder: Mutex::default(),
        }
    }

    /// Makes the next listing of the mount's root ask the zone for its conflicts.
    pub(crate) fn suspect(&self, evidence: Evidence) {
        if let Some(table) = self.table.upgrade() {
            let mut suspects = table.places.suspects.lock();
            let known = suspects.entry(self.zone).or_insert(evidence);
            *known = evidence.max(*known);
        }
    }

    /// Returns whether the kernel may have an entry of this name that leads elsewhere than to `ino`.
    pub(crate) fn is_other(&self, directory: Ino, name: &str, ino: Option<Ino>) -> bool {
        self.table.upgrade().is_some_and(|table| {
            let known = table
                .places
                .kernel_names
                .inode(&(directory, Arc::from(name)));
            known.is_some() && known != ino
        })
    }

    /// Notes that the kernel has dropped the entry that it had at the time `began`.
    pub(crate) fn invalidated(&self, directory: Ino, name: &str, began: Instant) {
        if let Some(table) = self.table.upgrade() {
            let key = (directory, Arc::from(name));
            table.places.kernel_names.invalidated(&key, began);
        }
    }

    /// Opens the copy that has replaced the zone, so that the kernel drops its caches.
    pub(crate) fn reopen(&self, numbering: u64) {
        let Some(table) = self.table.upgrade() else {
            return;
        };
        let Some(point) = self.zone else {
            tracing::error!("the zone was restored or replaced; mount it again");
            return;
        };
        tokio::spawn(async move {
            table.close_outdated(point, numbering);
            if let Err(error) = table.enter(point).await {
                tracing::warn!(?error, "cannot open the new copy of a mounted zone yet");
            }
        });
    }

    /// Finds the zone's folder, which [`look_up`](Self::look_up) needs.
    pub(crate) async fn locate(&self) {
        let Some(table) = self.table.upgrade() else {
            return;
        };
        match table.path_of_zone(self.zone).await {
            Ok(path) => {
                let (mount, path) = (table.places.directory.get(), path.trim_start_matches('/'));
                *self.folder.lock() = mount.map(|mount| mount.join(path));
            }
            Err(error) => tracing::debug!(?error, "cannot find the path of a mounted zone"),
        }
    }

    /// Makes the kernel look up a directory under its new path. FUSE cannot report a rename, but the
    /// kernel moves its entry when it finds a known directory elsewhere (`d_splice_alias` in
    /// `fs/dcache.c`). Only then does `getcwd` in that directory give the new path.
    ///
    /// Another process must ask. If this one were killed while it waits for itself, it could never end.
    /// That process gets no environment and only calls `lstat`, which the deadline of requests bounds.
    pub(crate) fn look_up(&self, directory: Ino, path: &str) {
        let is_known = self.table.upgrade().is_some_and(|table| {
            let bit = table.places.bit(directory);
            bit.is_some_and(|(word, bit)| word.load(Ordering::Relaxed) & bit != 0)
        });
        let folder = self.folder.lock().clone();
        // The path may come from a peer.
        let is_inside = !path.split('/').any(|name| name == "..");
        let Some(folder) = folder.filter(|_| is_known && is_inside) else {
            return;
        };
        let asked = Command::new("/usr/bin/test")
            .env_clear()
            .arg("-h")
            .arg(folder.join(path.trim_start_matches('/')))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status();
        if let Err(error) = asked
            && !HAS_WARNED.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                %error,
                "cannot run /usr/bin/test; `getcwd` fails in a directory that another client \
                 has renamed, until its new path is used"
            );
        }
    }
}
