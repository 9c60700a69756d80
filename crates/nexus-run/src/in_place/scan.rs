//! [`Scan`]: compares a project with its manifest, on several threads, and decides which paths to protect. It reads
//! no files but those with git's ignore patterns.

use std::collections::{BTreeMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::fs::{self, Metadata};
use std::io;
use std::num::NonZero;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ignore::gitignore::{Gitignore, GitignoreBuilder};
use nexus_kernel::{Error, Result};
use rustix::fs::{Access, FileType};

use super::manifest::{Item, Manifest, Stat};
use crate::failure::Context;
use crate::files::real;
use crate::stage::Stage;
use crate::{clock, file_state, git};

const THREADS_MAX: usize = 8;
/// A further thread is only started for this many directories.
const JOBS_FOR_A_THREAD: usize = 4;
const ENTRIES_MAX: usize = 1_000_000;
const IGNORED_ENTRIES_MAX: usize = 1000;
/// The maximum size of a baseline is divided by these, for that of a file and of an ignored directory.
const FILE_SHARE: u64 = 32;
const IGNORED_SHARE: u64 = 128;

pub(super) struct Scan<'a> {
    pub(super) manifest: &'a Manifest,
    pub(super) bytes_max: u64,
    /// The run's stage, for the scan before a command. Only that scan decides which directories are left out, so
    /// that a command which edits `.gitignore` makes no files appear or vanish.
    pub(super) before_command: Option<&'a Stage>,
}

/// A real path that differs from the manifest.
#[derive(Clone, Copy)]
pub(super) struct Found {
    pub(super) stat: Stat,
    /// Whether the file is to be copied, or the directory to be listed.
    pub(super) is_wanted: bool,
    /// When a file that has no other name was created.
    pub(super) born: Option<i64>,
}

#[derive(Default)]
pub(super) struct Findings {
    /// The paths that differ, with `None` for those that are gone.
    pub(super) differences: BTreeMap<PathBuf, Option<Found>>,
    /// The directories that could not be listed. Their entries count as unchanged.
    pub(super) unreadable: Vec<PathBuf>,
    /// The size of all files that are wanted, whether they differ or not.
    pub(super) bytes: u64,
    entries: usize,
    ahead: Vec<Job>,
}

/// A directory to list.
struct Job {
    path: PathBuf,
    place: Place,
    patterns: Option<Arc<Patterns>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    /// Git's ignore patterns apply.
    Work,
    /// `.git`, or a small ignored directory.
    Whole,
    /// A large ignored directory that the run has made or filled. Its new files are listed, but not copied.
    Output,
}

/// The ignore patterns of a directory and of those above it.
struct Patterns {
    own: Gitignore,
    above: Option<Arc<Patterns>>,
}

impl Patterns {
    fn read(directory: &Path, file: &str, above: Option<Arc<Self>>) -> Arc<Self> {
        let (mut builder, file) = (GitignoreBuilder::new(directory), directory.join(file));
        if file.is_file() {
            // Git also skips a pattern that is not valid.
            let _ = builder.add(file);
        }
        let own = builder.build().unwrap_or_else(|_| Gitignore::empty());
        Arc::new(Self { own, above })
    }

    fn ignore(&self, directory: &Path) -> bool {
        let all = std::iter::successors(Some(self), |it| it.above.as_deref());
        all.map(|it| it.own.matched(directory, true))
            .find(|found| !found.is_none())
            .is_some_and(|found| found.is_ignore())
    }
}

