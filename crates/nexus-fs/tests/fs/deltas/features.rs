//! Tests copies, forks, undo, erasure, archives and hooks on files that have deltas.

use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use bytes::Bytes;
use futures::TryStreamExt;
use nexus_fs::{
    At, ExportOptions, Intent, Interceptor, MergeOptions, MoveOptions, UndoOptions, UndoWhat,
    WriteOptions, Zone, ZoneConfig,
};
use nexus_kernel::{Result, Revision};
use nexus_service_api::{Context, Principal, PrincipalKind};
use nexus_test_model::rows;

use super::{Bench, contains, noise};
use crate::forks::fork;
use crate::support::{memory_stores, open};

const SECRET: &[u8] = b"rosebud, rosebud";

/// Returns a zone in which `/d/f` is a content of `size` bytes with 20 appends, and its bytes.
async fn appended(size: usize) -> (Bench, Vec<u8>) {
    let bench = Bench::new(ZoneConfig::default()).await;
    let mut content = noise(0, size);
    bench.write("/d/f", &content).await;
    for round in 0..20 {
        let line = [SECRET, &noise(round, 600)].concat();
        bench.append("/d/f", &line).await;
        content.extend(line);
    }
    (bench, content)
}

impl Bench {
    async fn copy(&self, from: &str, to: &str) {
        let copied = self.files.copy(from, to, MoveOptions::default());
        copied.await.unwrap();
    }

    async fn undo(&self, revision: Revision) {
        let options = UndoOptions::new(UndoWhat::Operation(revision));
        self.files.undo(options).await.unwrap();
    }

    async fn format(&self) -> u8 {
        let rows = self.rows(b"v").await;
        let format = rows.iter().find(|row| row.key == "vformat").unwrap();
        format.value.bytes[1]
    }
}

#[tokio::test]
async fn a_zone_gets_format_8_with_its_first_delta() {
    let bench = Bench::new(ZoneConfig::default()).await;
    bench.write("/large", &noise(0, 2 << 20)).await;
    bench.append("/small", b"one").await;
    bench.append("/small", b"two").await;
    assert_eq!(bench.format().await, 1);
    bench.append("/large", b"more").await;
    assert_eq!(bench.format().await, 8);
    fork(&bench.files, "/", "/fork").await;
    assert_eq!(bench.format().await, 8);
}

#[tokio::test]
async fn a_copy_and_a_fork_outlive_the_versions_that_they_build_on() {
    let (mut bench, content) = appended(2 << 20).await;
    bench.copy("/d/f", "/copy").await;
    bench.copy("/d/f", "/twin").await;
    fork(&bench.files, "/d", "/fork").await;
    let longer = [&content[..], b"the same change"].concat();
    for path in ["/copy", "/twin", "/fork/f"] {
        bench.append(path, b"the same change").await;
    }
    bench.assert_has("/d/f", &content).await;
    let merged = bench.files.merge("/fork", MergeOptions::default());
    assert!(merged.await.unwrap().applied);
    bench.assert_has("/d/f", &longer).await;
    bench.assert_sound().await;
    bench.write("/d/f", b"other").await;
    bench.write("/twin", b"other").await;
    bench.keep_versions(1).await;
    bench.files.gc(false).await.unwrap();
    bench.restart().await;
    bench.assert_has("/copy", &longer).await;
    bench.assert_has("/fork/f", &longer).await;
    assert_eq!(bench.problems().await, [""; 0]);
}

#[tokio::test]
async fn undo_recognises_the_same_bytes_in_another_form() {
    let (bench, content) = appended(50_000).await;
    let first = bench.append("/d/f", b"first").await.revision;
    let longer = [&content[..], b"first"].concat();
    bench.write("/d/f", &longer).await;
    bench.undo(bench.files.revision().await.unwrap()).await;
    let cut = bench.truncate("/d/f", 40_000).await.revision;
    bench.undo(cut).await;
    bench.assert_has("/d/f", &longer).await;
    bench.undo(first).await;
    bench.assert_has("/d/f", &content).await;
    bench.assert_sound().await;
}

#[tokio::test]
async fn concurrent_appends_all_arrive_while_old_versions_are_collected() {
    let (bench, content) = appended(300_000).await;
    bench.keep_versions(1).await;
    let writer = |letter: u8| {
        let files = bench.files.clone();
        tokio::spawn(async move {
            for _ in 0..100 {
                let appended = files.append("/d/f", vec![letter].into(), WriteOptions::default());
                appended.await.unwrap();
                tokio::task::yield_now().await;
            }
        })
    };
    let writers = [writer(1), writer(2)];
    while !writers.iter().all(tokio::task::JoinHandle::is_finished) {
        bench.files.gc(false).await.unwrap();
        tokio::task::yield_now().await;
    }
    futures::future::try_join_all(writers).await.unwrap();
    let all = bench.files.read("/d/f", At::Latest).await.unwrap().bytes;
    let sum: usize = all[content.len()..].iter().map(|it| usize::from(*it)).sum();
    assert_eq!((all.len() - content.len(), sum), (200, 300));
    bench.assert_has("/d/f", &all).await;
    assert_eq!(bench.problems().await, [""; 0]);
}

