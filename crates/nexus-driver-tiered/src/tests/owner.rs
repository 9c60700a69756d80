//! Tests the ownership of a remote store, when a node's disk is copied and when another node takes
//! over.

use nexus_kernel::{Commit, Error, Freshness, KeyRange, Metastore, Op, Scan, Txn};

use super::*;

fn usual() -> TieredConfig {
    config(Acknowledge::Far)
}

fn adopting() -> TieredConfig {
    TieredConfig {
        adopt: true,
        ..usual()
    }
}

impl Parts {
    /// Returns the stores of another machine that uses the same remote store.
    fn elsewhere(&self) -> Self {
        Self {
            far: self.far.clone(),
            way: Arc::new(FaultyObjectStore::new(self.far.clone(), 1, Faults::OFF)),
            ..Self::new()
        }
    }

    /// Like `elsewhere`, but with a copy of the index.
    async fn copy(&self) -> Self {
        let copy = self.elsewhere();
        let range = KeyRange {
            start: "a".into(),
            end: "z".into(),
        };
        let all = Scan::forward(range, 10_000);
        let rows = self.rows.scan(all, Freshness::Local).await.unwrap().entries;
        let puts = rows
            .into_iter()
            .map(|row| Op::Put(row.key, row.value.bytes));
        copy.change_index(puts.collect()).await;
        copy
    }

    async fn change_index(&self, ops: Vec<Op>) {
        let txn = Txn {
            ops,
            ..Txn::default()
        };
        let commit = self.rows.commit(txn).await.unwrap();
        assert!(matches!(commit, Commit::Applied(_)));
    }

    /// Leaves the index and the far store as a version without owner records would have.
    async fn make_legacy(&self) {
        for record in self.objects("owners/").await {
            self.far.delete(&key(&record)).await.unwrap();
        }
        let (mark, id) = (key("nexus-store"), "0123456789abcdef0123456789abcdef");
        let marked = self.far.put(&mark, body(id), PutOptions::default());
        marked.await.unwrap();
        let gone = ["w", "h"].map(|row| Op::Delete(row.into()));
        self.change_index([&gone[..], &[Op::Put("o".into(), id.into())]].concat())
            .await;
    }

    async fn objects(&self, prefix: &str) -> Vec<String> {
        let listed = self.far.list(prefix, None, 10_000).await.unwrap().objects;
        listed.iter().map(|object| object.key.to_string()).collect()
    }

    /// Also checks that the refusal changes nothing.
    async fn refusal(&self, config: TieredConfig) -> Error {
        let before = self.objects("").await;
        let error = self.try_open(config).await.err().expect("it is refused");
        assert_eq!(error.kind(), Kind::Conflict, "{error}");
        assert_eq!(self.objects("").await, before);
        error
    }
}

async fn listed(store: &TieredStore) -> usize {
    store.list("", None, 1_000).await.unwrap().objects.len()
}

async fn delete_and_sweep(store: &TieredStore) {
    for number in 0..BLOBS {
        store.delete(&key(&number.to_string())).await.unwrap();
    }
    store.core().sweep().await.unwrap();
}

#[tokio::test]
async fn of_two_copies_the_one_that_starts_first_is_the_owner() {
    let original = Parts::new();
    let store = original.open(usual()).await;
    store.close().await.unwrap();
    let copy = original.copy().await;
    let store = copy.open(usual()).await;
    let refusal = original.refusal(usual()).await;
    assert!(refusal.message().contains("stale copy"), "{refusal}");
    put_all(&store).await;
    store.close().await.unwrap();
    original.refusal(usual()).await;
    assert_all(copy.open(usual()).await).await;
    assert_eq!(copy.objects("owners/").await.len(), 1);
}

#[tokio::test]
async fn a_copy_of_an_open_store_is_refused() {
    let original = Parts::new();
    let store = original.open(usual()).await;
    let as_other_file = TieredConfig {
        identity: "another inode".into(),
        ..usual()
    };
    let copy = original.copy().await;
    let refusal = copy.refusal(as_other_file).await;
    assert!(refusal.message().contains("not been stopped"), "{refusal}");

    // A snapshot of the disk has the same identity. An upload or a clean stop makes it stale.
    put_all(&store).await;
    copy.refusal(usual()).await;
    let copy = original.copy().await;
    store.close().await.unwrap();
    copy.refusal(usual()).await;
}

#[tokio::test]
async fn of_two_copies_that_start_together_at_most_one_is_the_owner() {
    let original = Parts::new();
    original.open(usual()).await.close().await.unwrap();
    let copy = original.copy().await;
    // Both have seen the same records before either writes its own.
    let mut claims = Vec::new();
    for parts in [&original, &copy] {
        let index = crate::index::Index::new(parts.rows.clone());
        let survey = crate::owner::OwnerCheck::of(&*parts.far, &index, &usual()).await;
        claims.push((index, survey.unwrap()));
    }
    let mut outcomes = Vec::new();
    for (token, (index, mut survey)) in (1..).zip(claims) {
        let record = crate::owner::Record::new(survey.next, token);
        let (far, seen) = (&*original.far, survey.newest);
        let claimed = survey.ownership.claim(far, &index, &record, seen).await;
        outcomes.push(claimed.is_ok());
    }
    assert_eq!(outcomes, [true, false]);
    copy.refusal(usual()).await;
    original.open(usual()).await;
}

