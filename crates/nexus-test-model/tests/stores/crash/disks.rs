//! The simulated disks of one machine, which all lose power at the same moment.
//!
//! A disk can also fail a flush. Like the Linux kernel, it reports the error once and then
//! continues, and reads still return the data that was lost.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_driver_local::{LocalConfig, LocalObjectStore, Power, SimDisk, Trouble};
use nexus_driver_redb::{RedbConfig, RedbMetastore};
use nexus_driver_tiered::{TieredConfig, TieredStore};
use nexus_fs::Stores;
use nexus_kernel::{
    ByteStream, Error, Limits, Metastore, ObjectKey, ObjectStore, PutOptions, PutOutcome, Result,
};
use nexus_service_api::{Clock, SystemEntropy};
use nexus_testkit::metastore::{WatchedMetastore, Watcher};
use nexus_testkit::object_store::Layer;
use nexus_testkit::power_loss::SimulatedDisk;
use rand::Rng;
use rand::rngs::StdRng;
use redb::StorageBackend;

/// A deliberate violation of durability, such as a disk that reports a flush that it did not
/// perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lie {
    None,
    OfTheMetadata,
    OfTheObjects(Trouble),
    /// Commits become durable before the blobs that they refer to.
    OfTheOrder,
    /// After a process is killed, metadata in the page cache is trusted although it may not be on
    /// disk.
    OfTheCache,
}

pub(crate) struct Disks {
    pub power: Power,
    metadata: SimulatedDisk,
    objects: SimDisk,
    /// The disk for the pack index, which is used when contents are in a remote store.
    index: SimulatedDisk,
    lie: Lie,
    is_failing: bool,
    value_bytes_max: usize,
}

impl Disks {
    pub(crate) fn new(random: &mut StdRng, lie: Lie) -> Self {
        let metadata = SimulatedDisk::new(random.random());
        let index = SimulatedDisk::new(random.random());
        Self::with(metadata, SimDisk::new(), index, lie)
    }

    fn with(metadata: SimulatedDisk, objects: SimDisk, index: SimulatedDisk, lie: Lie) -> Self {
        let power = Power::default();
        let objects = objects.powered_by(&power);
        match lie {
            Lie::None | Lie::OfTheOrder | Lie::OfTheCache => {}
            Lie::OfTheMetadata => metadata.lie_about_syncs(),
            Lie::OfTheObjects(trouble) => objects.set_trouble(trouble),
        }
        Self {
            power,
            metadata,
            objects,
            index,
            lie,
            is_failing: false,
            value_bytes_max: Limits::STANDARD.value_bytes_max,
        }
    }

    /// With a metastore whose values are that short.
    pub(crate) fn with_values_up_to(mut self, bytes: usize) -> Self {
        self.value_bytes_max = bytes;
        self
    }

    /// What the machine finds when it is turned on again.
    pub(crate) fn after_power_loss(&self, random: &mut StdRng) -> Self {
        self.power.off();
        let objects = self.objects.after_power_loss(random.random());
        let (metadata, index) = (self.metadata.restart(), self.index.restart());
        Self::with(metadata, objects, index, self.lie).with_values_up_to(self.value_bytes_max)
    }

    /// What the next process finds on the machine when only the last one has ended. The metastore lets
    /// go of what the kernel has in memory of a file that was not closed well.
    pub(crate) fn after_kill(&self) -> Self {
        self.metadata.keep_power();
        if self.lie != Lie::OfTheCache {
            self.metadata.drop_cache().expect("the power is on");
        }
        let (metadata, index) = (self.metadata.clone(), self.index.clone());
        Self::with(metadata, self.objects.after_kill(), index, self.lie)
            .with_values_up_to(self.value_bytes_max)
    }

    /// Another machine with the same on its disks. The databases must be closed, and these disks are
    /// only good for more copies afterwards.
    pub(crate) fn copy(&self) -> Self {
        let (metadata, index) = (self.metadata.restart(), self.index.restart());
        Self::with(metadata, self.objects.after_kill(), index, self.lie)
            .with_values_up_to(self.value_bytes_max)
    }

    /// From now on one of them loses what a flush held.
    pub(crate) fn begin_to_fail(&mut self, random: &mut StdRng) {
        match random.random() {
            true => self.metadata.fail_sync_after(random.random_range(0..20)),
            false => self.objects.set_trouble(Trouble::SomeSyncsFail),
        }
        self.is_failing = true;
    }

    /// Whether errors are no surprise.
    pub(crate) fn may_fail(&self) -> bool {
        self.is_failing || self.power.is_off()
    }

