//! Gives a run one consistent view of a repository.
//!
//! Copying the state files is not enough. After a commit or a checkout outside, the real files no
//! longer match the run's `HEAD`, and the run's next `git commit -a` would commit the difference. The
//! run is therefore shown the versions of those files that its `HEAD` had. All of this is staged as
//! entries whose two states are equal, so it never counts as a change, and is the base of a later merge.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, BufRead, ErrorKind, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, Instant};

use nexus_kernel::Result;

use super::layout::{self, Checkout, Pin, Repository, StateFiles, is_lock_file};
use super::scratch::{Git, Scratch, as_text};
use crate::clock;
use crate::failure::Context;
use crate::file_state::{self, Body, FileState, is_directory};
use crate::files::real;
use crate::journal::Record;
use crate::paths::parent;
use crate::run::Run;
use crate::stage::{Entry, Set};

/// How long pinning waits for a git command outside the run. An older lock file is not waited for.
const LOCK_WAIT: Duration = Duration::from_secs(2);
/// The number of old files that are read into memory at a time.
const BLOBS_AT_ONCE: usize = 256;
const SYMLINK: u32 = 0o120_000;
const SUBMODULE: u32 = 0o160_000;

/// The mode and object of a file in the pinned commit. The mode is 0 if the commit has no such file.
type Blob = (u32, String);

impl Run {
    /// Pins a repository and its submodules, unless they are pinned already.
    pub(crate) fn pin(&mut self, repository: &Repository) -> io::Result<()> {
        let (top, stage) = (&repository.directory, &self.state.stage);
        let real = real::thing(top)?;
        let mut own = stage
            .get(top)
            .cloned()
            .unwrap_or_else(|| Entry::new(real.clone(), real));
        if own.pin.is_some()
            || !is_directory(own.now.as_ref())
            || !is_directory(own.before.as_ref())
        {
            return Ok(());
        }
        let (pin, mut sets) = match self.copy_state(repository) {
            // Git in the run cannot use this repository either.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => return Ok(()),
            copied => copied?,
        };
        own.pin = Some(Box::new(pin));
        sets.push(Set(top.clone(), Some(own)));
        self.append(Record::Pinned { sets })?;
        repository
            .submodules()
            .iter()
            .try_for_each(|submodule| self.pin(submodule))
    }

    /// Copies the state files at a moment when no git command is changing them.
    fn copy_state(&self, repository: &Repository) -> io::Result<(Pin, Vec<Set>)> {
        let (top, started) = (&repository.directory, Instant::now());
        loop {
            let (time, checkouts) = (self.contents.filesystem_time()?, repository.checkouts());
            let files = layout::real_state(top)?;
            let is_late = started.elapsed() > LOCK_WAIT;
            let is_fresh_lock = |(path, state): (&PathBuf, &FileState)| {
                is_lock_file(path) && clock::now() - state.modified < LOCK_WAIT.as_nanos() as i64
            };
            if !is_late && files.iter().any(is_fresh_lock) {
                std::thread::park_timeout(Duration::from_millis(10));
                continue;
            }
            let sets = self.copy_files(top, &files)?;
            if is_late || layout::real_state(top)? == files {
                return Ok((Pin { time, checkouts }, sets));
            }
            let copies = sets
                .iter()
                .filter_map(|set| set.1.as_ref()?.now.as_ref()?.content());
            copies.for_each(|copy| self.contents.remove(copy));
        }
    }

    fn copy_files(&self, top: &Path, files: &StateFiles) -> io::Result<Vec<Set>> {
        let mut sets = Vec::new();
        for (path, state) in files {
            let path = top.join(path);
            if is_lock_file(&path) || self.state.stage.get(&path).is_some() {
                continue;
            }
            sets.extend(
                self.contents
                    .hold(&path, state)?
                    .map(|entry| Set(path, Some(entry))),
            );
        }
        Ok(sets)
    }