/// Requests that fail before or after they take effect leave what a crash between two steps would.
#[tokio::test]
async fn starts_and_stops_that_break_off_keep_the_ownership() {
    let parts = Parts::new();
    put_all(&parts.open(usual()).await).await;
    let mut failed = 0;
    for _ in 0..200 {
        parts.way.set_faults(Faults {
            before_per_mille: 100,
            after_per_mille: 200,
            ..Faults::OFF
        });
        match parts.try_open(usual()).await {
            Ok(store) => store.close().await.unwrap(),
            Err(error) => {
                assert_eq!(error.kind(), Kind::Unavailable, "{error}");
                failed += 1;
            }
        }
    }
    assert!((1..200).contains(&failed), "{failed}");
    parts.way.heal();
    let store = parts.open(usual()).await;
    assert_eq!(listed(&store).await, usize::from(BLOBS));
    assert_all(store).await;
}

#[tokio::test]
async fn after_a_takeover_the_previous_owner_deletes_and_acknowledges_nothing() {
    let parts = Parts::new();
    let previous = parts.open(usual()).await;
    put_all(&previous).await;
    let successor = parts.elsewhere().open(adopting()).await;
    let packs = parts.objects("packs/").await;
    for number in 0..BLOBS {
        previous.delete(&key(&number.to_string())).await.unwrap();
    }
    let swept = previous.core().sweep().await;
    assert_eq!(swept.unwrap_err().kind(), Kind::Conflict);
    assert_eq!(put(&previous, 99).await.unwrap_err().kind(), Kind::Conflict);
    previous.close().await.unwrap();
    let erased = TieredStore::erase(&*parts.far, parts.rows.clone(), &usual()).await;
    assert_eq!(erased.unwrap_err().kind(), Kind::Conflict);
    assert_eq!(parts.objects("packs/").await, packs);

    // It also notices if its first request after the takeover is an upload.
    let third = parts.elsewhere().open(adopting()).await;
    assert_eq!(
        put(&successor, 99).await.unwrap_err().kind(),
        Kind::Conflict
    );
    assert_all(third).await;
}

#[tokio::test]
async fn adopted_blobs_are_protected_until_they_are_released() {
    let lost = Parts::new();
    put_all(&lost.open(usual()).await).await;
    let machine = lost.elsewhere();
    for config in [adopting(), usual()] {
        let store = machine.open(config).await;
        assert!(store.stats().protected_bytes >= u64::from(BLOBS) * BLOB_BYTES as u64);
        put(&store, 99).await.unwrap();
        let page = store.list("", None, 1).await.unwrap();
        assert_eq!((page.objects.len(), page.more), (1, false));
        assert!(store.delete(&key("99")).await.unwrap());
        delete_and_sweep(&store).await;
        assert_all(store).await;
    }
    let releasing = TieredConfig {
        keep_adopted: false,
        ..usual()
    };
    drop(machine.open(releasing).await);
    let store = machine.open(usual()).await;
    assert_eq!(listed(&store).await, usize::from(BLOBS));
    delete_and_sweep(&store).await;
    assert_eq!(machine.objects("packs/").await, [""; 0]);
}

#[tokio::test]
async fn a_stale_copy_that_takes_over_stores_again_what_was_deleted_since() {
    let original = Parts::new();
    let store = original.open(usual()).await;
    put_all(&store).await;
    let copy = original.copy().await;
    delete_and_sweep(&store).await;
    put(&store, 99).await.unwrap();
    drop(store);
    let store = copy.open(adopting()).await;
    store.head(&key("99")).await.unwrap();
    put_all(&store).await;
    assert_all(copy.elsewhere().open(adopting()).await).await;
}

#[tokio::test]
async fn a_read_only_store_reads_and_leaves_the_owner_alone() {
    let parts = Parts::new();
    let owner = parts.open(usual()).await;
    put_all(&owner).await;
    let before = parts.objects("").await;
    let read_only = TieredConfig {
        read_only: true,
        ..usual()
    };
    let reader = parts.elsewhere().open(read_only).await;
    assert_eq!(
        put(&reader, 99).await.unwrap_err().kind(),
        Kind::Unsupported
    );
    let deleted = reader.delete(&key("0")).await;
    assert_eq!(deleted.unwrap_err().kind(), Kind::Unsupported);
    reader.close().await.unwrap();
    assert_all(reader).await;
    assert_eq!(parts.objects("").await, before);
    owner.check_owner().await.unwrap();
}

#[tokio::test]
async fn a_far_store_without_owner_records_opens_for_its_newest_index_only() {
    let original = Parts::new();
    drop(original.open(usual()).await);
    let of_earlier_run = original.copy().await;
    put_all(&original.open(usual()).await).await;
    of_earlier_run.make_legacy().await;
    original.make_legacy().await;
    of_earlier_run.refusal(usual()).await;
    let twin = original.copy().await;
    let store = original.open(usual()).await;
    assert_eq!(listed(&store).await, usize::from(BLOBS));
    assert_all(store).await;
    twin.refusal(usual()).await;
}

/// Without owner records, a copy of an open store cannot be told from the store after a crash.
#[tokio::test]
async fn packs_that_a_legacy_index_does_not_know_are_kept() {
    let original = Parts::new();
    let store = original.open(usual()).await;
    let copy = original.copy().await;
    put_all(&store).await;
    copy.make_legacy().await;
    let store = copy.open(usual()).await;
    delete_and_sweep(&store).await;
    assert_all(store).await;
}

#[tokio::test]
async fn only_erasing_removes_objects_of_others() {
    let parts = Parts::new();
    let backup = key("backups/manifests/1.json");
    let stored = parts.far.put(&backup, body("{}"), PutOptions::default());
    stored.await.unwrap();
    let store = parts.open(usual()).await;
    put_all(&store).await;
    delete_and_sweep(&store).await;
    store.close().await.unwrap();
    assert_eq!(parts.objects("backups/").await.len(), 1);
    for _ in 0..2 {
        let erased = TieredStore::erase(&*parts.far, parts.rows.clone(), &usual()).await;
        erased.unwrap();
        assert_eq!(parts.objects("").await, [""; 0]);
    }
}
