//! Lets a zone's storage quota count the search index and the SQL tables, which are outside its
//! stores.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use nexus_fs::{DerivedData, Zone};
use nexus_kernel::{Error, Result};
use nexus_store_api::{DerivedStore, RecordStore};

pub(crate) fn count_tables(zone: &Zone, store: &Arc<dyn RecordStore>) {
    count_store(zone, DerivedData::Sql, store, |it| it.stored_bytes());
}

pub(crate) fn count_search(zone: &Zone, store: Option<&Arc<dyn DerivedStore>>, index: PathBuf) {
    if let Some(store) = store {
        count_store(zone, DerivedData::Search, store, |it| it.stored_bytes());
    }
    let measure = move || {
        let index = index.clone();
        let failed = |why| Error::unavailable("cannot measure the search index").because(why);
        let size = tokio::task::spawn_blocking(move || size_of_folder(&index));
        size.map(move |size| size.map_err(failed)).boxed()
    };
    zone.count_as_storage(DerivedData::Search, Arc::new(measure));
}

/// Counts a store without keeping it open.
fn count_store<S: ?Sized + Send + Sync + 'static>(
    zone: &Zone,
    kind: DerivedData,
    store: &Arc<S>,
    size: fn(&S) -> BoxFuture<'_, Result<u64>>,
) {
    let store = Arc::downgrade(store);
    let measure = move || match store.upgrade() {
        Some(store) => async move { size(&store).await }.boxed(),
        None => std::future::ready(Ok(0)).boxed(),
    };
    zone.count_as_storage(kind, Arc::new(measure));
}

/// The folder may not exist yet, and its files may disappear while it is read.
fn size_of_folder(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => size_of_folder(&entry.path()),
        found => found.map_or(0, |file| file.len()),
    });
    sizes.sum()
}
