//! Startup of the tiered store: claiming the remote store, and recovering the packs, the backlog
//! and the local cache.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::atomic::Ordering;

use futures::{StreamExt, stream};
use nexus_kernel::{Kind, ObjectKey, Result};
use nexus_service_api::Entropy;

use crate::backlog::Stored;
use crate::driver::Core;
use crate::error::emptied;
use crate::index::{Location, PackState};
use crate::local_cache::parse_name;
use crate::owner::{self, OwnerCheck, Ownership, Record, Verdict};
use crate::pack::PackId;

const PAGE: usize = 1_000;
const TABLES_AT_A_TIME: usize = 16;

impl Core {
    pub(crate) async fn recover(&mut self, entropy: &dyn Entropy) -> Result<()> {
        if self.config.read_only {
            owner::check_used(&*self.far).await?;
            let packs = owner::packs(&*self.far, None).await?;
            self.read_packs(self.unread(&packs, PackId(0)).await?)
                .await?;
            return self.recover_local_cache().await;
        }
        let (mut ownership, record) = self.claim(entropy).await?;
        let first = PackId::first_of(record.generation);
        self.recover_packs(&mut ownership, first).await?;
        ownership.is_taking_over = false;
        self.index
            .begin_generation(record.generation, &ownership)
            .await?;
        self.numbers.store(first.0, Ordering::Relaxed);
        self.owner_state.protected = ownership.protected;
        self.owner_state.last_token = entropy.id();
        *self.owner_state.record.get_mut() = Some(record);
        *self.owner_state.announced.get_mut() = first.0;
        let packs = self.index.packs().await?;
        let protected = packs.iter().filter(|pack| self.is_protected(pack.id));
        self.owner_state.protected_bytes = protected.map(|pack| pack.bytes).sum();
        self.recover_local_cache().await
    }

    /// Claims ownership of the remote store. If there were two owners, each would delete the
    /// other's packs.
    async fn claim(&self, entropy: &dyn Entropy) -> Result<(Ownership, Record)> {
        let survey = OwnerCheck::of(&*self.far, &self.index, &self.config).await?;
        let mut ownership = survey.ownership;
        match survey.verdict {
            Verdict::Vacant if self.index.last_generation().await? > 0 => return Err(emptied()),
            Verdict::Vacant | Verdict::Own => {}
            Verdict::Foreign(_) if self.config.adopt => {
                tracing::warn!("taking over the bucket prefix from another node");
                ownership.is_taking_over = true;
            }
            Verdict::Foreign(refusal) => return Err(refusal),
        }
        ownership.running_as = Some(self.config.identity.clone());
        let record = Record::new(survey.next, entropy.id());
        let claim = ownership.claim(&*self.far, &self.index, &record, survey.newest);
        claim.await?;
        if !survey.is_marked {
            owner::write_mark(&*self.far).await?;
        }
        Ok((ownership, record))
    }

    /// Updates the index with the packs before `first`, and protects the packs that another node's
    /// metadata may refer to.
    async fn recover_packs(&self, ownership: &mut Ownership, first: PackId) -> Result<()> {
        // List after the claim, because a previous owner acknowledges nothing that it uploads
        // later.
        let packs = owner::packs(&*self.far, None).await?;
        let own_until = match self.index.announced().await? {
            _ if ownership.is_taking_over => PackId(0),
            Some(announced) => announced,
            None => PackId::first_of(self.index.last_generation().await?),
        };
        let unread = self.unread(&packs, own_until).await?;
        let adopted = match ownership.is_taking_over || self.config.lacks_metadata {
            true => packs.first(),
            false => unread.iter().find(|(pack, _)| *pack > own_until),
        };
        if !self.config.keep_adopted {
            ownership.protected = Range::default();
        } else if let Some((oldest, _)) = adopted {
            let start = match ownership.protected.is_empty() {
                true => oldest.0,
                false => oldest.0.min(ownership.protected.start),
            };
            ownership.protected = start..first.0;
        }
        self.index.set_ownership(ownership).await?;
        if ownership.is_taking_over {
            self.forget_vanished(&packs).await?;
        }
        self.read_packs(unread).await
    }

