//! A disk that loses what was not synced.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// What a disk writes whole or not at all.
const SECTOR: usize = 512;

/// What a cache holds or not.
const PAGE: usize = 4096;

/// A disk in memory for databases that take a [`redb::StorageBackend`].
///
/// It can be told to lose its power after so many writes, and then shows what a restart
/// could find: everything synced, and of what was not synced any mixture that a write
/// cache may leave. A sync may also fail with the power on, as [`fail_sync_after`] tells. All that is
/// random follows from the seed. Clones are the same disk.
///
/// [`fail_sync_after`]: Self::fail_sync_after
#[derive(Clone, Debug)]
pub struct SimulatedDisk(Arc<Mutex<Disk>>);

#[derive(Debug)]
struct Disk {
    /// What the machine sees while it runs.
    seen: Vec<u8>,
    /// What is left for certain when it stops.
    kept: Vec<u8>,
    /// What changed since the last sync, in order.
    unsynced: Vec<Change>,
    /// Pages of the cache that no longer reach the disk.
    stuck: BTreeSet<usize>,
    /// Changes and syncs until the power goes.
    fuse: Option<u64>,
    /// Syncs until one fails.
    syncs_left: Option<u64>,
    failed_syncs: u64,
    powered: bool,
    lying: bool,
    random: StdRng,
}

#[derive(Debug)]
enum Change {
    Write { offset: usize, data: Vec<u8> },
    SetLength(usize),
}

/// How much of the write cache reached the disk.
#[derive(Clone, Copy)]
enum Survival {
    Nothing,
    Everything,
    SomeWrites,
    SomeSectors,
}

impl SimulatedDisk {
    /// An empty disk.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self::holding(Vec::new(), StdRng::seed_from_u64(seed), false)
    }

    /// From now on syncs do nothing and say that they worked. Stays over restarts.
    pub fn lie_about_syncs(&self) {
        self.0.lock().lying = true;
    }

    /// Lets the next `syncs` pass and fails the one after them, once. What it held is lost as Linux
    /// with ext4 loses what it could not write back: any part of it is on the disk or not, and the pages
    /// of the rest stay in the cache. There they are read as they were written; later syncs pass, and
    /// store nothing of them, not even what is written to them since.
    pub fn fail_sync_after(&self, syncs: u64) {
        self.0.lock().syncs_left = Some(syncs);
    }

    /// Lets go of the cache: what is read from now on is what the disk holds. What was not synced is
    /// synced first, and lost if that fails.
    ///
    /// # Errors
    ///
    /// When the disk has no power.
    pub fn drop_cache(&self) -> io::Result<()> {
        let mut disk = self.0.lock();
        let synced = disk.sync();
        disk.check_power()?;
        // A disk that lies has a cache of its own.
        if synced.is_err() || !disk.lying {
            disk.stuck.clear();
            disk.seen = disk.kept.clone();
        }
        Ok(())
    }

    /// How many syncs have failed with the power on.
    #[must_use]
    pub fn failed_syncs(&self) -> u64 {
        self.0.lock().failed_syncs
    }

    /// Lets the next `operations` writes, resizes and syncs pass and stops at the one after
    /// them, so that a write may be cut short and a sync not have happened.
    pub fn lose_power_after(&self, operations: u64) {
        self.0.lock().fuse = Some(operations);
    }

    /// Takes back [`lose_power_after`](Self::lose_power_after) and
    /// [`fail_sync_after`](Self::fail_sync_after).
    pub fn keep_power(&self) {
        let mut disk = self.0.lock();
        disk.fuse = None;
        disk.syncs_left = None;
    }

    /// Stops now.
    pub fn lose_power(&self) {
        self.0.lock().powered = false;
    }

    /// Whether the disk still answers.
    #[must_use]
    pub fn has_power(&self) -> bool {
        self.0.lock().powered
    }

    /// The disk that a machine finds after a power loss. The old one stays as it is and
    /// without power; each call may find something else.
    #[must_use]
    pub fn restart(&self) -> Self {
        let mut disk = self.0.lock();
        disk.powered = false;
        let left = disk.left_over();
        let random = StdRng::seed_from_u64(disk.random.random());
        Self::holding(left, random, disk.lying)
    }

    fn holding(bytes: Vec<u8>, random: StdRng, lying: bool) -> Self {
        Self(Arc::new(Mutex::new(Disk {
            kept: bytes.clone(),
            seen: bytes,
            unsynced: Vec::new(),
            stuck: BTreeSet::new(),
            fuse: None,
            syncs_left: None,
            failed_syncs: 0,
            powered: true,
            lying,
            random,
        })))
    }
}

impl Disk {
    /// Counts an operation that changes something; true when the power goes during it.
    fn burns_through(&mut self) -> io::Result<bool> {
        self.check_power()?;
        match &mut self.fuse {
            None => Ok(false),
            Some(0) => {
                self.powered = false;
                Ok(true)
            }
            Some(left) => {
                *left -= 1;
                Ok(false)
            }
        }
    }

    fn check_power(&self) -> io::Result<()> {
        if self.powered {
            return Ok(());
        }
        Err(io::Error::other("the simulated disk has lost its power"))
    }