impl Scan<'_> {
    pub(super) fn run(&self, project: &Path) -> Result<Findings> {
        let global = Arc::new(Patterns {
            own: GitignoreBuilder::new(project).build_global().0,
            above: None,
        });
        let mut jobs = vec![Job {
            path: project.to_owned(),
            place: Place::Work,
            patterns: Some(Patterns::read(project, ".git/info/exclude", Some(global))),
        }];
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let mut all = Findings::default();
        while !jobs.is_empty() {
            let threads = cores.min(THREADS_MAX).min(jobs.len() / JOBS_FOR_A_THREAD);
            for part in self.visit_all(&std::mem::take(&mut jobs), threads)? {
                all.differences.extend(part.differences);
                all.unreadable.extend(part.unreadable);
                all.bytes = all.bytes.saturating_add(part.bytes);
                all.entries += part.entries;
                jobs.extend(part.ahead);
            }
            if all.entries > ENTRIES_MAX && self.before_command.is_some() {
                let message = "this folder has too many files for a run in place; name its large \
                     directories in .gitignore, which leaves them unprotected";
                return Err(Error::limit(message).with("limit", ENTRIES_MAX));
            }
        }
        Ok(all)
    }

    fn visit_all(&self, jobs: &[Job], threads: usize) -> Result<Vec<Findings>> {
        let next = AtomicUsize::new(0);
        let work = || -> Result<Findings> {
            let mut findings = Findings::default();
            while let Some(job) = jobs.get(next.fetch_add(1, Ordering::Relaxed)) {
                match entries_of(&job.path) {
                    Err(_) if self.before_command.is_none() => {
                        findings.unreadable.push(job.path.clone());
                    }
                    entries => {
                        let entries = entries.could_not("list a directory", &job.path)?;
                        self.visit(job, &entries, &mut findings);
                    }
                }
            }
            Ok(findings)
        };
        std::thread::scope(|scope| {
            let others: Vec<_> = (1..threads).map(|_| scope.spawn(work)).collect();
            let mut parts = vec![work()];
            for other in others {
                let part = other.join();
                parts.push(part.unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            }
            parts.into_iter().collect()
        })
    }

    fn visit(&self, job: &Job, entries: &[(OsString, Metadata)], findings: &mut Findings) {
        let has_patterns = job.place == Place::Work
            && entries.iter().any(|(name, _)| name == ".gitignore")
            && entries.iter().any(|(_, found)| found.is_dir());
        let patterns = match has_patterns {
            true => Some(Patterns::read(
                &job.path,
                ".gitignore",
                job.patterns.clone(),
            )),
            false => job.patterns.clone(),
        };
        let (known, mut matched) = (self.manifest.listing(&job.path), 0);
        for (name, metadata) in entries {
            let (old, stat) = (known.and_then(|it| it.get(name)), Stat::of(metadata));
            matched += usize::from(old.is_some());
            let is_wanted = if stat.is_directory() {
                let mut inner = Job {
                    path: job.path.join(name),
                    place: job.place,
                    patterns: patterns.clone(),
                };
                let is_listed = self.classify(&mut inner, &stat, old);
                findings.ahead.extend(is_listed.then_some(inner));
                is_listed
            } else {
                self.wants(job, name, &stat)
            };
            if is_wanted {
                findings.bytes = findings.bytes.saturating_add(stat.size);
            }
            if self.differs(old, &stat, is_wanted) {
                let path = job.path.join(name);
                if !(stat.is_directory() && is_wanted) {
                    self.remove_below(&path, findings);
                }
                let found = Found {
                    stat,
                    is_wanted,
                    born: born(metadata),
                };
                findings.differences.insert(path, Some(found));
            }
        }
        findings.entries += entries.len();
        if let Some(known) = known.filter(|it| it.len() > matched) {
            let present: HashSet<&OsString> = entries.iter().map(|(name, _)| name).collect();
            for name in known.keys().filter(|name| !present.contains(*name)) {
                let path = job.path.join(name);
                self.remove_below(&path, findings);
                findings.differences.insert(path, None);
            }
        }
    }

    /// Sets the place of a directory, which starts as that of its parent. Returns whether to list the directory.
    fn classify(&self, job: &mut Job, stat: &Stat, old: Option<&Item>) -> bool {
        let was_left_out = old.is_some_and(|it| it.stat.is_directory() && !it.is_protected());
        let is_left_out = match self.before_command {
            Some(_) => !is_readable(&job.path, stat),
            None => was_left_out,
        };
        if is_left_out || job.place != Place::Work {
            return !is_left_out;
        }
        if job.path.ends_with(".git") {
            job.place = Place::Whole;
        } else if job.patterns.as_ref().is_some_and(|it| it.ignore(&job.path)) {
            job.place = match is_large(&job.path, self.bytes_max / IGNORED_SHARE) {
                true => Place::Output,
                false => Place::Whole,
            };
        }
        job.place != Place::Output
            || self
                .before_command
                .is_none_or(|stage| stage.below(&job.path).next().is_some())
    }

    /// Returns whether to save an entry that is no directory. A repository is useless without its packs.
    fn wants(&self, job: &Job, name: &OsStr, stat: &Stat) -> bool {
        match stat.kind() {
            FileType::RegularFile if job.place == Place::Output => false,
            FileType::RegularFile if stat.size > self.bytes_max / FILE_SHARE => {
                let path = job.path.join(name);
                git::is_object(&path) || git::is_index(&path)
            }
            FileType::RegularFile | FileType::Symlink | FileType::Fifo | FileType::Socket => true,
            _ => false,
        }
    }

    fn differs(&self, old: Option<&Item>, stat: &Stat, is_wanted: bool) -> bool {
        match old {
            None => true,
            Some(old) if old.is_protected() => {
                old.stat != *stat || stat.is_directory() && !is_wanted
            }
            // Without a copy to compare with, the ctime would report every new hard link as a change.
            Some(old) => {
                let stat = Stat {
                    changed: 0,
                    ..*stat
                };
                old.stat != stat || is_wanted && self.before_command.is_some()
            }
        }
    }

    /// Reports everything that the manifest has below a path as gone.
    fn remove_below(&self, top: &Path, findings: &mut Findings) {
        let mut ahead = vec![top.to_owned()];
        while let Some(directory) = ahead.pop() {
            for (name, item) in self.manifest.listing(&directory).into_iter().flatten() {
                let path = directory.join(name);
                if item.stat.is_directory() {
                    ahead.push(path.clone());
                }
                findings.differences.insert(path, None);
            }
        }
    }
}

