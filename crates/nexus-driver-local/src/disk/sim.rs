//! A simulated disk for crash tests, which can lose unsynced data and inject faults.
//!
//! On power loss, any combination of unsynced changes may be lost: whole writes or single sectors
//! of a file, and individual changes to a directory. Only three guarantees hold: changes to one
//! name are applied in order, a rename is atomic, and a lost directory has no entries. Every
//! journalling filesystem provides these.
//!
//! Data whose write-back fails is lost as it is on Linux. See [`DiskFault::SyncFails`], `errseq_t`
//! in the kernel's documentation, and Rebello and others, "Can Applications Recover from fsync
//! Failures?", ATC 2020.

use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use nexus_kernel::Timestamp;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use rustix::io::Errno;

use super::{Access, Disk, DiskFile, FileStat, FilesystemSync, Item, parent};
use crate::record::HEADER_BYTES;

mod power;
mod state;

pub use power::Power;
use state::{Change, Inode, Node, State};

/// A fault that can be injected into a simulated disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiskFault {
    /// The disk works normally.
    #[default]
    None,
    /// The disk has no free space.
    Full,
    /// Writes fail after half of their bytes.
    WriteFails,
    /// Writes fail at random, after any number of their bytes.
    SomeWritesFail,
    /// All write-back fails, although the data stays readable until the machine stops. The next
    /// flush of a file that was already open reports the error once, and later flushes report
    /// success.
    SyncFails,
    /// Write-back fails at random, and any part of the data may have reached the disk.
    SomeSyncsFail,
    /// Flushing a directory fails, and its changes are lost on power loss.
    SyncDirFails,
    /// Flushing a file does nothing but reports success.
    SyncLies,
    /// Flushing a directory does nothing but reports success.
    SyncDirLies,
    /// Flushing the whole disk does nothing but reports success.
    SyncAllLies,
}

/// A simulated disk in memory. Clones refer to the same disk.
#[derive(Clone, Debug)]
pub struct SimDisk(Arc<Mutex<State>>);

impl Default for SimDisk {
    fn default() -> Self {
        Self::new()
    }
}

impl SimDisk {
    /// Creates an empty disk.
    #[must_use]
    pub fn new() -> Self {
        Self::of(State::new())
    }

    /// Connects the disk to a shared power supply, so that it stops together with the other disks
    /// on that supply.
    #[must_use]
    pub fn powered_by(self, power: &Power) -> Self {
        self.0.lock().power = power.clone();
        self
    }

    /// Stops flushes of the whole disk from reporting write-back errors, as on overlayfs.
    #[must_use]
    pub fn that_hides_losses(self) -> Self {
        self.0.lock().reports_errors = false;
        self
    }

    fn of(state: State) -> Self {
        Self(Arc::new(Mutex::new(state)))
    }

    /// Returns the number of operations so far that modified or flushed something.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.0.lock().power.operations()
    }

    /// Allows `operations` more operations, then cuts the power at the next one.
    pub fn power_off_after(&self, operations: u64) {
        self.0.lock().power.off_after(operations);
    }

    /// Returns whether the power is off.
    #[must_use]
    pub fn is_off(&self) -> bool {
        self.0.lock().power.is_off()
    }

    /// Sets the number of free bytes that the disk reports.
    pub fn set_free(&self, bytes: u64) {
        self.0.lock().free = bytes;
    }

    /// Sets the fault to inject. A restart clears it.
    pub fn set_trouble(&self, trouble: DiskFault) {
        self.0.lock().trouble = trouble;
    }

    /// Returns the disk as it would be after power loss, with all synced data and a random part of
    /// the rest.
    #[must_use]
    pub fn after_power_loss(&self, seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let mut state = self.0.lock().clone();
        state.lose(&mut random);
        state.restart();
        Self::of(state)
    }

    /// Returns the disk as it would be after the process was killed, with the machine still
    /// running.
    #[must_use]
    pub fn after_kill(&self) -> Self {
        let mut state = self.0.lock().clone();
        state.restart();
        Self::of(state)
    }

    /// Durably flips one bit in the byte at offset `at` of a file.
    ///
    /// # Panics
    ///
    /// Panics if the file does not exist.
    pub fn damage(&self, path: &str, at: usize) {
        let mut state = self.0.lock();
        let inode = state.find(path).expect("the file to damage exists");
        let file = state.file_mut(inode).expect("it is a file");
        file.now[at] ^= 1;
        file.durable[at] = file.now[at];
    }

    fn file(&self, inode: Inode, heard: u64) -> Arc<dyn DiskFile> {
        Arc::new(SimFile {
            disk: self.clone(),
            inode,
            heard: AtomicU64::new(heard),
        })
    }
}