    fn change(&mut self, change: Change) -> io::Result<()> {
        self.burns_through()?;
        change.apply(&mut self.seen);
        match change {
            Change::Write { offset, data } if !self.stuck.is_empty() => {
                let pages = pieces(offset, &data, PAGE);
                let stored = pages.filter(|(offset, _)| !self.stuck.contains(&(offset / PAGE)));
                let stored = stored.map(|(offset, page)| Change::Write {
                    offset,
                    data: page.to_vec(),
                });
                self.unsynced.extend(stored);
            }
            change => {
                if let Change::SetLength(length) = change {
                    self.stuck.retain(|page| page * PAGE < length);
                }
                self.unsynced.push(change);
            }
        }
        self.check_power()
    }

    fn sync(&mut self) -> io::Result<()> {
        if self.burns_through()? {
            return self.check_power();
        }
        if self.fails_this_sync() {
            self.lose_what_was_to_be_synced();
            return Err(io::Error::other("the simulated disk could not store it"));
        }
        if !self.lying {
            for change in self.unsynced.drain(..) {
                change.apply(&mut self.kept);
            }
        }
        Ok(())
    }

    fn read(&self, offset: usize, out: &mut [u8]) -> io::Result<()> {
        self.check_power()?;
        let from = self.seen.get(offset..offset + out.len());
        out.copy_from_slice(from.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn fails_this_sync(&mut self) -> bool {
        let left = self.syncs_left.take();
        self.syncs_left = left.and_then(|left| left.checked_sub(1));
        left == Some(0)
    }

    /// Nothing counts as changed any more, whatever was stored of it. Lengths are the file system's, and
    /// it keeps them.
    fn lose_what_was_to_be_synced(&mut self) {
        self.failed_syncs += 1;
        let survival = self.survival();
        let mut written = BTreeSet::new();
        for change in self.unsynced.drain(..) {
            match &change {
                Change::SetLength(_) => change.apply(&mut self.kept),
                Change::Write { offset, data } => {
                    change.apply_in_part(&mut self.kept, survival, &mut self.random);
                    written.extend(pieces(*offset, data, PAGE).map(|(offset, _)| offset / PAGE));
                }
            }
        }
        let page = |bytes: &[u8], page: usize| {
            let end = bytes.len().min((page + 1) * PAGE);
            bytes.get(page * PAGE..end).map(<[u8]>::to_vec)
        };
        let lost = written.into_iter();
        let lost = lost.filter(|number| page(&self.kept, *number) != page(&self.seen, *number));
        self.stuck.extend(lost);
    }

    fn survival(&mut self) -> Survival {
        match self.random.random_range(0..6) {
            0 => Survival::Nothing,
            1 => Survival::Everything,
            2 | 3 => Survival::SomeWrites,
            _ => Survival::SomeSectors,
        }
    }

    fn left_over(&mut self) -> Vec<u8> {
        let survival = self.survival();
        let mut left = self.kept.clone();
        for change in &self.unsynced {
            change.apply_in_part(&mut left, survival, &mut self.random);
        }
        left
    }
}

impl Change {
    fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::SetLength(length) => {
                // `resize` fills byte by byte in an unoptimised build, which took half the time of the tests of power loss.
                bytes.truncate(*length);
                bytes.append(&mut vec![0; length - bytes.len()]);
            }
            Self::Write { offset, data } => overwrite(bytes, *offset, data),
        }
    }

    fn apply_in_part(&self, bytes: &mut Vec<u8>, survival: Survival, random: &mut StdRng) {
        let whole = match survival {
            Survival::Nothing => false,
            Survival::Everything => true,
            Survival::SomeWrites | Survival::SomeSectors => random.random(),
        };
        match (self, survival) {
            (Self::Write { offset, data }, Survival::SomeSectors) => {
                for (start, sector) in pieces(*offset, data, SECTOR) {
                    if random.random() {
                        overwrite(bytes, start, sector);
                    }
                }
            }
            _ if whole => self.apply(bytes),
            _ => {}
        }
    }
}

/// Writes what fits: bytes beyond the end are lost with the length that was not kept.
fn overwrite(bytes: &mut [u8], offset: usize, data: &[u8]) {
    let start = offset.min(bytes.len());
    let end = (offset + data.len()).min(bytes.len());
    bytes[start..end].copy_from_slice(&data[..end - start]);
}

/// A write cut at the multiples of `size`.
fn pieces(offset: usize, data: &[u8], size: usize) -> impl Iterator<Item = (usize, &[u8])> {
    let first = (size - offset % size).min(data.len());
    let (head, rest) = data.split_at(first);
    let rest = rest.chunks(size).enumerate();
    let rest = rest.map(move |(i, piece)| (offset + first + i * size, piece));
    std::iter::once((offset, head)).chain(rest)
}

impl redb::StorageBackend for SimulatedDisk {
    fn len(&self) -> io::Result<u64> {
        let disk = self.0.lock();
        disk.check_power()?;
        Ok(disk.seen.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.lock().read(index(offset), out)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.lock().change(Change::SetLength(index(length)))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.lock().sync()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.lock().change(Change::Write {
            offset: index(offset),
            data: data.to_vec(),
        })
    }
}

fn index(offset: u64) -> usize {
    usize::try_from(offset).expect("a simulated disk fits in memory")
}
