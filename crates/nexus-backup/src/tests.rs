//! Tests backup and restore with a mock zone that consists of rows and blobs. The tests with real
//! nodes are in `tests/tests/backup.rs`.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use nexus_api::{CutZones, ZoneCut, ZoneInCut, ask};
use nexus_archive::{BlobName, Block, HashAlgorithm, Header, Progress, Reader, Writer};
use nexus_kernel::{ByteStream, Entry, Error, Kind, Result, Revision, Timestamp, Value};
use tempfile::TempDir;

use crate::names::name_of;
use crate::{Contents, Manifest, Repository, Source, SourceZone, input};

#[derive(Default)]
struct Zone {
    /// The number of revision numbers that a restore has skipped.
    skipped: u64,
    rows: BTreeMap<Bytes, Bytes>,
    blobs: BTreeMap<BlobName, Bytes>,
    /// The number of blob requests that will fail, as if a blob had been garbage-collected.
    conflicts: AtomicUsize,
    sent: Mutex<Vec<BlobName>>,
}

impl Zone {
    fn add_blob(&mut self, content: &'static str) -> BlobName {
        let name = name_of(content.as_bytes());
        let key = [b"c", &name.as_bytes()[..]].concat();
        self.rows.insert(key.into(), Bytes::from_static(&[1]));
        self.blobs.insert(name, content.into());
        name
    }

    fn entries(&self) -> Vec<Entry> {
        let entry = |(key, bytes): (&Bytes, &Bytes)| Entry {
            key: key.clone(),
            value: Value {
                bytes: bytes.clone(),
                revision: Revision(1),
            },
        };
        self.rows.iter().map(entry).collect()
    }
}

#[async_trait]
impl Source for Zone {
    async fn origin(&self) -> Result<Timestamp> {
        Ok(Timestamp(1))
    }

    async fn zones(&self) -> Result<Vec<SourceZone>> {
        Ok(vec![SourceZone::root()])
    }

    async fn cut(&self, _: CutZones) -> Result<ZoneCut> {
        let name = SourceZone::root().name;
        let zones = vec![ask!(ZoneInCut { name })];
        Ok(ask!(ZoneCut { zones }))
    }

    async fn export(&self, _: &SourceZone, _: Option<String>) -> Result<ByteStream> {
        let (mut writer, first) = Writer::begin(&Header {
            revision_number: 1 + self.skipped,
            hash: HashAlgorithm::Blake3.into(),
            ..Header::default()
        })?;
        let blocks = [Ok(first), writer.rows(self.entries()), writer.rows_end()];
        Ok(stream::iter(blocks).boxed())
    }

    async fn export_rest(
        &self,
        _: &SourceZone,
        progress: Progress,
        names: Vec<BlobName>,
    ) -> Result<ByteStream> {
        if self.conflicts.load(Ordering::SeqCst) > 0 {
            self.conflicts.fetch_sub(1, Ordering::SeqCst);
            return Ok(stream::iter([Err(Error::conflict("collected"))]).boxed());
        }
        self.sent.lock().unwrap().extend(&names);
        let (mut writer, mut blocks) = (Writer::resume(progress)?, Vec::new());
        for name in names {
            blocks.push(match self.blobs.get(&name) {
                Some(bytes) => writer.blobs(vec![(name, bytes.clone())]),
                None => writer.missing(vec![name]),
            });
        }
        blocks.push(writer.finish());
        Ok(stream::iter(blocks).boxed())
    }
}

fn repository() -> (TempDir, Repository) {
    let folder = TempDir::new().unwrap();
    let repository = Repository::in_folder(folder.path().into());
    (folder, repository)
}

async fn back_up(repository: &Repository, zone: &Zone) -> Manifest {
    repository.back_up(zone, Timestamp(2), None).await.unwrap()
}

async fn assert_restores(repository: &Repository, zone: &Zone) {
    let manifest = repository.find(None).await.unwrap();
    let archive = repository.archive(&manifest.zones[0], Contents::Stored);
    let mut reader = Reader::begin(input(archive.unwrap().0)).await.unwrap();
    let (mut rows, mut blobs) = (Vec::new(), BTreeMap::new());
    while let Some(block) = reader.next().await.unwrap() {
        match block {
            Block::Rows(more) => rows.extend(more),
            Block::Blobs(more) => blobs.extend(more),
            Block::RowsEnd(_) | Block::End(_) => {}
        }
    }
    assert!(rows == zone.entries());
    assert_eq!(blobs, zone.blobs);
}