impl Disk for SimDisk {
    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.0.lock();
        state.begin_growing()?;
        if state.find(path).is_ok() {
            return Err(Errno::EXIST.into());
        }
        let inode = state.add(Node::file());
        state.link(path, inode)?;
        drop(state);
        Ok(self.file(inode, 0))
    }

    fn open(&self, path: &str, _access: Access) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.0.lock();
        let inode = state.find(path)?;
        let heard = state.file_mut(inode)?.failures;
        drop(state);
        Ok(self.file(inode, heard))
    }

    fn facts(&self, path: &str) -> io::Result<FileStat> {
        let mut state = self.0.lock();
        let inode = state.find(path)?;
        Ok(state.file_mut(inode)?.facts())
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        let mut state = self.0.lock();
        if state.find(path).is_ok() {
            return Ok(());
        }
        state.begin_growing()?;
        let inode = state.add(Node::dir());
        state.link(path, inode)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.0.lock();
        state.begin()?;
        let inode = state.find(from)?;
        let (from, to) = (state.name(from)?, state.name(to)?);
        state.change(Change {
            unlink: Some(from),
            link: Some((to, inode)),
        });
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let mut state = self.0.lock();
        state.begin()?;
        state.find(path)?;
        let name = state.name(path)?;
        state.change(Change {
            unlink: Some(name),
            link: None,
        });
        Ok(())
    }

    fn list(&self, dir: &str) -> io::Result<Vec<Item>> {
        let state = self.0.lock();
        let inode = state.find(dir)?;
        let items = state.dir(inode)?.now.iter().map(|(name, inode)| Item {
            name: name.clone(),
            is_dir: state.dir(*inode).is_ok(),
        });
        Ok(items.collect())
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        let mut state = self.0.lock();
        state.begin()?;
        let inode = state.find(dir)?;
        match state.trouble {
            DiskFault::SyncDirLies => Ok(()),
            DiskFault::SyncDirFails => {
                state.drop_changes(|change| change.touches(inode));
                Err(Errno::IO.into())
            }
            _ => {
                state.keep_changes(|change| change.touches(inode));
                Ok(())
            }
        }
    }

    fn sync_each(&self, files: &[Arc<dyn DiskFile>], dirs: &[&str]) -> Vec<io::Result<()>> {
        let files = files.iter().map(|file| file.sync());
        files
            .chain(dirs.iter().map(|dir| self.sync_dir(dir)))
            .collect()
    }

    fn filesystem_sync(&self) -> io::Result<Box<dyn FilesystemSync>> {
        let heard = self.0.lock().failures();
        Ok(Box::new(SimFilesystemSync {
            disk: self.clone(),
            heard: AtomicU64::new(heard),
        }))
    }

    fn free(&self) -> io::Result<u64> {
        Ok(self.0.lock().free)
    }

    fn files_open_max(&self) -> usize {
        usize::MAX
    }
}

#[derive(Debug)]
struct SimFilesystemSync {
    disk: SimDisk,
    /// The number of write-back errors that this listener has reported or that preceded its
    /// creation.
    heard: AtomicU64,
}

