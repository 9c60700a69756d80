//! Finds what the folder has. Threads share the directories of each depth, and read only the files
//! whose stamps have changed.

use std::ffi::{OsStr, OsString};
use std::fs::{self, DirEntry, File};
use std::io::{self, ErrorKind, Read};
use std::num::NonZero;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use ignore::gitignore::{Gitignore, GitignoreBuilder};
use nexus_client::Result;
use nexus_text::sqlite;
use nexus_types::{Etag, HashAlgorithm};

use super::attributes;
use super::disk::{Disk, hash, on_disk};
use super::names::{PART, RULE_FILES, STATE_FOLDER, is_reserved, stays_inside};
use super::tree::{DiskId, Entry, Item, Reason, Stamp, Tree, ancestors, child};
use crate::os;
use crate::transfer::is_data_folder;

const THREADS_MAX: usize = 16;
/// How often a file is read while it keeps changing.
const READS_MAX: usize = 3;

/// What a scan returns, besides the local items in the tree.
#[derive(Default)]
pub(crate) struct Scanned {
    /// The outermost paths that are ignored.
    pub(crate) ignored: Vec<String>,
    /// Whether an unchanged file has a new stamp, which is worth storing.
    pub(crate) has_new_stamps: bool,
}

struct Scanner<'a> {
    disk: &'a Disk,
    tree: &'a Tree,
    includes_ignored: bool,
    /// The hash algorithm for new files.
    algorithm: HashAlgorithm,
    /// The filesystem's time before the first file was read.
    now: OnceLock<i64>,
}

#[derive(Clone, Default)]
struct Directory {
    path: String,
    /// The patterns of this directory and those above it, outermost first.
    rules: Vec<Arc<Gitignore>>,
    is_ignored: bool,
}

#[derive(Default)]
struct Findings {
    /// Everything except the files whose stamps are unchanged.
    found: Vec<(String, Item, Option<Stamp>)>,
    ids: Vec<(String, DiskId)>,
    ignored: Vec<String>,
    next: Vec<Directory>,
}

impl Findings {
    fn skip(&mut self, path: String, reason: Reason) {
        self.found.push((path, Item::Skipped(reason), None));
    }

    fn unreadable(&mut self, path: String, error: &io::Error) {
        match error.kind() {
            ErrorKind::NotFound => self.skip(path, Reason::Changing),
            _ => self.skip(path, Reason::Unreadable),
        }
    }

    fn add(&mut self, other: Self) {
        self.found.extend(other.found);
        self.ids.extend(other.ids);
        self.ignored.extend(other.ignored);
        self.next.extend(other.next);
    }
}

/// Sets the local item of every entry.
pub(super) fn scan(disk: &Disk, tree: &mut Tree, includes_ignored: bool) -> Result<Scanned> {
    let any = tree.values().find_map(|entry| entry.remote?.etag());
    let scanner = Scanner {
        disk,
        tree: &*tree,
        includes_ignored,
        algorithm: any.map(|etag| etag.algorithm).unwrap_or_default(),
        now: OnceLock::new(),
    };
    let mut all = Findings::default();
    match scanner.visit(Directory::default(), &mut all) {
        // A dry run of a clone has not created the folder.
        Err(error) if error.kind() == ErrorKind::NotFound && disk.is_dry_run() => {}
        visited => visited.map_err(|error| on_disk(&disk.place(""), &error))?,
    }
    while !all.next.is_empty() {
        let level = std::mem::take(&mut all.next);
        all.add(scanner.visit_all(&level));
    }
    let now = scanner.now.get().copied().unwrap_or(i64::MIN);
    let has_new_stamps = record(tree, all.found, now);
    for (path, id) in all.ids {
        if let Some(entry) = tree.get_mut(&path) {
            entry.local_id = entry.local.and(Some(id));
        }
    }
    tree.retain(|_, entry| {
        if entry.local.is_none() && entry.remote == Some(Item::Skipped(Reason::Hidden)) {
            entry.remote = None;
        }
        let known = entry.base.or(entry.remote).and_then(Item::executable);
        if !disk.filesystem.has_modes {
            let executable = known.unwrap_or_default();
            entry.local = entry.local.map(|it| it.with_executable(executable));
        }
        !entry.is_empty()
    });
    Ok(Scanned {
        ignored: all.ignored,
        has_new_stamps,
    })
}

fn record(tree: &mut Tree, found: Vec<(String, Item, Option<Stamp>)>, now: i64) -> bool {
    for entry in tree.values_mut() {
        entry.local_id = None;
        if !std::mem::take(entry.is_seen.get_mut()) {
            entry.set_unstamped(None);
        }
    }
    let mut has_new_stamps = false;
    for (path, item, stamp) in found {
        // A new directory counts only if it is empty or has something that is not ignored.
        for above in ancestors(&path) {
            if tree.get(above).is_some_and(|entry| entry.local.is_some()) {
                break;
            }
            tree.entry(above.to_owned()).or_default().local = Some(Item::Directory);
        }
        let entry = tree.entry(path).or_default();
        entry.set_local(Some(item), stamp, now);
        has_new_stamps |= entry.is_settled && entry.base.and_then(Item::etag) == item.etag();
    }
    has_new_stamps
}

