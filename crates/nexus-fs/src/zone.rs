//! A namespace on a metastore and an object store: its tree, and the features that stand on it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use nexus_api::Quota;
use nexus_kernel::{Error, Guard, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Authorizer, Context, Places, Settings};
use nexus_store_api::{RecordSource, ServiceTable};
use nexus_tree::intercept::Interceptor;
use nexus_tree::quota::Meter;
use tokio::sync::Semaphore;

use crate::archive::EXPORTS_MAX;
use crate::caller::Caller;
use crate::config::ZoneConfig;
use crate::feed::tail::Tail;
use crate::file_locks::table::FileLocks;
use crate::handles;
use crate::handles::open_inodes::OpenInodes;
use crate::hooks::{CommitHooks, Removal};
use crate::journal::Journal;
use crate::keys;
use crate::locks::memory::LocksInMemory;
use crate::mounted::registry::all_mounts;
use crate::path_locks::PathLocks;
use crate::projection::Projection;
use crate::retained::RetainedContents;
use crate::retention::memory::RetentionInMemory;
use crate::session::Session;
use crate::settings::ZoneSettings;
use crate::shared::Shared;
use crate::tree::{Stores, Tree};
use crate::undo::held::HeldTrees;
use crate::uploads::turns::Turns;
use crate::whereabouts::Whereabouts;

/// Figures for metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct ZoneStats {
    /// Path components and inodes answered from memory.
    pub cache_hits: u64,
    /// Those that had to be read from the metastore.
    pub cache_misses: u64,
    /// Entries in the metadata cache.
    pub cache_entries: u64,
    /// Transactions that applied.
    pub commits: u64,
    /// Transactions that lost a race and ran again.
    pub retries: u64,
    /// The oldest readable revision, but for what is pinned; 0 while all are.
    pub oldest_readable: Revision,
    /// Rows of history and of the log that were collected.
    pub collected: u64,
    /// Change feeds that are open.
    pub feeds: u64,
}

/// A namespace: a tree of files with its history. Cheap to clone.
#[derive(Clone, nexus_macros::SendSync)]
pub struct Zone {
    pub(crate) shared: Arc<Shared>,
    /// None for a zone that is open for reading only.
    background: Option<Arc<Background>>,
}

/// Tasks that end with the last clone of their zone.
struct Background(Vec<tokio::task::JoinHandle<()>>);

impl Drop for Background {
    fn drop(&mut self) {
        self.0.iter().for_each(tokio::task::JoinHandle::abort);
    }
}

#[compile_once]
impl Zone {
    /// Opens the zone in `stores`, creating an empty one where there is none.
    ///
    /// One process changes a metastore at a time; the caches rely on it.
    ///
    /// # Errors
    ///
    /// `Unsupported` when the stored format is newer than this build; whatever the stores
    /// answer.
    pub async fn open(
        stores: Stores,
        authorizer: Arc<dyn Authorizer>,
        config: ZoneConfig,
    ) -> Result<Self> {
        Self::open_metered(stores, authorizer, config, None).await
    }

