//! The quotas of directories, which limit the files and bytes below them.
//!
//! An inode counts for the directories above its primary name. A subtree is counted when it gets a
//! quota, and when it enters or leaves one. It is frozen meanwhile: commits inside it wait, and
//! commits to other files go on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use nexus_api::Quota;
use nexus_kernel::Result;
use parking_lot::Mutex;
use tokio::sync::{MutexGuard, RwLock};

use super::{Load, Meter, Reservation};
use crate::types::Ino;

mod counting;

/// The directories that commits must look out for.
#[derive(Clone, Default)]
pub(crate) struct Marks {
    pub meters: BTreeMap<u64, Arc<Meter>>,
    /// The roots of the subtrees that are being counted.
    pub frozen: BTreeSet<u64>,
}

impl Marks {
    pub(crate) fn has(&self, dir: u64) -> bool {
        self.meters.contains_key(&dir) || self.frozen.contains(&dir)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.meters.is_empty() && self.frozen.is_empty()
    }

    /// Returns whether it matters where an inode is. The root's quota covers every inode.
    pub(crate) fn depend_on_place(&self) -> bool {
        let mut all = self.meters.keys().chain(&self.frozen);
        all.any(|dir| *dir != Ino::ROOT.0)
    }
}

#[derive(Default)]
pub(crate) struct DirectoryQuotas {
    marks: Mutex<Arc<Marks>>,
    /// A commit holds this from before it reads the marks until its outcome is known. It is held
    /// exclusively to freeze a subtree, and by a commit that moves a directory.
    pub gate: Arc<RwLock<()>>,
    turn: tokio::sync::Mutex<()>,
    /// What each proposal has added below each directory, by the number of its fork and the directory.
    /// This only refuses early what would not fit, because the merge is charged like any commit.
    proposed: Mutex<BTreeMap<(u64, u64), Arc<Meter>>>,
}

impl DirectoryQuotas {
    pub(crate) fn marks(&self) -> Arc<Marks> {
        Arc::clone(&self.marks.lock())
    }

    /// Adds to a proposal's load below a directory, if the directory's `meter` has room for the sum.
    pub(crate) fn reserve_proposed(
        &self,
        place: (u64, u64),
        meter: &Arc<Meter>,
        load: Load,
    ) -> Result<Reservation> {
        let unlimited = || Arc::new(Meter::of_directory(Quota::default(), Load::default()));
        let sum = Arc::clone(self.proposed.lock().entry(place).or_insert_with(unlimited));
        let earlier = sum.state.lock().held;
        drop(meter.reserve(earlier + load, load)?);
        sum.reserve(load, Load::default())
    }

    fn change(&self, change: impl FnOnce(&mut Marks)) {
        change(Arc::make_mut(&mut self.marks.lock()));
    }

    /// Waits until nothing is frozen. The caller must not hold the gate.
    pub(crate) async fn turn(&self) -> Turn<'_> {
        Turn {
            quotas: self,
            _alone: self.turn.lock().await,
        }
    }
}

/// The exclusive right to freeze subtrees and to move directories. Dropping it thaws the subtrees.
pub(crate) struct Turn<'a> {
    quotas: &'a DirectoryQuotas,
    _alone: MutexGuard<'a, ()>,
}

impl Turn<'_> {
    /// Freezes subtrees, and waits for the commits that may not have noticed.
    pub(crate) async fn freeze(&self, tops: BTreeSet<u64>) {
        self.quotas.change(|marks| marks.frozen = tops);
        drop(self.quotas.gate.write().await);
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if !self.quotas.marks().frozen.is_empty() {
            self.quotas.change(|marks| marks.frozen.clear());
        }
    }
}
