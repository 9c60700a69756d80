//! Remembers the names that the kernel may have cached, because a request does not say by which
//! path the kernel has reached its inode.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nexus_types::{FileKind, Ino, Stat};
use parking_lot::Mutex;

/// How long a name is remembered after the kernel has dropped it, for requests that are on their way.
const GRACE: Duration = Duration::from_secs(1);
/// How often the names that are no longer remembered are removed, which visits all names.
const SWEEP_EVERY: Duration = Duration::from_secs(5);
/// The maximum number of names that the kernel may cache, in all and for one inode.
const NAMES_MAX: usize = 1 << 18;
const LINKS_MAX: usize = 8;
/// The time after which every directory lease has been requested again.
const LEASES_RENEWED: Duration = Duration::from_secs(6);

/// A directory and a name in it.
pub(crate) type Key = (Ino, Arc<str>);

#[derive(Default)]
pub(crate) struct KernelNames(Mutex<Names>);

#[derive(Default)]
struct Names {
    of_inode: HashMap<Ino, Vec<Given>>,
    /// The inode to which the kernel's entry leads.
    inodes: HashMap<Key, Ino>,
    swept: Option<Instant>,
    /// When this mount last moved a directory into another.
    moved: Option<Instant>,
}

/// A name that the kernel was given for an inode.
#[derive(Clone)]
pub(crate) struct Given {
    pub(crate) key: Key,
    /// When the last request began which showed that the name leads to the inode.
    pub(crate) confirmed: Option<Instant>,
    at: Instant,
    remembered_for: Duration,
    /// Whether a thread may have followed the name without a lookup.
    pub(crate) is_cached: bool,
    is_directory: bool,
    /// Whether this mount is renaming it.
    is_moving: bool,
    version: u64,
}

/// A name on a path to an inode.
pub(crate) struct Step {
    pub(crate) ino: Ino,
    pub(crate) name: Given,
    /// The index of the next step towards that inode.
    pub(crate) below: Option<usize>,
}

impl Given {
    /// Returns how much longer the name is remembered.
    fn time_left(&self) -> Duration {
        self.remembered_for.saturating_sub(self.at.elapsed())
    }

    fn retire(&mut self) {
        self.remembered_for = self.remembered_for.min(self.at.elapsed() + GRACE);
    }
}

impl KernelNames {
    /// Notes the answer to a request that began at `asked`, and returns how long the kernel may cache
    /// the name.
    pub(crate) fn give(
        &self,
        key: Key,
        found: Option<&Stat>,
        asked: Instant,
        cache_for: Duration,
    ) -> Duration {
        let (mut names, now) = (self.0.lock(), Instant::now());
        names.sweep();
        let is_new = names.inodes.get(&key) != found.map(|stat| &stat.ino);
        if is_new {
            names.retire(&key, asked);
        }
        // No open would show that the kernel has relied on a missing name or on a symbolic link.
        let Some(stat) = found.filter(|stat| stat.kind != FileKind::Symlink) else {
            return Duration::ZERO;
        };
        let has_room = !is_new || names.inodes.len() < NAMES_MAX;
        names.inodes.entry(key.clone()).or_insert(stat.ino);
        let all = names.of_inode.entry(stat.ino).or_default();
        let former = all.iter().position(|it| it.key == key);
        let former = former.map(|index| all.swap_remove(index));
        if all.len() > 2 * LINKS_MAX {
            all.retain(|it| it.is_cached);
        }
        // The kernel moves the entry of a directory that it finds under a new name.
        if stat.is_dir() {
            all.iter_mut().for_each(Given::retire);
        }
        let is_cached = has_room && all.iter().filter(|it| it.is_cached).count() < LINKS_MAX;
        let valid_for = if is_cached { cache_for } else { Duration::ZERO };
        // The kernel may apply an earlier answer after this one.
        let left = former.as_ref().map_or(Duration::ZERO, Given::time_left);
        all.reserve_exact(1);
        all.push(Given {
            key,
            confirmed: Some(asked),
            at: now,
            remembered_for: valid_for.saturating_add(GRACE).max(left),
            is_cached: !valid_for.is_zero() || left > GRACE,
            is_directory: stat.is_dir(),
            is_moving: former.is_some_and(|it| it.is_moving),
            version: stat.version,
        });
        valid_for
    }

    /// Returns the inode to which the kernel's entry leads, if it may have cached one.
    pub(crate) fn inode(&self, key: &Key) -> Option<Ino> {
        self.0.lock().inodes.get(key).copied()
    }

    /// Notes that the kernel has dropped the entry that it had at the time `began`.
    pub(crate) fn invalidated(&self, key: &Key, began: Instant) {
        self.0.lock().retire(key, began);
    }

