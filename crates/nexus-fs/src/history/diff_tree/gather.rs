//! Collects the names that differ between two trees, and chooses between reading the operation log
//! and walking the listings.

use std::collections::{HashMap, HashSet};

use nexus_kernel::{Error, Result, Revision};

use super::DIFF_TREE_NAMES_MAX;
use super::side::{NEW, Name, OLD, Side, is_directory};
use crate::records::DentryRecord;
use crate::session::Session;

/// The operation log is read without first trying a walk if the two points are at most this many
/// revisions apart.
const LOG_SHORT: u64 = 4_096;
/// The maximum number of names that a trial walk reads before falling back to the operation log.
const TRIAL_NAMES_MAX: u64 = 100_000;
/// The number of names read at a time.
pub(super) const PAGE: usize = 1_000;

/// The method used to find the names that may differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    not(test),
    expect(
        dead_code,
        reason = "tests select each method in order to compare them"
    )
)]
pub(super) enum Method {
    /// Use the method that is likely to read less.
    Shorter,
    /// Read the operation log, if it accounts for every difference.
    Log,
    /// Walk the listings of both trees.
    Walk,
}

/// The names collected by a comparison.
#[derive(Default)]
pub(super) struct Found {
    /// For each tree, the names that are missing from the other tree or point to a different inode
    /// there.
    pub differ: [HashMap<Name, DentryRecord>; 2],
    /// Names that refer to the same file in both trees, which may have been modified. Maps the name
    /// in the new tree to the name in the old tree and both directory entries. The two names differ
    /// when two directories are compared, one of which may be a fork of the other.
    pub kept: HashMap<Name, (Name, [DentryRecord; 2])>,
}

impl Found {
    fn len(&self) -> usize {
        self.differ[OLD].len() + self.differ[NEW].len() + self.kept.len()
    }

    pub(super) fn check_size(&self) -> Result<()> {
        if self.len() <= DIFF_TREE_NAMES_MAX {
            return Ok(());
        }
        Err(Error::limit(
            "too many differences for one comparison; compare the subdirectories one by \
             one, or choose points that are closer together",
        )
        .with("names_max", DIFF_TREE_NAMES_MAX))
    }
}

/// Two trees, and the differences found so far.
pub(super) struct Collector<'a> {
    pub session: &'a Session,
    pub sides: [Side<'a>; 2],
    pub found: Found,
    /// Directories among the differing names that have not been examined yet.
    pending: Vec<(usize, u64)>,
    /// The roots of the subtrees whose listings have already been compared.
    pub(super) walked: HashSet<u64>,
    /// The number of names that may still be read before the walk is abandoned.
    pub names_left: u64,
}