    /// Returns whether two sets of state files are the same, apart from what `git status` refreshes.
    pub(super) fn is_same_state(
        &self,
        repository: &Path,
        one: &StateFiles,
        other: &StateFiles,
    ) -> Result<bool> {
        for (path, state) in one {
            let (whole, Some(twin)) = (repository.join(path), other.get(path)) else {
                return Ok(false);
            };
            if !self
                .contents
                .have_same_body(&whole, state, twin)
                .could_not("compare a file", &whole)?
            {
                return Ok(false);
            }
        }
        Ok(one.len() == other.len())
    }

    /// Unpins the repositories that changed outside the run while the run changed nothing in them.
    pub(crate) fn follow_repositories(&mut self) -> Result<()> {
        let (mut sets, mut outermost) = (Vec::new(), None::<&Path>);
        'repositories: for (top, pin) in self.state.stage.pins() {
            // A submodule is unpinned together with its superproject.
            if outermost.is_some_and(|outer| top.starts_with(outer)) {
                continue;
            }
            outermost = Some(top);
            let tops = pin
                .checkouts
                .iter()
                .map(|it| it.work_tree.as_path())
                .chain([top]);
            let entries: Vec<_> = tops.flat_map(|top| self.state.stage.below(top)).collect();
            for (path, entry) in &entries {
                if self
                    .contents
                    .matters(&entry.change_at(path))
                    .could_not("compare a file", path)?
                {
                    continue 'repositories;
                }
            }
            let real = layout::real_state(top).could_not("read a git repository", top)?;
            let has_submodules = self
                .state
                .stage
                .pins()
                .any(|(other, _)| other != top && other.starts_with(top));
            if has_submodules || !self.is_same_state(top, &self.pinned_state(top), &real)? {
                sets.extend(entries.into_iter().map(|(path, _)| Set(path.clone(), None)));
            }
        }
        match sets.is_empty() {
            true => Ok(()),
            false => self.record(Record::Pinned { sets }),
        }
    }

    /// Returns the entries that hide from the run what git has changed in a real working tree since
    /// the repository was pinned.
    pub(crate) fn hide_outside_commits(
        &self,
        repository: &Path,
        pin: &Pin,
        checkout: &Checkout,
    ) -> Result<Vec<Set>> {
        let scratch = Scratch::new(self, repository)?;
        let real = layout::real_state(repository).could_not("read a git repository", repository)?;
        let pinned = scratch.copy("pinned", &self.pinned_state(repository))?;
        let real = scratch.copy("real", &real)?;
        let (Some(pinned), Some(real)) = (
            pinned.checkout(&checkout.git_dir),
            real.checkout(&checkout.git_dir),
        ) else {
            return Ok(Vec::new());
        };
        let tree = |git: &Git| git.head()?.commit.map_or_else(|| git.empty_tree(), Ok);
        let differences = real.bytes(
            &[
                "diff-tree",
                "-r",
                "-z",
                "--no-renames",
                &tree(&pinned)?,
                &tree(&real)?,
            ],
            b"",
        )?;
        let mut blobs = old_blobs(&differences, &checkout.work_tree);
        blobs.retain(|path, (blob, is_removed)| {
            self.shows_real_at(path)
                && has_changed_since(path, pin.time, blob.0 != 0 && *is_removed)
        });
        let blobs: Vec<_> = blobs
            .into_iter()
            .map(|(path, (blob, _))| (path, blob))
            .collect();
        let mut states = BTreeMap::new();
        for blobs in blobs.chunks(BLOBS_AT_ONCE) {
            let wanted = blobs.iter().filter(|(_, blob)| blob.0 != 0);
            let wanted: String = wanted.map(|(_, blob)| format!("{}\n", blob.1)).collect();
            let read = real.bytes(&["cat-file", "--batch"], wanted.as_bytes())?;
            self.restore_blobs(blobs, &read, pin.time, &mut states)
                .could_not("restore a file from git", &checkout.work_tree)?;
        }
        Ok(states
            .into_iter()
            .map(|(path, state)| {
                let database = state
                    .as_ref()
                    .is_some_and(|it| self.contents.is_database(&path, it));
                Set(
                    path,
                    Some(Entry {
                        database,
                        ..Entry::new(state.clone(), state)
                    }),
                )
            })
            .collect())
    }

    /// Returns whether the run has changed neither a path nor the kind of any of its ancestors.
    fn shows_real_at(&self, path: &Path) -> bool {
        let stage = &self.state.stage;
        let is_real =
            |entry: &Entry| is_directory(entry.before.as_ref()) && is_directory(entry.now.as_ref());
        stage.get(path).is_none()
            && path
                .ancestors()
                .filter_map(|above| stage.get(above))
                .all(is_real)
    }

    /// Stages the blobs from the output of `git cat-file --batch`, with the directories that they need.
    fn restore_blobs(
        &self,
        blobs: &[(PathBuf, Blob)],
        mut read: &[u8],
        time: i64,
        states: &mut BTreeMap<PathBuf, Option<FileState>>,
    ) -> io::Result<()> {
        let group = |path: &Path| {
            let nearest = path.ancestors().find_map(|it| it.symlink_metadata().ok());
            nearest.map_or(rustix::process::getegid().as_raw(), |it| it.gid())
        };
        let state = |path: &Path, body, mode| FileState {
            body,
            mode,
            uid: rustix::process::geteuid().as_raw(),
            gid: group(path),
            modified: time,
            accessed: None,
            access_lists: None,
        };
        for (path, (mode, _)) in blobs {
            if *mode == 0 {
                let mut above = path.ancestors().filter_map(|above| states.get(above));
                if above.all(|state| is_directory(state.as_ref())) {
                    states.entry(path.clone()).or_insert(None);
                }
                continue;
            }
            let mut header = String::new();
            read.read_line(&mut header)?;
            // A partial clone may lack the blob.
            let size = header
                .trim_end()
                .rsplit(' ')
                .next()
                .and_then(|size| size.parse().ok());
            let Some((bytes, rest)) = size.and_then(|size| read.split_at_checked(size)) else {
                continue;
            };
            read = rest.get(1..).unwrap_or_default();
            let old = if *mode == SYMLINK {
                state(path, Body::Link(OsStr::from_bytes(bytes).into()), 0o777)
            } else {
                let content = self.contents.create_by(|file| {
                    file.write_all(bytes)?;
                    file.set_modified(clock::time(time))
                })?;
                state(path, Body::Staged(content), mode & 0o777)
            };
            states.insert(path.clone(), Some(old));
            for above in parent(path)
                .ancestors()
                .take_while(|above| !real::is_directory(above))
            {
                if self.state.stage.get(above).is_none() {
                    states.insert(above.to_owned(), Some(state(above, Body::Directory, 0o755)));
                }
            }
        }
        Ok(())
    }
}

