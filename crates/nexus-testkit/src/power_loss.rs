//! A simulated disk for crash tests, which can lose unsynced writes when its power is cut.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// The size of a sector, the unit that the disk writes atomically.
const SECTOR: usize = 512;

/// The size of a page in the simulated page cache.
const PAGE: usize = 4096;

/// An in-memory disk for databases that accept a [`redb::StorageBackend`].
///
/// A test can cut the disk's power after a given number of writes, and then inspect what a restart
/// could find: all synced data, plus any subset of the unsynced data that a write cache could have
/// stored. A sync can also fail while the power is on; see [`fail_sync_after`]. The seed determines
/// every random choice. Clones share the same disk.
///
/// [`fail_sync_after`]: Self::fail_sync_after
#[derive(Clone, Debug)]
pub struct SimulatedDisk {
    disk: Arc<Mutex<Disk>>,
    /// Which of the disk's files this backend reads and writes.
    file: usize,
}

#[derive(Debug, Default)]
struct File {
    /// The contents that reads return while the power is on.
    seen: Vec<u8>,
    /// The contents that are certain to survive a power loss.
    kept: Vec<u8>,
    /// The changes since the last sync, in order.
    unsynced: Vec<Change>,
    /// The cached pages that are no longer written to the disk, because a sync of them failed.
    stuck: BTreeSet<usize>,
}

#[derive(Debug)]
struct Disk {
    files: [File; 2],
    /// The number of changes and syncs that remain before the power is cut.
    fuse: Option<u64>,
    /// The number of syncs that remain before one fails.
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
    /// Creates an empty disk.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self::holding(Default::default(), StdRng::seed_from_u64(seed), false)
    }

    /// Returns a second file on the same disk, such as a write-ahead log. It shares the disk's power
    /// and faults, but syncing one file does not sync the other.
    #[must_use]
    pub fn second_file(&self) -> Self {
        Self {
            disk: Arc::clone(&self.disk),
            file: 1,
        }
    }

    /// Makes all later syncs report success without storing anything. The setting survives
    /// restarts.
    pub fn lie_about_syncs(&self) {
        self.disk.lock().lying = true;
    }

    /// Lets the next `syncs` syncs succeed and makes the following one fail, once.
    ///
    /// The failure imitates a write-back error on Linux with ext4. An arbitrary part of the
    /// unsynced data reaches the disk, and the remaining pages stay in the cache. Reads of those
    /// pages still return what was written. Later syncs succeed but never store those pages, even
    /// if they are written again.
    pub fn fail_sync_after(&self, syncs: u64) {
        self.disk.lock().syncs_left = Some(syncs);
    }

    /// Drops the page cache, so that later reads return what is on the disk. Unsynced data is
    /// synced first, and is lost if that sync fails.
    ///
    /// # Errors
    ///
    /// Fails if the disk has no power.
    pub fn drop_cache(&self) -> io::Result<()> {
        let mut disk = self.disk.lock();
        for file in 0..disk.files.len() {
            let synced = disk.sync(file);
            disk.check_power()?;
            // A disk that lies about syncs keeps the data in its own cache, so reads still return it.
            if synced.is_err() || !disk.lying {
                let file = &mut disk.files[file];
                file.stuck.clear();
                file.seen = file.kept.clone();
            }
        }
        Ok(())
    }

    /// Returns the number of syncs that have failed while the power was on.
    #[must_use]
    pub fn failed_syncs(&self) -> u64 {
        self.disk.lock().failed_syncs
    }

    /// Lets the next `operations` writes, resizes and syncs succeed, and cuts the power during the
    /// following one. An interrupted write may be partly stored, and an interrupted sync has no
    /// effect.
    pub fn lose_power_after(&self, operations: u64) {
        self.disk.lock().fuse = Some(operations);
    }

    /// Cancels [`lose_power_after`](Self::lose_power_after) and
    /// [`fail_sync_after`](Self::fail_sync_after).
    pub fn keep_power(&self) {
        let mut disk = self.disk.lock();
        disk.fuse = None;
        disk.syncs_left = None;
    }

    /// Cuts the power immediately.
    pub fn lose_power(&self) {
        self.disk.lock().powered = false;
    }

    /// Returns whether the disk still has power.
    #[must_use]
    pub fn has_power(&self) -> bool {
        self.disk.lock().powered
    }

    /// Cuts the power and returns a new disk with the contents that a restart could find. The old
    /// disk keeps its state, so repeated calls can return different contents.
    #[must_use]
    pub fn restart(&self) -> Self {
        let mut disk = self.disk.lock();
        disk.powered = false;
        let Disk { files, random, .. } = &mut *disk;
        let left = files.each_ref().map(|file| file.left_over(random));
        let random = StdRng::seed_from_u64(disk.random.random());
        Self::holding(left, random, disk.lying)
    }

    fn holding(contents: [Vec<u8>; 2], random: StdRng, lying: bool) -> Self {
        let disk = Disk {
            files: contents.map(|bytes| File {
                kept: bytes.clone(),
                seen: bytes,
                ..File::default()
            }),
            fuse: None,
            syncs_left: None,
            failed_syncs: 0,
            powered: true,
            lying,
            random,
        };
        Self {
            disk: Arc::new(Mutex::new(disk)),
            file: 0,
        }
    }
}

