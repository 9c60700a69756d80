//! Tries the limits that only direct access to a zone's stores can reach.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use nexus_api::{CreateZone, ask};
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_fs::edit::Edit;
use nexus_fs::{Stores, Zone, ZoneConfig};
use nexus_kernel::{Error, Guard, Kind, Metastore, Result};
use nexus_service_api::{Context, Expect, RowChange, SystemClock, SystemEntropy};
use nexus_services::identity::KeyParts;
use nexus_services::zones::{SERVICE, ZoneList};
use nexus_testkit::authorizer::Open;
use nexus_testkit::metastore::support::{get, put, write};
use nexus_testkit::metastore::{Call, WatchedMetastore, Watcher};

async fn open(metastore: Arc<dyn Metastore>) -> Zone {
    let objects = Arc::new(MemoryObjectStore::new(Arc::new(SystemClock)));
    Zone::open(
        Stores { metastore, objects },
        Arc::new(Open),
        ZoneConfig::default(),
    )
    .await
    .unwrap()
}

/// A writer that gets in before every commit.
struct Rival {
    store: Arc<dyn Metastore>,
    rewrites_guarded_rows: AtomicBool,
    fails_commits: AtomicBool,
}

#[async_trait]
impl Watcher for Rival {
    async fn before(&self, call: Call<'_>) -> Result<()> {
        let Call::Commit(txn) = call else {
            return Ok(());
        };
        if self.fails_commits.load(Ordering::Relaxed) {
            return Err(Error::conflict("the file has changed"));
        }
        for guard in &txn.guards {
            if let Guard::RevisionIs(key, _) = guard
                && self.rewrites_guarded_rows.load(Ordering::Relaxed)
                && let Some(value) = get(&self.store, key).await
            {
                write(&self.store, [put(key.clone(), value.bytes)]).await;
            }
        }
        Ok(())
    }
}

#[tokio::test]
async fn a_change_that_always_collides_is_given_up() {
    let store: Arc<dyn Metastore> = Arc::new(MemoryMetastore::new());
    let rival = Rival {
        store: store.clone(),
        rewrites_guarded_rows: false.into(),
        fails_commits: false.into(),
    };
    let rival = Arc::new(WatchedMetastore::new(store, rival));
    let zone = open(rival.clone()).await;
    let files = zone.session(Context::system());
    files
        .write("/f", "a".into(), Default::default())
        .await
        .unwrap();

    rival.rewrites_guarded_rows.store(true, Ordering::Relaxed);
    let error = files
        .write("/f", "b".into(), Default::default())
        .await
        .unwrap_err();
    assert_eq!(
        (error.kind(), error.fact("attempts")),
        (Kind::Conflict, Some("128"))
    );

    rival.fails_commits.store(true, Ordering::Relaxed);
    let edit = Edit {
        old: "a".into(),
        new: "b".into(),
        ..Edit::default()
    };
    let error = files
        .edit("/f", &[edit], Default::default())
        .await
        .unwrap_err();
    assert_eq!(
        (error.kind(), error.fact("attempts")),
        (Kind::Conflict, Some("64"))
    );
}

#[tokio::test]
async fn a_full_list_takes_no_further_zone() {
    let (zone, who) = (
        open(Arc::new(MemoryMetastore::new())).await,
        Context::system(),
    );
    let add = async |name: &str| {
        let list = ZoneList::open(KeyParts {
            zone: "root".into(),
            settings: zone.settings(),
            authorizer: Arc::new(Open),
            clock: Arc::new(SystemClock),
            entropy: Arc::new(SystemEntropy),
        });
        list.await?
            .add(
                &who,
                ask!(CreateZone {
                    name: name.to_owned()
                }),
                None,
            )
            .await
    };
    let first = serde_json::to_vec(&*add("first").await.unwrap()).unwrap();
    let copy = |number| RowChange {
        name: format!("z{number}"),
        value: Some(first.clone().into()),
        expect: Expect::Any,
    };
    let rows = zone.settings().rows(SERVICE).unwrap();
    for copies in Vec::from_iter((1..10_000).map(copy)).chunks(1_000) {
        rows.commit(&who, copies).await.unwrap();
    }
    let error = add("more").await.unwrap_err();
    assert_eq!(
        (error.kind(), error.fact("most")),
        (Kind::LimitExceeded, Some("10000"))
    );
}