#[tokio::test]
async fn an_erasure_leaves_no_delta_and_no_blob() {
    for size in [50_000, 2 << 20] {
        let (bench, _) = appended(size).await;
        bench.files.erase("/d/f", None, None).await.unwrap();
        let rows = bench.rows(&Vec::from_iter(b'A'..=b'z')).await;
        assert!(!rows.iter().any(|row| contains(&row.value.bytes, SECRET)));
        assert_eq!(bench.rows(b"DF").await.len(), 0);
        assert_eq!(bench.blobs().await.len(), 0);
        bench.assert_sound().await;
    }
}

/// The other file was never a copy and has none of the erased etags, but its base holds the secret.
#[tokio::test]
async fn an_erasure_names_a_file_that_is_stored_on_top_of_the_erased_bytes() {
    let bench = Bench::new(ZoneConfig::default()).await;
    let content = [SECRET, &noise(0, 50_000)].concat();
    bench.write("/secret", &content).await;
    bench.write("/other", &content).await;
    bench.overwrite("/other", 0, &[b'x'; SECRET.len()]).await;
    bench.keep_versions(1).await;
    bench.files.gc(false).await.unwrap();
    let erased = bench.files.erase_tree("/secret", false).await.unwrap();
    assert_eq!(erased.report.copies, ["/other"]);
    bench.files.erase_tree("/other", false).await.unwrap();
    for step in bench.files.scrub_stores().await.unwrap() {
        step.unwrap();
    }
    assert_eq!(bench.rows(b"DF").await.len(), 0);
    assert_eq!(bench.blobs().await.len(), 0);
}

#[tokio::test]
async fn an_archive_carries_the_deltas_and_their_blobs() {
    let (bench, content) = appended(2 << 20).await;
    let archive = bench.files.export_zone(ExportOptions::default()).await;
    let archive: Vec<Bytes> = archive.unwrap().try_collect().await.unwrap();
    let (stores, archive) = (memory_stores(), archive.concat());
    Zone::import(&stores, &archive[..], |_, _| {})
        .await
        .unwrap();
    let zone = open(&stores).await;
    let files = zone.session(Context::system());
    for version in 1..=21 {
        let size = (2 << 20) + (version - 1) * 616;
        let read = files.read_version("/d/f", version as u64).await.unwrap();
        assert!(read.bytes == content[..size], "version {version}");
    }
    assert_eq!(rows::problems(&*stores.metastore).await, [""; 0]);
}

/// Records the contents that it is shown.
#[derive(Default)]
struct Watcher(Mutex<Vec<Option<Bytes>>>);

#[async_trait]
impl Interceptor for Watcher {
    fn is_listening(&self, for_reads: bool) -> bool {
        !for_reads
    }

    fn has_a_say(&self, _: &Intent) -> bool {
        true
    }

    async fn before(&self, intent: Intent) -> Result<Option<Bytes>> {
        self.0.lock().unwrap().push(intent.call.content);
        Ok(None)
    }

    fn after(&self, _: Intent) {}
}

#[tokio::test]
async fn a_hook_sees_the_whole_content_of_an_append() {
    let (bench, content) = appended(50_000).await;
    let watcher = Arc::new(Watcher::default());
    bench.zone.intercept(watcher.clone()).unwrap();
    let agent = Principal {
        kind: PrincipalKind::Agent,
        ..Principal::system()
    };
    let files = bench.zone.session(Context::new(Arc::new(agent)));
    let appended = files.append("/d/f", "more".into(), WriteOptions::default());
    appended.await.unwrap();
    let whole = Bytes::from([&content[..], b"more"].concat());
    assert!(*watcher.0.lock().unwrap() == [Some(whole)]);
}

#[tokio::test]
async fn the_sample_of_format_8_can_be_read_and_changed() {
    let archive = include_bytes!("../../../../../tests/samples/zone-format-8.archive");
    let mut bench = Bench::new(ZoneConfig::default()).await;
    bench.stores = memory_stores();
    Zone::import(&bench.stores, &archive[..], |_, _| {})
        .await
        .unwrap();
    bench.restart().await;
    let log: String = (0..220).map(|line| format!("line {line:04}\n")).collect();
    bench.assert_has("/log.txt", log.as_bytes()).await;
    let mut data = vec![b'a'; 550_000];
    data[300_000..301_000].fill(b'b');
    bench.assert_has("/data.bin", &data).await;
    bench.append("/data.bin", b"c").await;
    data.push(b'c');
    bench.assert_has("/data.bin", &data).await;
    bench.assert_sound().await;
}
