//! Checks the cached names by which the kernel has reached an inode, and answers `ESTALE` if
//! another client has changed one.
//!
//! The retry looks up every component again (`LOOKUP_REVAL` in `fuse_dentry_revalidate`), so it
//! needs no check. It would fail one if it begins at a working directory that has moved.

use std::ffi::OsStr;
use std::time::Instant;

use fuser::{Errno, INodeNo};
use futures::future::join_all;
use nexus_kernel::Kind;
use nexus_types::{Ino, Stat};

use super::system_call::is_creating;
use crate::bridge::FuseResult;
use crate::kernel_names::Step;
use crate::mounted::Core;
use crate::names::text;
use crate::volume::{Coverage, Name};

fn name_of(step: &Step) -> Name<'_> {
    (step.name.key.0, &*step.name.key.1)
}

fn is_covered(step: &Step, coverage: Option<Coverage>) -> bool {
    coverage.is_some_and(|it| Some(it.since) < step.name.confirmed)
}

impl Core {
    /// Checks the path to an inode that a thread opens, or to which it adds a name.
    pub(crate) async fn check_path(&self, thread: u32, ino: INodeNo) -> FuseResult<()> {
        let steps = self.steps_to_check(thread, ino);
        for (stale, _) in self.stale_steps(&steps).await? {
            if !self.kernel_names.is_own_change(stale) {
                return Err(Errno::ESTALE.into());
            }
        }
        Ok(())
    }

    /// Checks that a name is not missing only because its directory has been replaced, and returns
    /// whether the path had changed. A thread that creates the name passes, because the kernel
    /// retries only its next request.
    pub(super) async fn check_missing(
        &self,
        thread: u32,
        parent: INodeNo,
        name: &OsStr,
    ) -> FuseResult<bool> {
        let steps = self.steps_to_check(thread, parent);
        let mut has_changed = false;
        for (stale, mut found) in self.stale_steps(&steps).await? {
            let mut next = Some(stale);
            while let Some(step) = next
                && let Some(directory) = found.as_ref().filter(|it| it.is_dir()).map(|it| it.ino)
            {
                next = step.below.map(|index| &steps[index]);
                let name = match next {
                    Some(below) => name_of(below).1,
                    None => text(name)?,
                };
                found = self.find((directory, name)).await?;
            }
            if found.is_some()
                && !self.kernel_names.is_own_change(stale)
                && !is_creating(thread).await
            {
                return Err(Errno::ESTALE.into());
            }
            has_changed = true;
        }
        Ok(has_changed)
    }

    fn steps_to_check(&self, thread: u32, ino: INodeNo) -> Vec<Step> {
        match self.stale_retries.excuses(thread, Ino(ino.0)) {
            true => Vec::new(),
            false => self.kernel_names.steps_to(Ino(ino.0)),
        }
    }

    /// Returns the steps whose names have changed, each with what its name leads to now.
    async fn stale_steps<'a>(
        &self,
        steps: &'a [Step],
    ) -> FuseResult<Vec<(&'a Step, Option<Stat>)>> {
        let doubted = self.doubted_steps(steps).await;
        let (asked, mut lookups, mut stale) = (Instant::now(), Vec::new(), Vec::new());
        for step in &doubted {
            lookups.push(self.find(name_of(step)));
        }
        let answers = join_all(lookups).await;
        for (step, found) in doubted.into_iter().zip(answers) {
            match found? {
                Some(stat) if stat.ino == step.ino => self.kernel_names.confirm(step, asked),
                found => stale.push((step, found)),
            }
        }
        Ok(stale)
    }

    /// Returns the steps that may have changed without the volume knowing it.
    async fn doubted_steps<'a>(&self, steps: &'a [Step]) -> Vec<&'a Step> {
        let Some(first) = steps.first() else {
            return Vec::new();
        };
        let covers_above = !self.kernel_names.has_just_moved_directory();
        let of_inode = self.volume.coverage((first.ino, "")).await;
        let (mut doubted, mut coverages) = (Vec::new(), Vec::<Option<Coverage>>::new());
        for step in steps {
            let from_below = step.below.map_or(of_inode, |index| coverages[index]);
            let mut coverage = from_below.filter(|it| covers_above && it.top != step.ino);
            if !is_covered(step, coverage) {
                let asked = Instant::now();
                let own = self.volume.coverage(name_of(step)).await;
                if own.is_some_and(|it| it.entry == Some(step.ino)) {
                    self.kernel_names.confirm(step, asked);
                } else if step.name.is_cached && !is_covered(step, own) {
                    doubted.push(step);
                }
                coverage = coverage.into_iter().chain(own).min_by_key(|it| it.since);
            }
            coverages.push(coverage);
        }
        doubted
    }

    /// Looks up a name. A refusal counts as no entry, because the kernel's own lookup will report it.
    async fn find(&self, name: Name<'_>) -> FuseResult<Option<Stat>> {
        match self.volume.lookup(name).await {
            Err(error) if error.kind() == Kind::Unavailable => Err(error.into()),
            found => Ok(found.ok()),
        }
    }
}