    /// As [`open`](Self::open). With a quota, even one without limits, all files are counted first, and a
    /// commit that has no room in it is `LimitExceeded`.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    pub async fn open_metered(
        stores: Stores,
        authorizer: Arc<dyn Authorizer>,
        config: ZoneConfig,
        quota: Option<Quota>,
    ) -> Result<Self> {
        let shared = open_shared(stores, authorizer, config, quota).await?;
        shared.look_for_run_forks().await?;
        handles::remove_orphans(&shared.tree).await?;
        let purge = tokio::spawn(crate::purge::run(Arc::clone(&shared)));
        let retention = tokio::spawn(crate::retention::run(Arc::clone(&shared)));
        let aging = tokio::spawn(crate::handles::write_back_by_age(Arc::clone(&shared)));
        let sweep = tokio::spawn(crate::locks::sweep(Arc::clone(&shared.tree)));
        let tail = tokio::spawn(crate::feed::run(Arc::clone(&shared)));
        Ok(Self {
            shared,
            background: Some(Arc::new(Background(vec![
                purge, aging, sweep, retention, tail,
            ]))),
        })
    }

    /// Opens a zone that another process serves, on stores that take no changes, for reading files and their history. It
    /// [follows](nexus_kernel::CommitObserver) that process until a service's row changes: those are read once.
    ///
    /// # Errors
    ///
    /// `Unsupported` where stores of others are mounted, since looking at them makes commits; else as [`open`](Self::open).
    pub async fn open_to_read(
        stores: Stores,
        authorizer: Arc<dyn Authorizer>,
        config: ZoneConfig,
    ) -> Result<Self> {
        let (shared, mounts) = (
            open_shared(stores, authorizer, config, None).await?,
            all_mounts(),
        );
        shared
            .tree
            .follow(vec![keys::all_service_rows(), mounts.clone()])
            .await?;
        shared.look_for_run_forks().await?;
        if shared.first_row(mounts).await?.is_some() {
            return Err(Error::unsupported(
                "a zone with mounted stores is read where it is served",
            ));
        }
        Ok(Self {
            shared,
            background: None,
        })
    }

    /// For a zone that is to be closed for long: collects its history once. False while deleted trees are still cleared away.
    ///
    /// # Errors
    ///
    /// Whatever the stores answer.
    pub async fn finish_work(&self) -> Result<bool> {
        if self.background.is_none() {
            return Ok(true);
        }
        if self.shared.first_row(keys::purge_queue()).await?.is_some() {
            return Ok(false);
        }
        Box::pin(crate::retention::run_once(&self.shared))
            .await
            .map(|()| true)
    }

    /// The zone as `context`'s principal sees it.
    #[must_use]
    pub fn session(&self, context: Context) -> Session {
        Session::new(&self.shared, context)
    }

    /// What it holds and may hold, if it was opened with a quota.
    #[must_use]
    pub fn meter(&self) -> Option<&Meter> {
        self.shared.meter.as_deref()
    }

    /// The settings of this zone.
    #[must_use]
    pub fn settings(&self) -> Arc<dyn Settings> {
        Arc::new(ZoneSettings(Arc::clone(&self.shared.tree)))
    }

    /// The journal of this zone.
    #[must_use]
    pub fn journal(&self) -> Journal {
        Journal(Arc::clone(&self.shared.tree))
    }

    /// From now on this has a say in changes and reads. It should not hold the zone.
    ///
    /// # Errors
    ///
    /// `AlreadyExists` if the zone has one.
    pub fn intercept(&self, interceptor: Arc<dyn Interceptor>) -> Result<()> {
        let set = self.shared.interceptor.set(interceptor);
        set.map_err(|_| Error::already_exists("a zone has one interceptor"))
    }

    /// From now on garbage collection keeps the blobs that `retained` needs.
    ///
    /// # Errors
    ///
    /// `AlreadyExists` if this was called before.
    pub fn retain_contents(&self, retained: Arc<dyn RetainedContents>) -> Result<()> {
        let set = self.shared.retained.set(retained);
        set.map_err(|_| Error::already_exists("this zone already retains contents"))
    }

    /// Finds files for services that go by inodes.
    #[must_use]
    pub fn places(&self) -> Arc<dyn Places> {
        Arc::new(Whereabouts(Arc::clone(&self.shared)))
    }

    /// The files of this zone and the rows of some services, for a store of records. Nobody's rights are asked.
    #[must_use]
    pub fn record_source(&self, services: &'static [ServiceTable]) -> Arc<dyn RecordSource> {
        Arc::new(Projection {
            tree: Arc::clone(&self.shared.tree),
            services,
        })
    }

    /// Figures for metrics.
    #[must_use]
    pub fn stats(&self) -> ZoneStats {
        let counters = &self.shared.counters;
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        ZoneStats {
            cache_hits: read(&counters.hits),
            cache_misses: read(&counters.misses),
            cache_entries: self.shared.cache.entries() as u64,
            commits: read(&counters.commits),
            retries: read(&counters.retries),
            oldest_readable: self.shared.floor.get(),
            collected: read(&self.shared.retention.collected),
            feeds: self.shared.tail.readers() as u64,
        }
    }

    /// Makes everything durable. The zone can still be used afterwards.
    ///
    /// # Errors
    ///
    /// Whatever the stores answer.
    pub async fn close(&self) -> Result<()> {
        self.shared.content.sync().await?;
        self.shared.metastore.sync().await.map(drop)
    }
}

async fn open_shared(
    stores: Stores,
    authorizer: Arc<dyn Authorizer>,
    config: ZoneConfig,
    quota: Option<Quota>,
) -> Result<Arc<Shared>> {
    let handles = Arc::new(OpenInodes::default());
    let hooks = Hooks(Arc::clone(&handles));
    let mut tree = Tree::open(stores, authorizer, Arc::new(hooks), config.of_tree()).await?;
    if let Some(quota) = quota {
        tree.meter = Some(Arc::new(Meter::count(&*tree.metastore, quota).await?));
    }
    Ok(Arc::new(Shared {
        retention: RetentionInMemory::new(
            tree.moments.newest().unwrap_or_else(|| config.clock.now()),
        ),
        tree: Arc::new(tree),
        config,
        handles,
        rewriting: PathLocks::default(),
        locks: LocksInMemory::default(),
        file_locks: FileLocks::default(),
        exports: Arc::new(Semaphore::new(EXPORTS_MAX)),
        retained: OnceLock::new(),
        held_trees: HeldTrees::default(),
        uploads: Turns::default(),
        tail: Tail::default(),
        mounted: OnceLock::new(),
    }))
}

/// What commits ask of locks and of open files.
struct Hooks(Arc<OpenInodes>);

#[async_trait]
impl CommitHooks for Hooks {
    async fn conditions(
        &self,
        tree: &Arc<Tree>,
        context: &Context,
        now: Timestamp,
    ) -> Result<Vec<Guard>> {
        if context.fences.is_empty() {
            return Ok(Vec::new());
        }
        let caller = Caller {
            tree: Arc::clone(tree),
            context: context.clone(),
            distrusts_links: false,
        };
        crate::locks::fence_guards(&caller, now).await
    }

    fn begin_removal(&self, ino: u64) -> Option<Removal> {
        Some(Box::new(self.0.begin_removal(ino)?))
    }

    fn opened_by(&self, ino: u64) -> Option<(String, Vec<u64>)> {
        self.0.get(ino).map(|file| file.place())
    }

    fn lost_its_names(&self, tree: &Arc<Tree>, ino: u64) {
        handles::remove_if_closed(&self.0, tree, ino);
    }
}
