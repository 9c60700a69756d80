//! Finds out what a zone's storage is used for, in one pass over its objects and rows.

use std::cmp::Reverse;
use std::collections::HashMap;

use futures::TryStreamExt;
use nexus_api::{StorageEntry, StoragePart, StorageUsage};
use nexus_kernel::{Entry, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::helpers::none_if;
use nexus_tree::journal;
use nexus_tree::quota::DerivedData;

use crate::cleanup::maintenance::{blobs_of, record_of};
use crate::cleanup::manifests::PAGE;
use crate::cleanup::retention::PathResolver;
use crate::content::parse_blob_key;
use crate::etag::Etag;
use crate::files::uploads::is_upload_row;
use crate::keys;
use crate::path;
use crate::resolve::resolve;
use crate::session::Session;
use crate::types::At;
use crate::view::View;

/// The number of blobs and of directory entries above which the figures are estimates.
const BLOBS_MAX: usize = 400_000;
const ENTRIES_MAX: usize = 50_000;
const ENTRIES_SHOWN: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Files,
    History,
    Garbage,
    Uploads,
    Executions,
    Search,
    Sql,
    Other,
}

impl Part {
    fn of_row(key: &[u8]) -> Self {
        match key {
            _ if keys::is_history(key) => Self::History,
            _ if !keys::is_bookkeeping(key) => Self::Files,
            _ if is_upload_row(key) => Self::Uploads,
            _ if key.starts_with(&journal::key("")) => Self::Executions,
            _ => Self::Other,
        }
    }
}

/// The sizes of the blobs that no version has claimed yet, by the start of their hashes.
#[derive(Default)]
struct Blobs {
    sizes: HashMap<u64, u64>,
    /// Only one in `2^thinned` blobs is kept, and stands for the others.
    thinned: u32,
}

impl Blobs {
    fn id(etag: &Etag) -> u64 {
        u64::from_be_bytes(*etag.hash.first_chunk().expect("a hash has 32 bytes"))
    }

    fn add(&mut self, etag: &Etag, size: u64) {
        if Self::id(etag).trailing_zeros() >= self.thinned {
            self.sizes.insert(Self::id(etag), size);
        }
        if self.sizes.len() > BLOBS_MAX {
            self.thinned += 1;
            self.sizes
                .retain(|id, _| id.trailing_zeros() >= self.thinned);
        }
    }

    fn claim(&mut self, etag: &Etag) -> u64 {
        self.sizes.remove(&Self::id(etag)).unwrap_or(0) << self.thinned
    }
}

#[derive(Default)]
struct Tally {
    /// The directory whose entries are summed, ending in a slash.
    directory: String,
    parts: [u64; Part::Other as usize + 1],
    blobs: Blobs,
    paths: PathResolver,
    /// The bytes of current and of earlier versions, by the name of the entry.
    entries: HashMap<String, [u64; 2]>,
    has_dropped_entries: bool,
}

impl Tally {
    fn add_to_entry(&mut self, path: &str, is_past: bool, bytes: u64) {
        let below = path.strip_prefix(&self.directory);
        let name = below.and_then(|below| below.split('/').next());
        if let Some(name) = name.filter(|name| !name.is_empty()) {
            self.entries.entry(name.to_owned()).or_default()[usize::from(is_past)] += bytes;
        }
        if self.entries.len() > ENTRIES_MAX {
            self.entries = HashMap::from_iter(self.take_largest(ENTRIES_MAX / 2));
            self.has_dropped_entries = true;
        }
    }

    fn take_largest(&mut self, count: usize) -> Vec<(String, [u64; 2])> {
        let mut entries = Vec::from_iter(self.entries.drain());
        entries.sort_by_cached_key(|(name, [now, past])| (Reverse(now + past), name.clone()));
        entries.truncate(count);
        entries
    }
}

#[compile_once]
impl Session {
    /// Measures what the zone stores, and finds the largest entries of a directory. It reads all
    /// rows and lists all objects, but reads no contents.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without administrator rights, `NotFound`, and any error from the stores.
    pub async fn storage_usage(&self, directory: &str) -> Result<StorageUsage> {
        self.caller.administer().await?;
        let view = self.view(At::Latest).await?;
        let place = resolve(&view, directory, true).await?;
        place.found()?;
        let _alone = self.zone.quota_locks.measuring.lock().await;
        let mut tally = Tally {
            directory: path::join(&place.path, ""),
            ..Tally::default()
        };
        self.tally_stores(&view, &mut tally).await?;
        for (kind, bytes) in self.zone.quotas.storage.measure_derived().await {
            let part = match kind {
                DerivedData::Search => Part::Search,
                DerivedData::Sql => Part::Sql,
            };
            tally.parts[part as usize] += bytes;
        }
        let largest = tally.take_largest(ENTRIES_SHOWN).into_iter();
        let largest = largest.map(|(name, [bytes, history_bytes])| StorageEntry {
            path: path::join(&place.path, &name),
            bytes,
            history_bytes,
        });
        Ok(StorageUsage {
            bytes: tally.parts.iter().sum(),
            largest: largest.collect(),
            parts: described(&tally, &self.advice_on_history().await?),
            quotas: self.quotas(directory).await?,
            estimated: tally.blobs.thinned > 0 || tally.has_dropped_entries,
        })
    }