    /// Notes that this mount has removed a name.
    pub(crate) fn removed(&self, key: &Key) {
        self.0.lock().take(key);
    }

    /// Notes that this mount begins to rename these names, or has failed to.
    pub(crate) fn set_moving(&self, keys: [&Key; 2], is_moving: bool) {
        let mut names = self.0.lock();
        for key in keys {
            if let Some(ino) = names.inodes.get(key).copied()
                && let Some(given) = names.find(ino, key)
            {
                given.is_moving = is_moving;
            }
        }
    }

    /// Notes that this mount has renamed a name, upon which the kernel moves its entry.
    pub(crate) fn renamed(&self, from: Key, to: Key, exchanges: bool) {
        let (mut names, now) = (self.0.lock(), Instant::now());
        let (source, target) = (names.take(&from), names.take(&to));
        for (taken, key) in [(source, to), (target.filter(|_| exchanges), from)] {
            let Some((ino, mut given)) = taken else {
                continue;
            };
            if given.is_directory && given.key.0 != key.0 {
                names.moved = Some(now);
            }
            names.inodes.insert(key.clone(), ino);
            let all = names.of_inode.entry(ino).or_default();
            all.retain(|it| it.key != key);
            (given.key, given.confirmed) = (key, None);
            (given.at, given.is_moving) = (now, false);
            all.push(given);
        }
    }

    /// Returns whether a lease may be older than this mount's move of a directory, and so may not
    /// cover the directories that are above it now.
    pub(crate) fn has_just_moved_directory(&self) -> bool {
        let moved = self.0.lock().moved;
        moved.is_some_and(|at| at.elapsed() < LEASES_RENEWED)
    }

    /// Returns whether the kernel was given the attributes of this version of a file.
    pub(crate) fn has_given(&self, ino: Ino, version: u64) -> bool {
        let names = self.0.lock();
        let all = names.of_inode.get(&ino);
        all.is_some_and(|all| all.iter().any(|it| it.version == version))
    }

    /// Returns the names by which the kernel may have reached an inode, from the bottom up.
    pub(crate) fn steps_to(&self, mut ino: Ino) -> Vec<Step> {
        let names = self.0.lock();
        let (mut steps, mut below) = (Vec::<Step>::new(), None);
        loop {
            if steps.iter().all(|step| step.ino != ino) {
                let all = names.of_inode.get(&ino).into_iter().flatten();
                let all = all.filter(|it| !it.time_left().is_zero()).cloned();
                steps.extend(all.map(|name| Step { ino, name, below }));
            }
            let next = below.map_or(0, |index: usize| index + 1);
            let Some(step) = steps.get(next) else {
                return steps;
            };
            (ino, below) = (step.name.key.0, Some(next));
        }
    }

    /// Notes that a lookup which began at `asked` has found the name unchanged.
    pub(crate) fn confirm(&self, step: &Step, asked: Instant) {
        if let Some(given) = self.0.lock().find(step.ino, &step.name.key) {
            given.confirmed = Some(asked);
        }
    }

    /// Returns whether this mount has changed a name, so that the kernel knows of the change.
    pub(crate) fn is_own_change(&self, step: &Step) -> bool {
        let mut names = self.0.lock();
        let given = names.find(step.ino, &step.name.key);
        given.is_none_or(|it| it.is_directory && (it.is_moving || it.at != step.name.at))
    }
}

impl Names {
    fn find(&mut self, ino: Ino, key: &Key) -> Option<&mut Given> {
        let all = self.of_inode.get_mut(&ino)?;
        all.iter_mut().find(|it| it.key == *key)
    }

    fn take(&mut self, key: &Key) -> Option<(Ino, Given)> {
        let ino = self.inodes.remove(key)?;
        let all = self.of_inode.get_mut(&ino)?;
        let index = all.iter().position(|it| it.key == *key)?;
        Some((ino, all.swap_remove(index)))
    }

    /// Begins to forget a name, unless it was given after `before`.
    fn retire(&mut self, key: &Key, before: Instant) {
        if let Some(ino) = self.inodes.get(key).copied()
            && let Some(given) = self.find(ino, key)
            && given.at < before
        {
            given.retire();
            self.inodes.remove(key);
        }
    }

    fn sweep(&mut self) {
        if self.swept.is_some_and(|at| at.elapsed() < SWEEP_EVERY) {
            return;
        }
        let (now, inodes) = (Instant::now(), &mut self.inodes);
        self.of_inode.retain(|ino, all| {
            for old in all.extract_if(.., |it| now - it.at >= it.remembered_for) {
                if inodes.get(&old.key) == Some(ino) {
                    inodes.remove(&old.key);
                }
            }
            !all.is_empty()
        });
        self.swept = Some(now);
    }
}