impl Scanner<'_> {
    fn visit_all(&self, level: &[Directory]) -> Findings {
        let next = AtomicUsize::new(0);
        let work = || {
            let mut findings = Findings::default();
            while let Some(directory) = level.get(next.fetch_add(1, Ordering::Relaxed)) {
                if let Err(error) = self.visit(directory.clone(), &mut findings) {
                    findings.unreadable(directory.path.clone(), &error);
                }
            }
            findings
        };
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        std::thread::scope(|scope| {
            let helpers = 1..cores.min(THREADS_MAX).min(level.len());
            let helpers: Vec<_> = helpers.map(|_| scope.spawn(work)).collect();
            let mut all = work();
            for helper in helpers {
                let findings = helper.join();
                all.add(findings.unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            }
            all
        })
    }

    fn visit(&self, mut directory: Directory, out: &mut Findings) -> io::Result<()> {
        let place = self.disk.place(&directory.path);
        let entries = fs::read_dir(&place)?.collect::<io::Result<Vec<_>>>()?;
        let names: Vec<OsString> = entries.iter().map(DirEntry::file_name).collect();
        if !self.includes_ignored {
            directory.rules.extend(rules_in(&place, &names)?);
        }
        let databases = open_databases(&place, &names);
        // A directory that has only the downloads of a killed pass is empty.
        let mut counts = names
            .iter()
            .all(|it| it.to_string_lossy().starts_with(PART));
        for (entry, name) in entries.iter().zip(&names) {
            let text = name.to_string_lossy();
            let path = self.spelled(&directory.path, &text);
            if is_reserved(&text) {
                if text.starts_with(PART) && !self.disk.is_dry_run() {
                    // A pass that was killed has left this download.
                    let _ = fs::remove_file(entry.path());
                } else if path != STATE_FOLDER {
                    out.ignored.push(path);
                }
                continue;
            }
            let refusal = match name.to_str() {
                None => Some(Reason::NotUnicode),
                Some(name) => databases
                    .contains(&sqlite::database_of(name))
                    .then_some(Reason::Database),
            };
            match self.examine(&directory, entry, &path, refusal, out) {
                Ok(is_unchanged) => counts |= is_unchanged,
                // A temporary file has come and gone.
                Err(error)
                    if error.kind() == ErrorKind::NotFound && !self.tree.contains_key(&path) => {}
                Err(error) => out.unreadable(path, &error),
            }
        }
        if counts && !directory.path.is_empty() {
            out.found.push((directory.path, Item::Directory, None));
        }
        Ok(())
    }

    /// Returns the path of a name as the node spells it. Some filesystems decompose the letters of a name.
    fn spelled(&self, directory: &str, name: &str) -> String {
        let path = child(directory, name);
        let others = self.disk.filesystem.spellings(name);
        if others.is_empty() || self.tree.contains_key(&path) {
            return path;
        }
        let mut others = others.iter().map(|other| child(directory, other));
        others
            .find(|other| self.tree.contains_key(other))
            .unwrap_or(path)
    }

    /// Examines one name, and returns whether it is a file with an unchanged stamp.
    fn examine(
        &self,
        directory: &Directory,
        entry: &DirEntry,
        path: &str,
        refusal: Option<Reason>,
        out: &mut Findings,
    ) -> io::Result<bool> {
        let known = self.tree.get(path);
        let (base, remote) = known.map_or((None, None), |it| (it.base, it.remote));
        let is_directory = entry.file_type()?.is_dir();
        // As in git, patterns do not apply to what is tracked.
        let is_ignored = !self.includes_ignored
            && (is_directory || base.is_none())
            && directory.ignores(&entry.path(), is_directory);
        let is_new = base.is_none() && remote.is_none();
        if is_ignored && is_new {
            out.ignored.push(path.to_owned());
            return Ok(false);
        }
        let (item, stamp) = match refusal {
            Some(reason) => (Item::Skipped(reason), None),
            None if is_directory && is_new && is_data_folder(&entry.path()) => {
                (Item::Skipped(Reason::DataFolder), None)
            }
            None if is_directory => (Item::Directory, None),
            None if !is_ignored && is_unchanged(known, entry)? => return Ok(true),
            None => self.read(path, &entry.path(), base.or(remote))?,
        };
        let is_other = remote.is_none_or(|it| it.etag() != item.etag());
        if is_ignored && base.is_none() && is_other {
            out.skip(path.to_owned(), Reason::Ignored);
            return Ok(false);
        }
        if item == Item::Directory {
            let id = os::directory_id(&entry.path());
            out.ids.extend(id.map(|id| (path.to_owned(), id)));
            out.next.push(Directory {
                path: path.to_owned(),
                rules: directory.rules.clone(),
                is_ignored,
            });
        }
        if item != Item::Directory || !is_new {
            out.found.push((path.to_owned(), item, stamp));
        }
        Ok(false)
    }

    /// Hashes a file or the target of a link, with the algorithm of the item that it is compared with.
    fn read(
        &self,
        path: &str,
        place: &Path,
        like: Option<Item>,
    ) -> io::Result<(Item, Option<Stamp>)> {
        self.now.get_or_init(|| self.disk.now());
        let algorithm = like.and_then(Item::etag).map(|etag| etag.algorithm);
        let algorithm = algorithm.unwrap_or(self.algorithm);
        for _ in 0..READS_MAX {
            let before = fs::symlink_metadata(place)?;
            let item = if before.is_file() {
                Item::File {
                    etag: hash(place, before.len(), algorithm)?,
                    executable: attributes::is_executable(&before),
                }
            } else if before.is_symlink() {
                match fs::read_link(place)?.to_str() {
                    Some(target) if stays_inside(path, target) => {
                        Item::Link(Etag::of(algorithm, target.as_bytes()))
                    }
                    Some(_) => Item::Skipped(Reason::LinkOutside),
                    None => Item::Skipped(Reason::NotUnicode),
                }
            } else {
                Item::Skipped(Reason::Special)
            };
            let stamp = attributes::stamp(&before);
            if attributes::stamp(&fs::symlink_metadata(place)?) == stamp {
                return Ok((item, item.etag().map(|_| stamp)));
            }
        }
        Ok((Item::Skipped(Reason::Changing), None))
    }
}