    /// Makes the database. It is made under another name and renamed when it is whole, so what
    /// a power loss leaves of it is of no use.
    pub(crate) fn create_database(&mut self, random: &mut StdRng) {
        while self.metastore().is_err()
            || self.database(&self.index).is_err()
            || self.power.is_off()
        {
            *self = self.after_power_loss(random);
            self.metadata = SimulatedDisk::new(random.random());
            self.index = SimulatedDisk::new(random.random());
        }
    }

    /// A store whose blobs lie far away, and those in use on these disks.
    pub(crate) async fn tiered(
        &self,
        clock: Arc<dyn Clock>,
        far: Arc<dyn ObjectStore>,
        config: TieredConfig,
    ) -> Result<TieredStore> {
        let near = LocalObjectStore::open_simulated(self.objects.clone(), small(), clock.clone())?;
        let (near, rows) = (Arc::new(near), self.database(&self.index)?);
        TieredStore::open(near, far, rows, config, (clock, &SystemEntropy)).await
    }

    pub(crate) fn stores(&self, clock: Arc<dyn Clock>) -> Result<Stores> {
        let metastore = self.metastore()?;
        let objects = LocalObjectStore::open_simulated(self.objects.clone(), small(), clock)?;
        Ok(Stores {
            metastore,
            objects: Arc::new(objects),
        })
    }

    pub(crate) fn metastore(&self) -> Result<Arc<dyn Metastore>> {
        let altered = Altered {
            is_ordered: self.lie != Lie::OfTheOrder,
            value_bytes_max: self.value_bytes_max,
        };
        let store = self.database(&self.metadata)?;
        Ok(Arc::new(WatchedMetastore::new(store, altered)))
    }

    fn database(&self, disk: &SimulatedDisk) -> Result<Arc<RedbMetastore>> {
        let config = RedbConfig {
            cache_bytes: 1 << 20,
            // A timer would make every run another one.
            relaxed_delay_max: Duration::from_secs(3600),
            ..RedbConfig::new("")
        };
        let powered = |disk| Powered {
            disk,
            power: self.power.clone(),
        };
        RedbMetastore::with_backends(&config, powered(disk.clone()), powered(disk.second_file()))
    }
}

/// What an answer is; none if the power went off before it came.
pub(crate) async fn unless_off<T>(power: &Power, answer: impl Future<Output = T>) -> Option<T> {
    let off = async {
        while !power.is_off() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        biased;
        answer = answer => Some(answer),
        () = off => None,
    }
}

/// A store that waits for no upload once the machine is off.
pub(crate) struct WhileOn(pub Arc<dyn ObjectStore>, pub Power);

impl WhileOn {
    async fn answer<T>(&self, answer: impl Future<Output = Result<T>>) -> Result<T> {
        let answer = unless_off(&self.1, answer).await;
        answer.unwrap_or_else(|| Err(Error::unavailable("the machine has lost its power")))
    }
}

#[async_trait]
impl Layer for WhileOn {
    fn below(&self) -> &Arc<dyn ObjectStore> {
        &self.0
    }

    async fn put(&self, key: &ObjectKey, body: ByteStream, how: PutOptions) -> Result<PutOutcome> {
        self.answer(self.0.put(key, body, how)).await
    }

    async fn sync(&self) -> Result<()> {
        self.answer(self.0.sync()).await
    }
}

/// A store with a limit of its own, or one that waits for nobody's barrier.
struct Altered {
    is_ordered: bool,
    value_bytes_max: usize,
}

impl Watcher for Altered {
    fn limits(&self, inner: Limits) -> Limits {
        Limits {
            value_bytes_max: self.value_bytes_max,
            ..inner
        }
    }

    fn takes_barrier(&self) -> bool {
        self.is_ordered
    }
}

/// Contents of a few bytes take every way that there is: through the journal, through a file
/// of their own, and from many full segments into files.
fn small() -> LocalConfig {
    LocalConfig {
        journal_blob_bytes_max: 30,
        relaxed_journal_blob_bytes_max: 20,
        segment_bytes: 3000,
        segments_resting_max: 0,
        segments_behind_max: 2,
        ..LocalConfig::new("")
    }
}

/// The disk of the database, on the power of the machine.
#[derive(Debug)]
struct Powered {
    disk: SimulatedDisk,
    power: Power,
}

impl Powered {
    fn check(&self) -> io::Result<()> {
        if self.power.is_off() {
            return Err(io::Error::other("the machine has lost its power"));
        }
        Ok(())
    }

    /// If the power goes off in the middle of it, any part may be there.
    fn change(&self, change: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.check()?;
        let drawn = self.power.draw();
        change()?;
        drawn
    }
}

impl StorageBackend for Powered {
    fn len(&self) -> io::Result<u64> {
        self.check()?;
        self.disk.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.check()?;
        self.disk.read(offset, out)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.change(|| self.disk.set_len(length))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.power.draw()?;
        self.disk.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.change(|| self.disk.write(offset, data))
    }
}
