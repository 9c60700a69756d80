//! Test stores that a cluster of in-memory nodes replicates over the real network transport.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_driver_raft::{Cluster, Disk, Operator, ZoneDisk, found, join};
use nexus_fs::Stores;
use nexus_kernel::{Metastore, ObjectStore, Result, Timestamp};
use nexus_service_api::{SystemClock, SystemEntropy};
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// In-memory storage for a member, which holds only the root zone.
#[derive(Clone)]
struct Memory {
    log: Arc<MemoryMetastore>,
    states: Arc<Mutex<BTreeMap<u64, Arc<MemoryMetastore>>>>,
    objects: Arc<MemoryObjectStore>,
}

#[async_trait]
impl Disk for Memory {
    fn log(&self) -> Arc<dyn Metastore> {
        self.log.clone()
    }

    async fn open(&self, _: &str) -> Result<Arc<dyn ZoneDisk>> {
        Ok(Arc::new(self.clone()))
    }

    async fn close(&self, _: &str) -> Result<()> {
        Ok(())
    }

    async fn erase(&self, zone: &str) -> Result<()> {
        unreachable!("only the root zone exists, not {zone}")
    }

    async fn listed_zones(&self, _: &dyn Metastore) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    fn is_intact(&self, _: &str, _: &[u8]) -> bool {
        true
    }
}

#[async_trait]
impl ZoneDisk for Memory {
    fn objects(&self) -> Arc<dyn ObjectStore> {
        self.objects.clone()
    }

    async fn open_state(&self, generation: u64) -> Result<Arc<dyn Metastore>> {
        let new = || Arc::new(MemoryMetastore::new());
        Ok(self
            .states
            .lock()
            .entry(generation)
            .or_insert_with(new)
            .clone())
    }

    async fn discard_state(&self, generation: u64) -> Result<()> {
        self.states.lock().remove(&generation);
        Ok(())
    }

    fn has_room(&self) -> bool {
        true
    }
}

async fn start(nodes: usize) -> Vec<Cluster> {
    let (mut running, mut operator) = (Vec::new(), None::<Operator>);
    for _ in 0..nodes {
        let disk = Memory {
            log: Arc::new(MemoryMetastore::new()),
            states: Arc::default(),
            objects: Arc::new(MemoryObjectStore::new(Arc::new(SystemClock))),
        };
        // On an address of the loopback network where nobody else takes the port meanwhile.
        let address = TcpListener::bind("127.0.21.1:0")
            .unwrap()
            .local_addr()
            .unwrap()
            .to_string();
        let credentials = match &operator {
            None => found(&disk, &address, &SystemEntropy).await,
            Some(operator) => {
                let token = operator
                    .invite(Timestamp(i64::MAX), &SystemEntropy)
                    .await
                    .unwrap();
                join(&disk, &address, &token, false, &SystemEntropy).await
            }
        };
        let credentials = credentials.unwrap();
        operator.get_or_insert(Operator::new(credentials.clone()).unwrap());
        let node = Cluster::start(
            credentials,
            Arc::new(disk),
            Arc::new(SystemClock),
            &SystemEntropy,
        );
        running.push(Box::pin(node).await.unwrap());
    }
    let operator = operator.unwrap();
    while !operator
        .status()
        .await
        .unwrap()
        .members
        .iter()
        .all(|member| member.votes)
    {}
    running
}

/// Those of the leader, for as long as the sender is kept. The nodes share one thread, so that on a busy machine none runs ahead
/// and calls an election.
pub(crate) fn stores(nodes: usize) -> (Stores, oneshot::Sender<()>) {
    let ((found, stores), (running, ended)) = (std::sync::mpsc::channel(), oneshot::channel());
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime.unwrap().block_on(Box::pin(async {
            let nodes = start(nodes).await;
            let leader = nodes[0].leadership().await;
            let (metastore, objects) = (leader.metastore_unconfirmed(), leader.objects());
            drop(found.send(Stores { metastore, objects }));
            drop(ended.await);
        }));
    });
    (stores.recv().unwrap(), running)
}
