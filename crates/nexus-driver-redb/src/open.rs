//! Locks, creates and opens the database file.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use nexus_kernel::Result;
use parking_lot::Mutex;
use redb::backends::FileBackend;
use redb::{Builder, Database, ReadTransaction, ReadableDatabase, StorageBackend};

use crate::checked_file::{Access, CheckedFile, Checks, Usage};
use crate::config::RedbConfig;
use crate::layout::{FACTS, FORMAT_FACT, FORMAT_WITHOUT_WAL, RECENT, ROWS};
use crate::lock::{LastShutdown, Lock};
use crate::write_back::WriteBack;
use crate::{damage, error, page_cache, recovery};

/// An open database, with its lock if it is backed by a file. Dropping it closes the file and then
/// releases the lock.
pub(crate) struct Opened {
    /// `None` once the database is closed.
    db: Option<Database>,
    pub(crate) checks: Arc<Checks>,
    lock: Mutex<Option<Lock>>,
    damaged: AtomicBool,
    readers: Mutex<Weak<Readers>>,
    usage: Arc<Usage>,
    /// The size of the cache, if it is not the configured one.
    cache_bytes: Option<usize>,
    /// After [`reopen`](Self::reopen), keeps the new database from reusing the pages that this one reads.
    pinned: OnceLock<(ReadTransaction, Arc<Readers>)>,
}

/// A handle shared by all readers of one file. After the file is replaced, it keeps the old file
/// open until the last reader is done.
#[derive(Default)]
pub(crate) struct Readers(OnceLock<Arc<Opened>>);

impl Opened {
    fn new(builder: &Builder, checks: Arc<Checks>) -> Result<Self, redb::DatabaseError> {
        let usage = Arc::<Usage>::default();
        let checked = CheckedFile(checks.clone(), usage.clone());
        Ok(Self {
            db: Some(damage::caught(|| builder.create_with_backend(checked))?),
            checks,
            lock: Mutex::default(),
            damaged: AtomicBool::new(false),
            readers: Mutex::default(),
            usage,
            cache_bytes: None,
            pinned: OnceLock::new(),
        })
    }

    /// Returns an upper bound on the memory that the page cache uses.
    pub(crate) fn cached_bytes_max(&self) -> usize {
        let used = self.usage.bytes.load(Ordering::Relaxed);
        used.min(self.cache_bytes.unwrap_or(usize::MAX))
    }

    /// Returns whether only the view and its readers use the database. A second database would not
    /// know which pages the readers of older commits need.
    pub(crate) fn may_reopen(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) == 1 && self.readers.lock().strong_count() == 1
    }

    /// Opens the same file with an empty cache, as a start after a crash would. Afterwards this
    /// database can only read its newest rows.
    pub(crate) fn reopen(&self, cache_bytes: usize) -> Result<Self, redb::Error> {
        // Without a record of the free pages, redb would scan the whole file.
        damage::caught(|| {
            let mut txn = self.db().begin_write()?;
            txn.set_quick_repair(true);
            Ok::<_, redb::Error>(txn.commit()?)
        })?;
        *self.usage.access.write() = Access::Read;
        let mut next = Self::new(
            Builder::new().set_cache_size(cache_bytes),
            self.checks.clone(),
        )?;
        next.cache_bytes = Some(cache_bytes);
        drop(self.pinned.set((next.db().begin_read()?, next.readers())));
        Ok(next)
    }

    pub(crate) fn readers(&self) -> Arc<Readers> {
        let mut known = self.readers.lock();
        let readers = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&readers);
        readers
    }

    /// Passes the lock to the file that has replaced this one.
    pub(crate) fn hand_over(self: &Arc<Self>, next: &Self) {
        *next.lock.lock() = self.lock.lock().take();
        drop(self.readers().0.set(Arc::clone(self)));
    }

    pub(crate) fn db(&self) -> &Database {
        let db = self.db.as_ref();
        db.expect("the database is closed only when it has no other users")
    }

    /// Records that the file is corrupt, so that the next start checks all of it.
    pub(crate) fn note_damage(&self) {
        if !self.damaged.swap(true, Ordering::Relaxed) {
            self.end(LastShutdown::Damaged);
        }
    }

    /// Closes the database. Returns whether it closed cleanly, in which case its cached pages can
    /// be trusted.
    pub(crate) fn close(&mut self) -> bool {
        let Some(db) = self.db.take() else {
            return false;
        };
        if *self.usage.access.read() != Access::Write {
            // redb commits when it closes, and that commit must fail without touching the file.
            *self.usage.access.write() = Access::None;
            drop(damage::caught(|| db.close()));
            return false;
        }
        let closed = damage::caught(|| db.close());
        if let Err(cause) = &closed {
            tracing::warn!(%cause, "the metastore did not close cleanly; it will be checked at the next start");
        }
        let is_well = closed.is_ok() && !self.damaged.load(Ordering::Relaxed);
        if is_well {
            self.end(LastShutdown::Closed);
        }
        is_well
    }

    fn end(&self, how: LastShutdown) {
        self.lock.lock().iter().for_each(|lock| lock.end(how));
    }
}

impl Drop for Opened {
    fn drop(&mut self) {
        self.close();
    }
}