fn is_unchanged(known: Option<&Entry>, entry: &DirEntry) -> io::Result<bool> {
    let Some(known) = known.filter(|it| it.is_settled) else {
        return Ok(false);
    };
    let is_same = known.stamp == Some(attributes::stamp(&entry.metadata()?));
    known.is_seen.store(is_same, Ordering::Relaxed);
    Ok(is_same)
}

impl Directory {
    fn ignores(&self, place: &Path, is_directory: bool) -> bool {
        let rules = self.rules.iter().rev();
        let mut matches = rules.map(|it| it.matched(place, is_directory));
        self.is_ignored
            || matches
                .find(|it| !it.is_none())
                .map_or_else(|| !is_directory && is_scratch(place), |it| it.is_ignore())
    }
}

/// Returns whether a file is one that an editor or a file manager keeps for itself.
fn is_scratch(place: &Path) -> bool {
    let name = place
        .file_name()
        .and_then(OsStr::to_str)
        .unwrap_or_default();
    let is_swap = matches!(name.as_bytes(), [.., b'.', b's', b'w', b'a'..=b'p']);
    (is_swap && name.starts_with('.'))
        || name == ".DS_Store"
        || name.starts_with(".#")
        || name.starts_with("~$")
        || (name.starts_with(".~lock.") && name.ends_with('#'))
        // Vim tests a directory with an empty file of this name.
        || (name == "4913" && fs::symlink_metadata(place).is_ok_and(|it| it.len() == 0))
}

/// Reads a directory's patterns. If that fails, nothing in it is sent, because it could be a secret.
fn rules_in(place: &Path, names: &[OsString]) -> io::Result<Option<Arc<Gitignore>>> {
    let mut rules = None;
    for name in RULE_FILES {
        if names.iter().any(|it| it == name) && place.join(name).is_file() {
            let rules = rules.get_or_insert_with(|| GitignoreBuilder::new(place));
            let bytes = fs::read(place.join(name))?;
            let text = String::from_utf8_lossy(&bytes);
            for line in text.trim_start_matches('\u{feff}').lines() {
                // Git also skips a pattern that is not valid.
                let _ = rules.add_line(None, line);
            }
        }
    }
    let built = rules.map(|it| it.build()).transpose();
    Ok(built.map_err(io::Error::other)?.map(Arc::new))
}

/// Returns the names of the SQLite databases that have a log.
fn open_databases<'a>(place: &Path, names: &'a [OsString]) -> Vec<&'a str> {
    let mut databases = Vec::new();
    for name in names.iter().filter_map(|name| name.to_str()) {
        if let Some(database) = sqlite::LOGS.iter().find_map(|it| name.strip_suffix(*it)) {
            let (file, mut start) = (place.join(database), [0; sqlite::HEADER.len()]);
            if !file.is_symlink()
                && file.is_file()
                && File::open(file).is_ok_and(|mut it| it.read_exact(&mut start).is_ok())
                && start == sqlite::HEADER
            {
                databases.push(database);
            }
        }
    }
    databases
}