/// Parses the output of `git diff-tree -r -z`. Returns each file's old blob, and whether it was removed.
fn old_blobs(differences: &[u8], work_tree: &Path) -> BTreeMap<PathBuf, (Blob, bool)> {
    let fields: Vec<_> = differences.split(|byte| *byte == 0).collect();
    let parse = |pair: &[&[u8]]| {
        let (about, path) = (as_text(pair[0]), Path::new(OsStr::from_bytes(pair[1])));
        let mut words = about.strip_prefix(':')?.split(' ');
        let mut mode = || u32::from_str_radix(words.next()?, 8).ok();
        let (old, new) = (mode()?, mode()?);
        let is_plain = path
            .components()
            .all(|part| matches!(part, Component::Normal(_)));
        let blob = (old, words.next()?.to_owned());
        (is_plain && old != SUBMODULE && new != SUBMODULE)
            .then(|| (work_tree.join(path), (blob, new == 0)))
    };
    fields.chunks_exact(2).filter_map(parse).collect()
}

/// Returns whether a real file was changed after `time`. If it was not, the outside commit only
/// recorded what the run had already seen. A missing file counts only if it `may_be_removed`, because
/// a sparse checkout lacks others too.
fn has_changed_since(path: &Path, time: i64, may_be_removed: bool) -> bool {
    let mut existing = path
        .ancestors()
        .filter_map(|it| Some((it, real::metadata(it).ok()??)));
    existing.next().is_some_and(|(nearest, found)| {
        (nearest == path || may_be_removed) && file_state::changed(&found) >= time
    })
}
