//! [`Baseline`]: a copy of a project as the last scan found it. The runs of the project share it, so only files that
//! have changed are copied again. A run links the copies that it needs into its own store.
//!
//! The baseline's folder has the copies, the manifest, a link to the project, and a lock file. While a command is
//! running, that file names its run, and its ctime says when the command was last known to be alive.

use std::collections::{BTreeMap, HashSet};
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nexus_kernel::{Error, Result};
use rustix::fs::FileType;
use sha1::{Digest, Sha1};

use super::locks::lock_within;
use super::manifest::{Item, Manifest, Saved, Stat};
use super::scan::{Found, Scan};
use crate::failure::Context;
use crate::file_state::{self, Content, FileState};
use crate::files::access_lists::AccessLists;
use crate::files::contents::Contents;
use crate::files::{have_same_bytes, real};
use crate::paths::Places;
use crate::stage::Stage;
use crate::{clock, sqlite};

/// The folder of all baselines, inside that of the runs. It is no valid name for a run.
pub(super) const BASELINES: &str = ".baselines";
pub(super) const LOCK: &str = "lock";
pub(super) const PROJECT: &str = "project";
const MANIFEST: &str = "manifest";
const COPIES: &str = "copies";
const SAVE: &str = "save the folder's baseline (set XDG_DATA_HOME to store it elsewhere)";
/// How long the processes of a killed run may take to end.
const LOCK_WAIT: Duration = Duration::from_secs(10);
const SECOND: i64 = 1_000_000_000;

pub(super) struct Baseline {
    project: PathBuf,
    folder: PathBuf,
    pub(super) lock: File,
    pub(super) copies: Contents,
    pub(super) manifest: Manifest,
    /// Whether the manifest is stored.
    pub(super) is_complete: bool,
    bytes_max: u64,
    /// The bytes that may still be copied.
    room: u64,
    /// When the command started, by the filesystem's clock.
    pub(super) started: i64,
}

/// A path that differs from the manifest, with its copy already made.
pub(super) struct Update {
    pub(super) path: PathBuf,
    pub(super) old: Option<Item>,
    pub(super) new: Option<Item>,
    pub(super) found: Option<Found>,
}

impl Update {
    /// Returns whether only the ctime of a directory differs, as that of `.git` does after each `git status`. Reading
    /// its access control lists again in the next scan is cheaper than writing the manifest.
    fn only_touches_directory(&self) -> bool {
        let Some((old, new)) = self.old.as_ref().zip(self.new.as_ref()) else {
            return false;
        };
        let changed = old.stat.changed;
        old.stat.is_directory()
            && old.saved == new.saved
            && old.stat
                == Stat {
                    changed,
                    ..new.stat
                }
    }
}

pub(super) fn folder_of(places: &Places, project: &Path) -> PathBuf {
    let hash = Sha1::digest(project.as_os_str().as_bytes());
    let name = hash.iter().take(16);
    let name = name.fold(0_u128, |name, byte| (name << 8) | u128::from(*byte));
    places.runs.join(BASELINES).join(format!("{name:032x}"))
}

/// Returns the run whose command has started but not ended properly, and the time of that start.
pub(super) fn owner_of(folder: &Path) -> Option<(String, i64)> {
    let text = fs::read_to_string(folder.join(LOCK)).ok()?;
    let (name, started) = text.split_once(' ')?;
    Some((name.to_owned(), started.parse().ok()?))
}

fn lock(folder: &Path) -> io::Result<File> {
    loop {
        let mut builder = DirBuilder::new();
        builder
            .recursive(true)
            .mode(0o700)
            .create(folder.join(COPIES))?;
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(folder.join(LOCK))?;
        lock_within(LOCK_WAIT, || file.try_lock()).map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::other("another run in place is using it"),
            TryLockError::Error(error) => error,
        })?;
        // The baseline may have been collected meanwhile.
        let ino = file.metadata()?.ino();
        if fs::metadata(folder.join(LOCK)).is_ok_and(|it| it.ino() == ino) {
            return Ok(file);
        }
    }
}