/// Opens the file that `config` names, and creates it if it does not exist.
pub(crate) fn file(config: &RedbConfig) -> Result<Opened> {
    let at = |error: nexus_kernel::Error| error.with("file", config.path.display());
    let (lock, last_shutdown) = Lock::take(&with_suffix(&config.path, ".lock")).map_err(at)?;
    let exists = config.path.try_exists();
    if !exists.map_err(|error| at(error::io(&error)))? {
        // A new store would replace the log, which the missing file needs.
        if with_suffix(&config.path, ".wal").exists() {
            return Err(at(error::missing_database()));
        }
        create(config).map_err(at)?;
    }
    let file = existing(config).map_err(|error| at(error::io(&error)))?;
    // A failure here loses only writes that were never acknowledged as durable.
    let flushed = file.sync_all();
    if let Err(cause) = &flushed {
        tracing::warn!(%cause, "the last unacknowledged writes to the metastore could not be flushed and are lost");
    }
    if last_shutdown != LastShutdown::Closed || flushed.is_err() {
        let dropped = page_cache::drop_pages(&file, &config.path);
        dropped.map_err(|error| at(error::not_on_disk(&error)))?;
    }
    let mut builder = builder(config);
    builder.set_check_integrity_on_open(last_shutdown == LastShutdown::Damaged);
    recovery::follow(&mut builder, file);
    let file = open_file(&config.path).map_err(|error| at(error::io(&error)))?;
    let opened = open_real(&builder, file).map_err(at)?;
    // Clear the shutdown record only now, so that every start reports corruption until the file is
    // replaced.
    lock.begin().map_err(|error| at(error::io(&error)))?;
    *opened.lock.lock() = Some(lock);
    remove_unfinished_copy(&config.path).map_err(|error| at(error::io(&error)))?;
    Ok(opened)
}

/// Removes the file, and the files beside it that hold rows.
pub(crate) fn remove(path: &Path) -> Result<()> {
    let real = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    // The database goes first, because one without its log counts as damaged.
    let beside = [".wal", ".rewritten"].map(|suffix| with_suffix(&real, suffix));
    [path.to_owned()]
        .into_iter()
        .chain(beside)
        .try_for_each(|file| {
            remove_if_there(&file).map_err(|error| error::io(&error).with("file", file.display()))
        })
}

/// Opens a database on `backend`, and initialises it if it is empty.
pub(crate) fn backend(config: &RedbConfig, backend: impl StorageBackend) -> Result<Opened> {
    initialised(open(&builder(config), backend, None)?)
}

/// Creates a database in an empty file.
pub(crate) fn empty_file(config: &RedbConfig, file: File) -> Result<Opened> {
    initialised(open_real(&builder(config), file)?)
}

fn initialised(opened: Opened) -> Result<Opened> {
    if is_blank(opened.db()).map_err(error::storage)? {
        initialise(opened.db()).map_err(error::storage)?;
    }
    Ok(opened)
}

fn open_real(builder: &Builder, file: File) -> Result<Opened> {
    let write_back = WriteBack::of(file.try_clone().map_err(|error| error::io(&error))?);
    let file = FileBackend::new(file).map_err(error::opening)?;
    open(builder, file, write_back)
}

fn open(
    builder: &Builder,
    file: impl StorageBackend,
    write_back: Option<WriteBack>,
) -> Result<Opened> {
    let checks = Checks::of(file, write_back).map_err(|error| error::io(&error))?;
    let opened = Opened::new(builder, checks).map_err(error::opening)?;
    opened.checks.trust().map_err(|error| error::io(&error))?;
    Ok(opened)
}

/// Opens the existing file. It syncs the folder first, because the process that created the file
/// may have stopped before doing so.
fn existing(config: &RedbConfig) -> io::Result<File> {
    File::open(config.folder())?.sync_all()?;
    let file = open_file(&config.path)?;
    if file.metadata()?.len() == 0 {
        // redb would silently create a new database in an empty file.
        return Err(io::Error::new(ErrorKind::InvalidData, "the file is empty"));
    }
    Ok(file)
}

fn open_file(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).open(path)
}

fn builder(config: &RedbConfig) -> Builder {
    let mut builder = Builder::new();
    builder.set_cache_size(config.cache_bytes);
    builder
}

/// Creates the file under a temporary name and renames it, because a half-created file could not be
/// opened after a crash.
fn create(config: &RedbConfig) -> Result<()> {
    let unfinished = with_suffix(&config.path, ".new");
    remove_if_there(&unfinished).map_err(|error| error::io(&error))?;
    let db = builder(config)
        .create(&unfinished)
        .map_err(error::opening)?;
    initialise(&db).map_err(error::storage)?;
    db.close().map_err(error::opening)?;
    fs::rename(&unfinished, &config.path).map_err(|error| error::io(&error))
}

fn initialise(db: &Database) -> Result<(), redb::Error> {
    let txn = db.begin_write()?;
    txn.open_table(ROWS)?;
    txn.open_table(RECENT)?;
    txn.open_table(FACTS)?
        .insert(FORMAT_FACT, FORMAT_WITHOUT_WAL)?;
    Ok(txn.commit()?)
}

fn is_blank(db: &Database) -> Result<bool, redb::Error> {
    Ok(db.begin_read()?.list_tables()?.next().is_none())
}

/// Returns the real path of the file, with symbolic links resolved, and the path of its copy.
pub(crate) fn file_and_copy(path: &Path) -> io::Result<(PathBuf, PathBuf)> {
    let file = path.canonicalize()?;
    let copy = with_suffix(&file, ".rewritten");
    Ok((file, copy))
}

/// Removes a copy that a crash or a failure left behind.
pub(crate) fn remove_unfinished_copy(path: &Path) -> io::Result<()> {
    remove_if_there(&file_and_copy(path)?.1)
}

pub(crate) fn remove_if_there(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}