impl<'a> Collector<'a> {
    pub(super) fn new(session: &'a Session, sides: [Side<'a>; 2]) -> Self {
        Self {
            session,
            sides,
            found: Found::default(),
            pending: Vec::new(),
            walked: HashSet::new(),
            names_left: u64::MAX,
        }
    }

    pub(super) fn done(self) -> ([Side<'a>; 2], Found) {
        (self.sides, self.found)
    }

    pub(super) async fn gather(&mut self, way: Method) -> Result<()> {
        if self.sides[OLD].view.baseline.is_some() {
            if Box::pin(self.by_rows()).await? {
                return Ok(());
            }
            self.forget();
        } else if way != Method::Walk && self.can_use_log().await? {
            if way == Method::Shorter && self.try_walk().await? {
                return Ok(());
            }
            self.forget();
            if self.by_log().await? {
                return Ok(());
            }
            self.forget();
        }
        self.by_walk().await.map(drop)
    }

    /// The earlier and the later of the two points.
    pub(super) fn span(&self) -> (Revision, Revision) {
        let [old, new] = &self.sides;
        (old.at.min(new.at), old.at.max(new.at))
    }

    /// Returns the index of the side that has the later revision.
    pub(super) fn later(&self) -> usize {
        usize::from(self.sides[NEW].at >= self.sides[OLD].at)
    }

    /// Returns whether the operation log can explain how one tree became the other. It cannot if
    /// the roots are different directories, if they are in a fork that was updated in between, or if
    /// the log has been compacted.
    async fn can_use_log(&self) -> Result<bool> {
        let [old, new] = &self.sides;
        if old.top_directory().is_none() || old.top_ino() != new.top_ino() {
            return Ok(false);
        }
        let (from, to) = self.span();
        if let Some(part) = self.sides[self.later()]
            .view
            .part(old.top_ino().unwrap_or(0))
            .await?
            && self.session.zone.epoch(&part, Some(to)).await?.since > from.max(part.since)
        {
            return Ok(false);
        }
        Ok(self.session.zone.oldest_readable() <= from)
    }

    /// Tries a walk with a budget small enough to be cheaper than reading the log. Returns whether
    /// the walk finished.
    async fn try_walk(&mut self) -> Result<bool> {
        let (from, to) = self.span();
        let revisions = to.0 - from.0;
        if revisions <= LOG_SHORT {
            return Ok(false);
        }
        self.names_left = (revisions / 4).min(TRIAL_NAMES_MAX);
        self.by_walk().await
    }

    fn forget(&mut self) {
        self.names_left = u64::MAX;
        self.found = Found::default();
        self.pending.clear();
        self.walked.clear();
    }

    /// Records a name of one tree that is missing from the other or points to a different inode
    /// there.
    pub(super) fn differs(&mut self, side: usize, name: Name, dentry: DentryRecord) -> Result<()> {
        let before = self.found.differ[side].insert(name, dentry);
        if before.is_none() && is_directory(&dentry) {
            self.pending.push((side, dentry.ino));
        }
        self.found.check_size()
    }

    /// Records that the roots are different inodes. Two directories are still compared with each
    /// other. Otherwise everything below the roots differs.
    pub(super) fn differ_at_top(&mut self) {
        let both = self.sides.iter().all(|side| side.top_directory().is_some());
        for side in [OLD, NEW] {
            let Some(top) = self.sides[side].top else {
                continue;
            };
            self.found.differ[side].insert(Name::top(), top);
            if !both && is_directory(&top) {
                self.pending.push((side, top.ino));
            }
        }
    }

    /// Records a file that has the same name in both trees and may have been modified.
    pub(super) fn kept(
        &mut self,
        [old, new]: [Name; 2],
        dentries: [DentryRecord; 2],
    ) -> Result<()> {
        self.found.kept.insert(new, (old, dentries));
        self.found.check_size()
    }

    /// Examines the directories whose names differ. If a directory is in only one tree, everything
    /// below it differs too. If it is in both, it has moved. Returns `false` if the budget of names
    /// ran out.
    pub(super) async fn look_below(&mut self, walks: bool) -> Result<bool> {
        while let Some((side, ino)) = self.pending.pop() {
            if !self.is_in_both(ino).await? {
                if !self.expand(side, ino).await? {
                    return Ok(false);
                }
            } else if walks && !self.walk(ino, ino).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether a directory is below the root in both trees. A root is always compared with
    /// the other root, even if it also occurs inside the other tree.
    pub(super) async fn is_in_both(&mut self, ino: u64) -> Result<bool> {
        for side in &mut self.sides {
            if side.top_ino() == Some(ino) || side.directory(ino).await?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn expand(&mut self, side: usize, ino: u64) -> Result<bool> {
        let mut pages = self.sides[side].view.child_pages(ino, PAGE);
        while let Some(children) = pages.next_page().await? {
            self.session.caller.check_may_continue()?;
            if !self.spend(children.len()) {
                return Ok(false);
            }
            for child in children {
                self.differs(side, Name::new(ino, child.name), child.dentry)?;
            }
        }
        Ok(true)
    }

    /// Subtracts `names` from the budget. Returns `false` if the budget was too small.
    pub(super) fn spend(&mut self, names: usize) -> bool {
        let left = self.names_left.checked_sub(names as u64);
        self.names_left = left.unwrap_or(0);
        left.is_some()
    }
}