/// Lists a directory without following links. What has just been removed is left out.
fn entries_of(directory: &Path) -> io::Result<Vec<(OsString, Metadata)>> {
    let Some(listed) = real::present(fs::read_dir(directory))? else {
        return Ok(Vec::new());
    };
    let mut entries = Vec::new();
    for entry in listed {
        let entry = entry?;
        if let Some(found) = real::present(entry.metadata())? {
            entries.push((entry.file_name(), found));
        }
    }
    Ok(entries)
}

fn is_readable(directory: &Path, stat: &Stat) -> bool {
    stat.mode & 0o555 == 0o555
        || rustix::fs::access(directory, Access::READ_OK | Access::EXEC_OK).is_ok()
}

/// Where the filesystem has no time of creation, that of the last modification stands in for it.
fn born(found: &Metadata) -> Option<i64> {
    let created = found.created().map_or(0, clock::nanos);
    (found.is_file() && found.nlink() == 1).then(|| match created {
        0 => file_state::modified(found),
        _ => created,
    })
}

/// Returns whether `matches` holds for any entry below a directory, and stops at the first.
pub(super) fn any_below(top: &Path, mut matches: impl FnMut(&Metadata) -> bool) -> bool {
    let mut ahead = vec![top.to_owned()];
    while let Some(directory) = ahead.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(found) if matches(&found) => return true,
                Ok(found) if found.is_dir() => ahead.push(entry.path()),
                _ => {}
            }
        }
    }
    false
}

fn is_large(directory: &Path, bytes_max: u64) -> bool {
    let (mut entries, mut bytes) = (0_usize, 0_u64);
    any_below(directory, |found| {
        entries += 1;
        bytes = bytes.saturating_add(Stat::of(found).size);
        entries > IGNORED_ENTRIES_MAX || bytes > bytes_max
    })
}