#[tokio::test]
async fn a_new_first_row_changes_one_chunk_and_no_content_is_sent_twice() {
    let ((_folder, repository), mut zone) = (repository(), Zone::default());
    for number in 0..2_000 {
        let (key, value) = (format!("i{number:05}"), vec![7; 4_000]);
        zone.rows.insert(key.into(), value.into());
    }
    let old = zone.add_blob("old");
    let first = back_up(&repository, &zone).await;
    let new = zone.add_blob("new");
    let second = back_up(&repository, &zone).await;

    let (before, after) = (&first.zones[0].chunks, &second.zones[0].chunks);
    let changed = after
        .iter()
        .filter(|chunk| before.iter().all(|earlier| earlier.name != chunk.name));
    assert!(after.len() > 10);
    assert_eq!(changed.count(), 1);
    assert_eq!(*zone.sent.lock().unwrap(), [old, new]);
    assert_eq!(repository.prune(1).await.unwrap().objects, 1);
    assert_restores(&repository, &zone).await;
}

#[tokio::test]
async fn a_zone_is_read_again_when_a_content_was_collected_during_its_backup() {
    let ((_folder, repository), mut zone) = (repository(), Zone::default());
    zone.add_blob("content");
    zone.conflicts = 1.into();
    assert!(back_up(&repository, &zone).await.problems.is_empty());
    assert_restores(&repository, &zone).await;
}

#[tokio::test]
async fn a_damaged_content_is_reported_and_the_next_backup_has_it_once_it_is_mended() {
    let ((_folder, repository), mut zone) = (repository(), Zone::default());
    for content in ["one", "two", "three", "four"] {
        zone.add_blob(content);
    }
    let second = *zone.blobs.keys().nth(1).unwrap();
    let lost = zone.blobs.remove(&second).unwrap();
    assert_eq!(back_up(&repository, &zone).await.problems.len(), 1);
    assert_restores(&repository, &zone).await;

    zone.blobs.insert(second, lost);
    assert!(back_up(&repository, &zone).await.problems.is_empty());
    assert_restores(&repository, &zone).await;
}

#[tokio::test]
async fn a_changed_manifest_is_never_restored_and_stops_no_later_backup() {
    let ((folder, repository), mut zone) = (repository(), Zone::default());
    zone.add_blob("content");
    back_up(&repository, &zone).await;
    let (_, key) = repository.manifest_keys().await.unwrap().remove(0);
    let path = folder.path().join(key);
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::write(path, text.replace("\"revision\":1", "\"revision\":2")).unwrap();

    assert_eq!(
        repository.find(None).await.unwrap_err().kind(),
        Kind::Corrupt
    );
    assert_eq!(repository.list().await.unwrap()[0].problems.len(), 1);
    assert_eq!(repository.prune(1).await.unwrap_err().kind(), Kind::Corrupt);
    assert_eq!(back_up(&repository, &zone).await.id, 2);
    assert_eq!(repository.prune(1).await.unwrap().removed, 1);
    assert_restores(&repository, &zone).await;
}

#[tokio::test]
async fn a_node_learns_that_a_restored_copy_backs_up_to_its_destination() {
    let ((_folder, repository), original) = (repository(), Zone::default());
    back_up(&repository, &original).await;
    let restored = Zone {
        skipped: 1_000_000_000,
        ..Zone::default()
    };
    back_up(&repository, &restored).await;
    let refused = repository.back_up(&original, Timestamp(3), None).await;
    assert_eq!(refused.unwrap_err().kind(), Kind::Conflict);
    assert_eq!(repository.list().await.unwrap().len(), 2);
}

#[tokio::test]
async fn a_prune_keeps_data_whose_manifests_have_not_been_copied_yet() {
    let ((folder, repository), mut zone) = (repository(), Zone::default());
    zone.add_blob("content");
    back_up(&repository, &zone).await;
    let [manifests, aside] = ["backups/manifests", "aside"].map(|name| folder.path().join(name));
    std::fs::rename(&manifests, &aside).unwrap();
    assert_eq!(
        repository.prune(7).await.unwrap_err().kind(),
        Kind::Conflict
    );
    std::fs::rename(aside, manifests).unwrap();
    assert_restores(&repository, &zone).await;
}