impl FilesystemSync for SimFilesystemSync {
    fn sync_all(&self) -> io::Result<()> {
        let mut state = self.disk.0.lock();
        state.begin()?;
        if state.trouble == DiskFault::SyncAllLies {
            return Ok(());
        }
        state.keep_changes(|_| true);
        state.write_back_all();
        let failures = state.failures();
        let is_news = self.heard.swap(failures, Ordering::Relaxed) < failures;
        match is_news && state.reports_errors {
            true => Err(Errno::IO.into()),
            false => Ok(()),
        }
    }

    fn reports_all_errors(&self) -> bool {
        self.disk.0.lock().reports_errors
    }
}

#[derive(Debug)]
struct SimFile {
    disk: SimDisk,
    inode: Inode,
    /// The number of the file's write-back errors that this descriptor has reported or that
    /// preceded its opening.
    heard: AtomicU64,
}

impl DiskFile for SimFile {
    fn write_at(&self, pieces: &mut [IoSlice<'_>], at: u64) -> io::Result<()> {
        let bytes = Vec::from_iter(pieces.iter().map(|piece| &**piece)).concat();
        let mut state = self.disk.0.lock();
        let was_off = state.power.is_off();
        let begun = state.begin();
        let trouble = state.trouble;
        let file = state.file_mut(self.inode)?;
        if begun.is_err() && !was_off {
            // The power fails during the write, so any part of it may reach the disk.
            file.write(at, bytes);
            return begun;
        }
        begun?;
        if trouble == DiskFault::Full && at + bytes.len() as u64 > file.reserved {
            return Err(Errno::NOSPC.into());
        }
        let written = written_before_failing(trouble, &bytes, at);
        file.write(at, bytes[..written.unwrap_or(bytes.len())].to_vec());
        written.map_or(Ok(()), |_| Err(Errno::IO.into()))
    }

    fn read_at(&self, at: u64, length: usize) -> io::Result<Bytes> {
        let mut state = self.disk.0.lock();
        let file = state.file_mut(self.inode)?;
        let start = file
            .now
            .len()
            .min(usize::try_from(at).expect("files are small here"));
        let end = file.now.len().min(start + length);
        Ok(Bytes::copy_from_slice(&file.now[start..end]))
    }

    fn read_at_once(&self, at: u64, length: usize) -> Option<Bytes> {
        let bytes = self.read_at(at, length).ok()?;
        (bytes.len() == length).then_some(bytes)
    }

    fn reserve(&self, length: u64) -> io::Result<()> {
        let mut state = self.disk.0.lock();
        state.begin_growing()?;
        let file = state.file_mut(self.inode)?;
        file.reserved = length;
        let now = file.now.len();
        let length = usize::try_from(length).expect("files are small here");
        file.write(now as u64, vec![0; length.saturating_sub(now)]);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.disk.0.lock();
        state.begin()?;
        if state.trouble == DiskFault::SyncLies {
            return Ok(());
        }
        let failures = state.write_back(self.inode)?;
        if self.heard.swap(failures, Ordering::Relaxed) < failures {
            return Err(Errno::IO.into());
        }
        Ok(())
    }

    fn facts(&self) -> io::Result<FileStat> {
        Ok(self.disk.0.lock().file_mut(self.inode)?.facts())
    }

    fn local(&self) -> io::Result<Option<File>> {
        Ok(None)
    }

    fn date(&self, modified: Timestamp) -> io::Result<()> {
        let mut state = self.disk.0.lock();
        state.begin()?;
        state.file_mut(self.inode)?.modified = modified;
        Ok(())
    }
}

/// Returns how many bytes of a write succeed before the injected fault, or `None` if the write does
/// not fail.
fn written_before_failing(trouble: DiskFault, bytes: &[u8], at: u64) -> Option<usize> {
    match trouble {
        DiskFault::WriteFails => (bytes.len() > HEADER_BYTES).then_some(bytes.len() / 2),
        DiskFault::SomeWritesFail => {
            let mut random = StdRng::seed_from_u64(at ^ u64::from(crc32fast::hash(bytes)));
            let fails = random.random_ratio(1, 5);
            fails.then(|| random.random_range(0..=bytes.len()))
        }
        _ => None,
    }
}
