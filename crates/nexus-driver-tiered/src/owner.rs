//! The protocol that determines which index owns the remote store.
//!
//! The remote store holds empty objects named `owners/GENERATION-TOKEN`, and the one with the
//! highest generation identifies the owner. The index remembers the records that it wrote. Each
//! start and each clean shutdown writes a new record, so a copy of the index becomes stale as soon
//! as the original is used, and vice versa.
//!
//! A claim needs no conditional write. The claimant writes a record with a unique name, lists all
//! records, and withdraws if it sees a competing claim. Of two concurrent claimants, at least one
//! sees the other. The generation is also the upper half of the owner's pack numbers, so two owners
//! never write the same object.

use std::ops::Range;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{
    Durability, Error, Kind, ObjectKey, ObjectMeta, ObjectStore, PutMode, PutOptions, Result,
};
use serde::{Deserialize, Serialize};

use crate::config::TieredConfig;
use crate::error::{
    copied_while_running, emptied, owned_by_a_cluster, owned_by_another_node, stale, superseded,
};
use crate::index::Index;
use crate::pack::{self, PackId};

pub(crate) const RECORDS: &str = "owners/";
/// Nexus versions without owner records store the id of their index in this object, and refuse to
/// start if it holds anything else.
pub(crate) const MARK: &str = "nexus-store";
/// The text of a shared bucket's mark, up to the id of the zone's binding.
pub(crate) const MARK_PREFIX: &str = "Nexus shared bucket 1: ";
const MARK_TEXT: &[u8] = b"Nexus: see owners/ for the owner";
/// The maximum number of records that an index remembers while its claims keep failing.
const REMEMBERED_MAX: usize = 32;
const PAGE: usize = 1_000;

/// An owner record, which is an object below `owners/`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) generation: u32,
    token: String,
}

/// The ownership state that an index stores.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ownership {
    /// The records that this index wrote or was about to write, oldest first.
    records: Vec<Record>,
    /// The [identity](TieredConfig::identity) of the index. It is set at start and cleared by a
    /// clean shutdown.
    pub(crate) running_as: Option<String>,
    /// Whether a takeover has begun and the previous owner's packs are not all in the index yet.
    pub(crate) is_taking_over: bool,
    /// The numbers of the packs that are protected from deletion.
    pub(crate) protected: Range<u64>,
}

/// The owner of the remote store.
pub(crate) enum Verdict {
    /// The remote store has no owner yet.
    Vacant,
    /// This index is the owner.
    Own,
    /// Another index is the owner. The error explains the conflict.
    Foreign(Error),
}

/// The result of comparing the remote store's owner records with the index.
pub(crate) struct OwnerCheck {
    pub(crate) verdict: Verdict,
    pub(crate) ownership: Ownership,
    /// The highest generation of any record in the remote store.
    pub(crate) newest: u32,
    /// The next unused generation.
    pub(crate) next: u32,
    pub(crate) is_marked: bool,
}

impl Record {
    pub(crate) fn new(generation: u32, token: u128) -> Self {
        let token = format!("{token:032x}");
        Self { generation, token }
    }

    fn key(&self) -> Result<ObjectKey> {
        ObjectKey::new(format!("{RECORDS}{:08x}-{}", self.generation, self.token))
    }

    fn parse(key: &ObjectKey) -> Option<Self> {
        let (generation, token) = key.as_str().strip_prefix(RECORDS)?.split_once('-')?;
        Some(Self {
            generation: u32::from_str_radix(generation, 16).ok()?,
            token: token.to_owned(),
        })
    }

    /// Fails unless this record still identifies the owner.
    pub(crate) async fn check(&self, far: &dyn ObjectStore) -> Result<()> {
        let records = records(far).await?;
        match records.contains(self) && newest(&records) == self.generation {
            true => Ok(()),
            false => Err(superseded()),
        }
    }
}

impl OwnerCheck {
    /// Determines the owner, without modifying the remote store or the index.
    pub(crate) async fn of(
        far: &dyn ObjectStore,
        index: &Index,
        config: &TieredConfig,
    ) -> Result<Self> {
        let (records, mark) = (records(far).await?, read_mark(far).await?);
        let (ownership, last_generation) =
            (index.ownership().await?, index.last_generation().await?);
        let announced = index.announced().await?;
        let later_packs = packs(far, announced).await?;
        let newest_pack_generation = later_packs.last().map_or(0, |(pack, _)| pack.generation());
        let newest = newest(&records);
        let is_recorded_owner = match &mark {
            _ if !records.is_empty() => records
                .iter()
                .filter(|record| record.generation == newest)
                .all(|record| ownership.records.contains(record)),
            Some(mark) => index.legacy_ids().await?.contains(mark),
            None => false,
        };
        let has_missed_packs = match announced {
            Some(_) => !later_packs.is_empty(),
            None => last_generation > 0 && newest_pack_generation > last_generation,
        };
        let running_as = ownership.running_as.as_ref();
        let verdict = match is_recorded_owner {
            false if records.is_empty() && mark.is_none() => Verdict::Vacant,
            false if last_generation == 0 => Verdict::Foreign(owned_by_another_node()),
            false => Verdict::Foreign(stale()),
            true if has_missed_packs && !ownership.is_taking_over => Verdict::Foreign(stale()),
            true if running_as.is_some_and(|identity| *identity != config.identity) => {
                Verdict::Foreign(copied_while_running())
            }
            true => Verdict::Own,
        };
        let used = [
            self::newest(&ownership.records),
            last_generation,
            newest_pack_generation,
        ];
        Ok(Self {
            verdict,
            ownership,
            newest,
            next: used.into_iter().fold(newest, u32::max).saturating_add(1),
            is_marked: mark.is_some_and(|mark| mark == MARK_TEXT),
        })
    }
}