    /// Returns the packs whose tables must be read. An unknown pack numbered up to `own_until` is
    /// an unacknowledged upload of this index, whenever it arrived, and is marked as abandoned.
    async fn unread(
        &self,
        packs: &[(PackId, u64)],
        own_until: PackId,
    ) -> Result<Vec<(PackId, u64)>> {
        let known = self.index.packs().await?;
        let known: HashMap<_, _> = known.iter().map(|pack| (pack.id, pack.state)).collect();
        let mut unread = Vec::new();
        for &(pack, size) in packs {
            match known.get(&pack) {
                None if pack <= own_until => {
                    self.index.set_pack(pack, PackState::Abandoned, 0).await?;
                }
                None | Some(PackState::Unreadable) => unread.push((pack, size)),
                Some(PackState::Whole | PackState::Abandoned) => {}
            }
        }
        Ok(unread)
    }

    /// Removes from the index the blobs in packs that the previous owner deleted. Otherwise a later
    /// put of the same key would be skipped as a duplicate, and lost.
    async fn forget_vanished(&self, packs: &[(PackId, u64)]) -> Result<()> {
        let present: HashSet<_> = packs.iter().map(|(pack, _)| *pack).collect();
        let mut after = None;
        loop {
            let page = self.index.list("", after.as_deref(), PAGE).await?;
            for (key, place) in &page {
                if !present.contains(&place.pack) {
                    self.index.remove(key).await?;
                }
            }
            match page.last() {
                Some((last, _)) => after = Some(last.to_string()),
                None => return Ok(()),
            }
        }
    }

    /// Adds the blobs of packs to the index, using each pack's table of contents.
    async fn read_packs(&self, unread: Vec<(PackId, u64)>) -> Result<()> {
        let read = |(pack, size)| async move { (pack, self.read_table(pack, size).await) };
        let mut tables = stream::iter(unread.into_iter().map(read)).buffered(TABLES_AT_A_TIME);
        while let Some((pack, blobs)) = tables.next().await {
            match blobs {
                Err(failure) if failure.kind() == Kind::Corrupt => {
                    tracing::error!(%failure, "a pack is unreadable, and blobs that exist only in it are lost; the \
                         pack is kept for inspection");
                    self.index.set_pack(pack, PackState::Unreadable, 0).await?;
                }
                // The pack's owner deleted it after it was listed.
                Err(failure) if failure.kind() == Kind::NotFound => {}
                blobs => {
                    let blobs = blobs?;
                    let used: Vec<_> = blobs.iter().collect();
                    self.index.add_pack(pack, &blobs, &used).await?;
                }
            }
        }
        Ok(())
    }

    /// Scans the local cache to rebuild the backlog and the set of cached blobs.
    async fn recover_local_cache(&self) -> Result<()> {
        // Flush first, so that no content is deleted in favour of a newer one that is not yet
        // durable.
        self.near.sync().await?;
        let mut after = None;
        loop {
            let page = self.near.list("", after.as_ref(), PAGE).await?;
            let mut named = Vec::new();
            for blob in &page.objects {
                match parse_name(&blob.key) {
                    Some((Some(key), number)) => {
                        let (size, modified) = (blob.size, blob.modified);
                        named.push((
                            key,
                            Stored {
                                number,
                                size,
                                modified,
                            },
                        ));
                    }
                    // The name has no key, so its put was never acknowledged on the basis of this
                    // copy.
                    _ => drop(self.near.delete(&blob.key).await?),
                }
            }
            let places = self
                .index
                .find_many(named.iter().map(|(key, _)| key.as_str()));
            for ((key, stored), place) in named.iter().zip(places.await?) {
                self.recover_blob(key, *stored, place).await?;
            }
            match page.objects.last().filter(|_| page.more) {
                Some(last) => after = Some(last.key.clone()),
                None => return Ok(()),
            }
        }
    }

    async fn recover_blob(
        &self,
        key: &ObjectKey,
        stored: Stored,
        place: Option<Location>,
    ) -> Result<()> {
        let waiting = self.backlog.find(key);
        let latest = place.map(|place| place.number);
        let latest = latest.max(waiting.map(|waiting| waiting.number));
        let outdated = match latest {
            Some(latest) if latest > stored.number => Some(stored),
            _ if place.is_some_and(|place| place.number == stored.number) => {
                for (key, evicted) in self.local_cache.keep(key.clone(), stored) {
                    self.near.delete(&evicted.name(&key)).await?;
                }
                None
            }
            _ => {
                let kept = self.local_cache.forget(key);
                self.backlog.add(key, stored).or(kept)
            }
        };
        match outdated {
            Some(outdated) => self.near.delete(&outdated.name(key)).await.map(drop),
            None => Ok(()),
        }
    }
}
