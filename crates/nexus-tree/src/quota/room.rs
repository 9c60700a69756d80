//! Tells what all quotas together leave for a file, so that a write can be refused early.

use nexus_api::{QuotaKind, QuotaUse};
use nexus_kernel::Result;

use super::{Load, Meter, refusal};
use crate::tree::Tree;
use crate::types::{At, Ino};

/// The rows that even an empty version adds to the history.
const EMPTY_VERSION_BYTES: u64 = 512;

/// What the quotas left for one file at one moment. Nothing is reserved.
pub struct Room {
    quotas: Vec<QuotaUse>,
    /// The size of the file.
    size: u64,
    /// The part of the used files and bytes that is this file's.
    counted: Load,
}

impl Room {
    /// Fails unless a content of this size fits, which replaces the file's content or is appended.
    pub fn check(&self, bytes: u64, appends: bool) -> Result<()> {
        let size = bytes.saturating_add(if appends { self.size } else { 0 });
        for quota in &self.quotas {
            let needed = match quota.kind {
                QuotaKind::Files => u64::from(self.counted.files == 0),
                QuotaKind::Bytes => size.saturating_sub(self.counted.bytes.cast_unsigned()),
                QuotaKind::Storage => bytes,
            };
            if needed > quota.available() {
                return Err(refusal(quota, needed));
            }
        }
        Ok(())
    }

    /// Returns the size to which the file can grow, if bytes are limited.
    pub fn size_max(&self) -> Option<u64> {
        let is_full =
            |it: &QuotaUse| it.kind == QuotaKind::Storage && it.available() < EMPTY_VERSION_BYTES;
        if self.quotas.iter().any(is_full) {
            return Some(0);
        }
        let of_bytes = self.quotas.iter().filter(|it| it.kind != QuotaKind::Files);
        let available = of_bytes.map(QuotaUse::available).min()?;
        Some(self.size.saturating_add(available))
    }
}

#[nexus_macros::compile_once]
impl Tree {
    /// Returns whether the zone or any directory in it has a limit on files, bytes or storage.
    pub fn has_quotas(&self) -> bool {
        self.quotas.storage.is_on()
            || self.meter.as_deref().is_some_and(Meter::has_limits)
            || !self.quotas.directories.marks().is_empty()
            || !self.quotas_above().is_empty()
    }

    /// Returns the limits of the whole zone on live bytes and on storage.
    pub fn byte_limits(&self) -> (Option<u64>, Option<u64>) {
        let quotas = self.quotas_of(Ino::ROOT.0).into_iter();
        let live = quotas.filter(|quota| quota.kind == QuotaKind::Bytes);
        let storage = self.quotas.storage.limits().lowest();
        (live.map(|quota| quota.limit).min(), storage)
    }

    /// Returns the quotas of one directory, without their path. The root has those of the zone.
    pub fn quotas_of(&self, dir: u64) -> Vec<QuotaUse> {
        let (marks, is_root) = (self.quotas.directories.marks(), dir == Ino::ROOT.0);
        let meters = self.meter.iter().filter(|_| is_root);
        let meters = meters.chain(marks.meters.get(&dir));
        let mut quotas = Vec::from_iter(meters.flat_map(|meter| meter.quotas()));
        if is_root && let Some(used) = self.quotas.storage.used() {
            let limits = self.quotas.storage.limits();
            for (limit, imposed) in [(limits.imposed, true), (limits.own, false)] {
                quotas.extend(limit.map(|limit| QuotaUse {
                    path: String::new(),
                    kind: QuotaKind::Storage,
                    limit,
                    used,
                    imposed,
                }));
            }
        }
        quotas
    }

    /// Returns the room for a file, or for a new file if `ino` is a directory.
    pub async fn room_for(&self, ino: u64) -> Result<Room> {
        self.quotas.storage.counted().await;
        let view = self.view(At::Latest).await?;
        let file = view.inode(ino).await?.filter(|it| !it.record.is_dir());
        let mut chain = vec![Ino::ROOT.0];
        if self.quotas.directories.marks().depend_on_place() {
            chain = view.path_of(ino).await?.map_or(chain, |(_, chain)| chain);
        }
        let counted = match &file {
            Some(file) if !view.is_shown(ino, file.revision).await? => Some(&file.record),
            _ => None,
        };
        let own = chain.into_iter().flat_map(|dir| self.quotas_of(dir));
        Ok(Room {
            quotas: own.chain(self.quotas_above()).collect(),
            size: file.as_ref().map_or(0, |file| file.record.size),
            // An inherited or external file begins to count with its first change.
            counted: Load::of(counted),
        })
    }
}