impl Disk {
    /// Counts a write, resize or sync. Returns `true` if the power is cut during this operation.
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

    fn change(&mut self, file: usize, change: Change) -> io::Result<()> {
        self.burns_through()?;
        self.files[file].change(change);
        self.check_power()
    }

    fn sync(&mut self, file: usize) -> io::Result<()> {
        if self.burns_through()? {
            return self.check_power();
        }
        if self.fails_this_sync() {
            self.failed_syncs += 1;
            self.files[file].lose_what_was_to_be_synced(&mut self.random);
            return Err(io::Error::other("the simulated disk failed to sync"));
        }
        if !self.lying {
            let file = &mut self.files[file];
            for change in file.unsynced.drain(..) {
                change.apply(&mut file.kept);
            }
        }
        Ok(())
    }

    fn read(&self, file: usize, offset: usize, out: &mut [u8]) -> io::Result<()> {
        self.check_power()?;
        let from = self.files[file].seen.get(offset..offset + out.len());
        out.copy_from_slice(from.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn fails_this_sync(&mut self) -> bool {
        let left = self.syncs_left.take();
        self.syncs_left = left.and_then(|left| left.checked_sub(1));
        left == Some(0)
    }
}

impl File {
    fn change(&mut self, change: Change) {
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
    }

    /// Simulates a failed sync: all changes are marked clean, however much of them was stored.
    /// Length changes always survive, because the filesystem records them separately.
    fn lose_what_was_to_be_synced(&mut self, random: &mut StdRng) {
        let survival = Survival::draw(random);
        let mut written = BTreeSet::new();
        for change in self.unsynced.drain(..) {
            match &change {
                Change::SetLength(_) => change.apply(&mut self.kept),
                Change::Write { offset, data } => {
                    change.apply_in_part(&mut self.kept, survival, random);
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

    fn left_over(&self, random: &mut StdRng) -> Vec<u8> {
        let survival = Survival::draw(random);
        let mut left = self.kept.clone();
        for change in &self.unsynced {
            change.apply_in_part(&mut left, survival, random);
        }
        left
    }
}

impl Survival {
    fn draw(random: &mut StdRng) -> Self {
        match random.random_range(0..6) {
            0 => Self::Nothing,
            1 => Self::Everything,
            2 | 3 => Self::SomeWrites,
            _ => Self::SomeSectors,
        }
    }
}

impl Change {
    fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::SetLength(length) => {
                // In an unoptimised build, `resize` fills byte by byte and would double the time
                // that the power-loss tests take.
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

/// Writes the part of `data` that fits. Bytes beyond the end are dropped, because the change that
/// extended the file was lost.
fn overwrite(bytes: &mut [u8], offset: usize, data: &[u8]) {
    let start = offset.min(bytes.len());
    let end = (offset + data.len()).min(bytes.len());
    bytes[start..end].copy_from_slice(&data[..end - start]);
}

/// Splits a write at offsets that are multiples of `size`.
fn pieces(offset: usize, data: &[u8], size: usize) -> impl Iterator<Item = (usize, &[u8])> {
    let first = (size - offset % size).min(data.len());
    let (head, rest) = data.split_at(first);
    let rest = rest.chunks(size).enumerate();
    let rest = rest.map(move |(i, piece)| (offset + first + i * size, piece));
    std::iter::once((offset, head)).chain(rest)
}

impl redb::StorageBackend for SimulatedDisk {
    fn len(&self) -> io::Result<u64> {
        let disk = self.disk.lock();
        disk.check_power()?;
        Ok(disk.files[self.file].seen.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.disk.lock().read(self.file, index(offset), out)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.disk
            .lock()
            .change(self.file, Change::SetLength(index(length)))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.lock().sync(self.file)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.disk.lock().change(
            self.file,
            Change::Write {
                offset: index(offset),
                data: data.to_vec(),
            },
        )
    }
}

fn index(offset: u64) -> usize {
    usize::try_from(offset).expect("a simulated disk fits in memory")
}