impl Ownership {
    /// Claims ownership with `record`. Fails if another node has written a record with a generation
    /// after `seen`.
    ///
    /// The record is stored in the index before it is written to the remote store, so a crash at
    /// any point leaves this index the owner.
    pub(crate) async fn claim(
        &mut self,
        far: &dyn ObjectStore,
        index: &Index,
        record: &Record,
        seen: u32,
    ) -> Result<()> {
        self.records.retain(|own| own.generation >= seen);
        if self.records.len() >= REMEMBERED_MAX {
            self.records.remove(1);
        }
        self.records.push(record.clone());
        index.set_ownership(self).await?;
        index.sync().await?;
        write(far, &record.key()?, b"").await?;
        let records = records(far).await?;
        let is_rival = |other: &Record| other.generation > seen && !self.records.contains(other);
        if records.iter().any(is_rival) || !records.contains(record) {
            far.delete(&record.key()?).await?;
            return Err(Error::conflict(
                "another node claimed this bucket prefix at the same time, or the bucket \
                 does not list new objects immediately; stop the other node, then start \
                 this node again",
            ));
        }
        for old in records
            .iter()
            .filter(|old| old.generation < record.generation)
        {
            if let Err(failure) = far.delete(&old.key()?).await {
                tracing::warn!(%failure, "could not delete an outdated owner record from the bucket");
            }
        }
        Ok(())
    }
}

/// Writes the marker that makes Nexus versions without owner records refuse the remote store.
pub(crate) async fn write_mark(far: &dyn ObjectStore) -> Result<()> {
    write(far, &ObjectKey::new(MARK)?, MARK_TEXT).await
}

/// Fails unless a node has used this remote store.
pub(crate) async fn check_used(far: &dyn ObjectStore) -> Result<()> {
    read_mark(far).await?.map(drop).ok_or_else(emptied)
}

/// Deletes every object. The objects that identify the owner are deleted last, so that the owner
/// can repeat this after a crash.
pub(crate) async fn erase(far: &dyn ObjectStore) -> Result<()> {
    let mut after = None;
    loop {
        let page = far.list("", after.as_ref(), PAGE).await?;
        for object in &page.objects {
            if object.key.as_str() != MARK && Record::parse(&object.key).is_none() {
                far.delete(&object.key).await?;
            }
        }
        match page.objects.last().filter(|_| page.more) {
            Some(last) => after = Some(last.key.clone()),
            None => break,
        }
    }
    far.delete(&ObjectKey::new(MARK)?).await?;
    for record in records(far).await? {
        far.delete(&record.key()?).await?;
    }
    Ok(())
}

/// Returns the packs and their sizes, oldest first.
pub(crate) async fn packs(
    far: &dyn ObjectStore,
    after: Option<PackId>,
) -> Result<Vec<(PackId, u64)>> {
    let parse = |pack: &ObjectMeta| Some((PackId::parse(&pack.key)?, pack.size));
    list(far, pack::PREFIX, after.map(PackId::key), parse).await
}

async fn records(far: &dyn ObjectStore) -> Result<Vec<Record>> {
    list(far, RECORDS, None, |record| Record::parse(&record.key)).await
}

fn newest(records: &[Record]) -> u32 {
    let generations = records.iter().map(|record| record.generation);
    generations.max().unwrap_or(0)
}

async fn list<T>(
    far: &dyn ObjectStore,
    prefix: &str,
    mut after: Option<ObjectKey>,
    parse: fn(&ObjectMeta) -> Option<T>,
) -> Result<Vec<T>> {
    let mut found = Vec::new();
    loop {
        let page = far.list(prefix, after.as_ref(), PAGE).await?;
        found.extend(page.objects.iter().filter_map(parse));
        match page.objects.last().filter(|_| page.more) {
            Some(last) => after = Some(last.key.clone()),
            None => return Ok(found),
        }
    }
}

async fn read_mark(far: &dyn ObjectStore) -> Result<Option<Bytes>> {
    match far.get(&ObjectKey::new(MARK)?, None).await {
        Ok(blob) => match blob.body.try_collect::<Vec<_>>().await?.concat() {
            mark if mark.starts_with(MARK_PREFIX.as_bytes()) => Err(owned_by_a_cluster()),
            mark => Ok(Some(mark.into())),
        },
        Err(error) if error.kind() == Kind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

async fn write(far: &dyn ObjectStore, key: &ObjectKey, text: &'static [u8]) -> Result<()> {
    let options = PutOptions {
        mode: PutMode::Overwrite,
        durability: Durability::Sync,
    };
    let body = stream::iter([Ok(Bytes::from_static(text))]).boxed();
    far.put(key, body, options).await.map(drop)
}