    async fn tally_stores(&self, view: &View<'_>, tally: &mut Tally) -> Result<()> {
        let mut objects = self.zone.object_pages();
        while let Some(page) = objects.try_next().await? {
            self.caller.check_may_continue()?;
            for object in page {
                match parse_blob_key(&object.key) {
                    Some(etag) => tally.blobs.add(&etag, object.size),
                    None => tally.parts[Part::Uploads as usize] += object.size,
                }
            }
        }
        // Current versions claim their blobs first.
        let mut inodes = view.scanner(keys::all_inodes(), PAGE);
        while let Some(row) = inodes.next_row().await? {
            self.tally_version(view, tally, row, Part::Files).await?;
        }
        let (mut rows, versions) = (self.zone.row_pages(), keys::all_inode_history());
        while let Some(page) = rows.try_next().await? {
            for row in page {
                tally.parts[Part::of_row(&row.key) as usize] += row.bytes() as u64;
                if versions.contains(&row.key) {
                    self.tally_version(view, tally, row, Part::History).await?;
                }
            }
        }
        let unclaimed: u64 = tally.blobs.sizes.values().sum();
        tally.parts[Part::Garbage as usize] = unclaimed << tally.blobs.thinned;
        Ok(())
    }

    async fn tally_version(
        &self,
        view: &View<'_>,
        tally: &mut Tally,
        row: Entry,
        part: Part,
    ) -> Result<()> {
        self.caller.check_may_continue()?;
        tokio::task::consume_budget().await;
        let (row_bytes, is_past) = (row.bytes() as u64, part == Part::History);
        let Some(record) = record_of(&row.key, row.value.bytes, is_past)? else {
            return Ok(());
        };
        // The version may have been collected since its row was read.
        let blobs = none_if(Kind::NotFound, blobs_of(view, &record).await)?;
        let claimed: u64 = blobs.iter().flatten().map(|it| tally.blobs.claim(it)).sum();
        tally.parts[part as usize] += claimed;
        if let Some(path) = tally.paths.path(&self.zone, &record).await? {
            tally.add_to_entry(&path, is_past, row_bytes + claimed);
        }
        Ok(())
    }

    async fn advice_on_history(&self) -> Result<String> {
        let mut advice = String::from(match self.zone.first_row(keys::all_retention()).await? {
            None => {
                "all of it is kept; set a policy, such as `nexus retention set '/**' --max-age 7d`"
            }
            Some(_) => {
                "shorten the policies of `nexus retention list`; `nexus gc --dry-run` shows what is already due"
            }
        });
        if self
            .zone
            .first_row(keys::all_snapshots(None))
            .await?
            .is_some()
        {
            advice += "; delete snapshots, each of which keeps the whole zone as it was";
        }
        if self.zone.first_row(keys::all_parts()).await?.is_some() {
            advice += "; delete forks, which keep the state that they began with";
        }
        Ok(advice)
    }
}

fn described(tally: &Tally, history: &str) -> Vec<StoragePart> {
    let part = |part: Part, name: &str, advice: &str| StoragePart {
        name: name.to_owned(),
        bytes: tally.parts[part as usize],
        advice: advice.to_owned(),
    };
    vec![
        part(
            Part::Files,
            "files",
            "delete files; they stay in the history until retention or `nexus erase` removes them",
        ),
        part(Part::History, "history", history),
        part(
            Part::Garbage,
            "garbage",
            "run `nexus gc`, or wait for the automatic collection",
        ),
        part(
            Part::Uploads,
            "uploads",
            "cancel those that `nexus uploads list --all` shows, or wait until they expire",
        ),
        part(
            Part::Executions,
            "executions",
            "delete workflows and webhooks, or wait until their records expire",
        ),
        part(Part::Search, "search", "shrinks with the files"),
        part(Part::Sql, "sql", "shrinks with the files and the history"),
        part(
            Part::Other,
            "other",
            "remove keys, roles and cursors that are no longer used",
        ),
    ]
}