impl Baseline {
    /// Locks and reads the baseline of a project. One that is missing or damaged is empty.
    pub(super) fn open(places: &Places, project: &Path, bytes_max: u64) -> Result<Self> {
        let folder = folder_of(places, project);
        let lock = lock(&folder).could_not("open the folder's baseline", &folder)?;
        // The link usually exists. Without it, the baseline is only collected early.
        let _ = symlink(project, folder.join(PROJECT));
        let bytes = real::present(fs::read(folder.join(MANIFEST)));
        let bytes = bytes.could_not("read the folder's baseline", &folder)?;
        let manifest = bytes.and_then(|bytes| Manifest::decode(&bytes));
        let owner = owner_of(&folder);
        let mut baseline = Self {
            project: project.to_owned(),
            copies: Contents::new(folder.join(COPIES)),
            folder,
            lock,
            is_complete: manifest.is_some(),
            manifest: manifest.unwrap_or_default(),
            bytes_max,
            room: bytes_max,
            started: owner.as_ref().map_or(0, |(_, started)| *started),
        };
        let last = baseline.manifest.items().filter_map(Item::content).max();
        baseline.copies.reserve(last.unwrap_or(0));
        if owner.is_some() || !baseline.is_complete {
            baseline.sweep();
        }
        Ok(baseline)
    }

    /// Removes the copies that an interrupted scan has left. Any that stay only occupy space.
    fn sweep(&self) {
        let used: HashSet<Content> = self.manifest.items().filter_map(Item::content).collect();
        let entries = fs::read_dir(self.copies.folder());
        for entry in entries.into_iter().flatten().flatten() {
            let content = entry.file_name().to_string_lossy().parse::<Content>();
            if !content.is_ok_and(|it| used.contains(&it)) {
                let path = entry.path();
                let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
            }
        }
    }

    /// Brings the baseline up to date before a command of a run.
    pub(super) fn start(&mut self, run: &str, stage: &Stage) -> Result<()> {
        self.started = self.time()?;
        let owner = format!("{run} {}", self.started);
        let written = self
            .lock
            .set_len(0)
            .and_then(|()| self.lock.write_all_at(owner.as_bytes(), 0))
            .and_then(|()| self.lock.sync_all());
        written.could_not(SAVE, &self.folder)?;
        let saved = self.compare(Some(stage));
        let (updates, _) = saved.inspect_err(|_| self.sweep())?;
        self.room = self.bytes_max;
        self.commit(updates)
    }

    /// Notes that the command is still running.
    pub(super) fn touch(&self) {
        // An older time only makes a drop after a crash more cautious.
        let _ = self.lock.set_modified(clock::time(clock::now()));
    }

    pub(super) fn last_alive(&self) -> Result<i64> {
        let found = self.lock.metadata().map(|it| file_state::changed(&it));
        found.could_not("read the folder's baseline", &self.folder)
    }

    /// Notes that the run has recorded all that its command did.
    pub(super) fn release(self) {
        // If this fails, the next command finds that the run needs nothing.
        let _ = self.lock.set_len(0);
    }

    fn time(&self) -> Result<i64> {
        self.copies.filesystem_time().could_not(SAVE, &self.folder)
    }

    /// Scans the project, and copies the files that differ. Returns the updates, sorted by path, and the directories
    /// that could not be listed. See [`Scan::before_command`].
    pub(super) fn compare(
        &mut self,
        before_command: Option<&Stage>,
    ) -> Result<(Vec<Update>, Vec<PathBuf>)> {
        let (time, is_start) = (self.time()?, before_command.is_some());
        let scan = Scan {
            manifest: &self.manifest,
            bytes_max: self.bytes_max,
            before_command,
        };
        let mut findings = scan.run(&self.project)?;
        if is_start && findings.bytes > self.bytes_max {
            let message = "this folder is too large for a run in place; raise --max-baseline, or name \
                 its large directories in .gitignore, which leaves them unprotected";
            return Err(Error::limit(message)
                .with("bytes", findings.bytes)
                .with("limit", self.bytes_max));
        }
        self.add_databases(&mut findings.differences);
        let (first, mut updates) = (self.copies.next(), Vec::new());
        for (path, found) in findings.differences {
            let old = self.manifest.get(&path).cloned();
            let mut new = None;
            if let Some(found) = &found {
                let saved = match self.save(&path, found, old.as_ref()) {
                    // During a command, a change must be recorded even without its content.
                    Err(error) if !(is_start && is_full(&error)) => Saved::Nothing,
                    saved => saved.could_not(SAVE, &path)?,
                };
                new = Some(item(found.stat, saved, time));
            }
            updates.push(Update {
                path,
                old,
                new,
                found,
            });
        }
        if self.copies.next() > first {
            let flushed = self.copies.flush_from(first);
            flushed.could_not(SAVE, &self.folder)?;
        }
        Ok((updates, findings.unreadable))
    }

