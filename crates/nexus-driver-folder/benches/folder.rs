//! Benchmarks the folder driver's puts, reads and listings, alternating with direct filesystem
//! calls as the baseline.
//!
//! Run `cargo bench -p nexus-driver-folder [-- FOLDER]`. The disk that holds the folder is
//! measured.
#![expect(clippy::print_stdout, reason = "a benchmark reports to a person")]

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{TryStreamExt, stream};
use nexus_driver_folder::{FolderConfig, FolderStore};
use nexus_service_api::SystemEntropy;
use nexus_store_api::{Condition, ExternalStore, ListRequest};
use tempfile::TempDir;
use tokio::runtime::Runtime;

const ROUNDS: usize = 3;
const PUTS: usize = 300;
const READS: usize = 20_000;
const FILES: usize = 100_000;

fn main() {
    let folder = std::env::args()
        .skip(1)
        .find(|argument| !argument.starts_with('-'));
    let folder = folder.map_or_else(std::env::temp_dir, PathBuf::from);
    let folder = TempDir::new_in(folder).expect("the folder can be written");
    let folder = folder.path();
    let runtime = Runtime::new().expect("a runtime starts");
    let config = FolderConfig::new(folder);
    let opened = runtime.block_on(FolderStore::open(config, Arc::new(SystemEntropy)));
    let store = opened.expect("the folder opens");
    let content = Bytes::from(vec![7; 4 << 10]);
    for _ in 0..ROUNDS {
        per_call("put of 4 KiB, program", PUTS, || careful(folder, &content));
        per_call("put of 4 KiB, driver", PUTS, || {
            let body = Box::pin(stream::iter([Ok(content.clone())]));
            let put = runtime.block_on(store.put("k", body, &Condition::None));
            put.expect("the put succeeds");
        });
        per_call("read of 4 KiB, program", READS, || {
            fs::read(folder.join("k")).expect("the file is there");
        });
        per_call("read of 4 KiB, driver", READS, || {
            runtime.block_on(read(&store));
        });
    }
    fs::create_dir(folder.join("many")).expect("the folder can be written");
    for at in 0..FILES {
        File::create(folder.join(format!("many/{at}"))).expect("the folder can be written");
    }
    for _ in 0..ROUNDS {
        per_call("list of 100,000 files, program", 1, || {
            look(&folder.join("many"));
        });
        per_call("list of 100,000 files, driver", 1, || {
            assert_eq!(runtime.block_on(list(&store)), FILES);
        });
    }
}

fn per_call(what: &str, calls: usize, mut call: impl FnMut()) {
    let mut times: Vec<Duration> = (0..calls)
        .map(|_| {
            let begun = Instant::now();
            call();
            begun.elapsed()
        })
        .collect();
    times.sort();
    let (p50, p99) = (times[calls / 2], times[calls * 99 / 100]);
    println!("{what:32} p50 {p50:9.1?}   p99 {p99:9.1?}");
}

/// What a careful program does to replace a file.
fn careful(folder: &Path, content: &[u8]) {
    let replace = || {
        let mut file = File::create(folder.join("new"))?;
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(folder.join("new"), folder.join("k"))?;
        File::open(folder)?.sync_all()
    };
    replace().expect("the folder can be written");
}

/// Every name with its facts.
fn look(folder: &Path) {
    let entries = fs::read_dir(folder).expect("the folder is there");
    let looked = entries.map(|entry| entry.and_then(|entry| entry.metadata()));
    assert_eq!(looked.filter(Result::is_ok).count(), FILES);
}

async fn read(store: &FolderStore) {
    let open = store.get("k", None, None).await.expect("the file is there");
    let pieces: Vec<Bytes> = open.body.try_collect().await.expect("nobody changes it");
    assert_eq!(pieces.len(), 1);
}

async fn list(store: &FolderStore) -> usize {
    let mut ask = ListRequest {
        prefix: "many/".into(),
        ..ListRequest::default()
    };
    let mut listed = 0;
    loop {
        let page = store.list(&ask).await.expect("the folder is there");
        listed += page.objects.len();
        ask.page = page.next;
        if ask.page.is_none() {
            return listed;
        }
    }
}