    /// Adds the databases of which only a log has changed, with the ctime of that log.
    fn add_databases(&self, differences: &mut BTreeMap<PathBuf, Option<Found>>) {
        let mut databases = BTreeMap::<PathBuf, i64>::new();
        for (log, found) in &*differences {
            if let Some(database) = sqlite::database_of(log) {
                let changed = databases.entry(database.to_owned()).or_default();
                *changed = found.map_or(0, |it| it.stat.changed).max(*changed);
            }
        }
        for (database, changed) in databases {
            if let Some(item) = self.manifest.get(&database).filter(|it| it.stat.is_file()) {
                differences.entry(database).or_insert(Some(Found {
                    stat: Stat {
                        changed,
                        ..item.stat
                    },
                    is_wanted: item.is_protected(),
                    born: None,
                }));
            }
        }
    }

    fn save(&mut self, path: &Path, found: &Found, old: Option<&Item>) -> io::Result<Saved> {
        let is_database = |path: &Path| real::open(path).is_ok_and(|it| sqlite::has_header(&it));
        let size = found.stat.size;
        match found.stat.kind() {
            FileType::RegularFile if sqlite::database_of(path).is_some_and(is_database) => {
                return Ok(Saved::Log);
            }
            _ if !found.is_wanted => return Ok(Saved::Nothing),
            FileType::RegularFile => {}
            FileType::Symlink => return fs::read_link(path).map(Saved::Link),
            FileType::Directory => return Ok(Saved::Directory(AccessLists::of(path, true).into())),
            _ => return Ok(Saved::Plain),
        }
        let is_database = sqlite::is_database(path, size);
        let list = AccessLists::of(path, false).access.into();
        if let Some(copy) = old
            .filter(|it| it.stat.size == size)
            .and_then(Item::content)
            && !is_database
            && let Ok(earlier) = self.copies.open(copy)
            && have_same_bytes(earlier, real::open(path)?)?
        {
            return Ok(Saved::File(copy, list));
        }
        let Some(room) = self.room.checked_sub(size) else {
            return Ok(Saved::Nothing);
        };
        self.room = room;
        let copy = match is_database {
            true => self.copy_database(path)?,
            false => self.copies.copy(&real::open(path)?)?,
        };
        Ok(Saved::File(copy, list))
    }

    /// Copies a database as one file, with its logs applied.
    fn copy_database(&self, database: &Path) -> io::Result<Content> {
        let files = self.copies.copy_database(database)?;
        let folded = self.copies.fold(database, |file| {
            let (_, entry) = files.iter().find(|(path, _)| path == file)?;
            entry.now.clone()
        });
        let whole = folded.map(|state| state.as_ref().and_then(FileState::content));
        let parts = files.iter().filter_map(|it| it.1.now.as_ref()?.content());
        for part in parts.filter(|part| !matches!(&whole, Ok(Some(it)) if it == part)) {
            self.copies.remove(part);
        }
        whole?.ok_or_else(|| ErrorKind::NotFound.into())
    }

    /// Stores the updates in the manifest, and removes the copies that they replace.
    pub(super) fn commit(&mut self, updates: Vec<Update>) -> Result<()> {
        for update in &updates {
            self.manifest.set(&update.path, update.new.clone());
        }
        if self.is_complete && updates.iter().all(Update::only_touches_directory) {
            return Ok(());
        }
        let write = || -> io::Result<()> {
            let draft = self.folder.join("manifest.new");
            let mut file = File::create(&draft)?;
            file.write_all(&self.manifest.encode())?;
            file.sync_all()?;
            fs::rename(draft, self.folder.join(MANIFEST))?;
            File::open(&self.folder)?.sync_all()
        };
        write().could_not(SAVE, &self.folder)?;
        self.is_complete = true;
        for update in updates {
            let [old, new] = [update.old, update.new].map(|item| item?.content());
            if let Some(replaced) = old.filter(|_| old != new) {
                self.copies.remove(replaced);
            }
        }
        Ok(())
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

/// Applies git's rule for racily clean files. A file that is as recent as the scan can change again without getting
/// a new ctime, so its ctime is not stored, and the next scan compares its content.
fn item(mut stat: Stat, saved: Saved, scanned: i64) -> Item {
    // Some filesystems count in whole seconds, or in pairs of them.
    let tick = if stat.changed % SECOND == 0 {
        2 * SECOND
    } else {
        0
    };
    if stat.changed >= scanned - tick || saved == Saved::Nothing {
        stat.changed = 0;
    }
    Item { stat, saved }
}
