//! Resolves a path to an inode, following symbolic links.

use std::borrow::Cow;
use std::future::Future;

use nexus_kernel::{Error, Result};
use smallvec::SmallVec;

use crate::cache::{CachedDentry, Generation};
use crate::errors::in_mounted_zone;
pub use crate::errors::{blocked, not_found};
use crate::forks::is_forked;
use crate::path;
use crate::records::{DentryRecord, MOUNT, kind_code, kind_of, unreadable};
use crate::types::{FileKind, Ino};
use crate::view::View;

/// The number of retries when a name has no inode, which a concurrent commit can cause. After that
/// many, the inconsistency is treated as corruption.
pub const TORN_MAX: usize = 16;
/// The maximum number of symbolic links followed in one resolution, as on Linux.
pub const LINKS_MAX: usize = 40;

/// A source of dentries and link targets for path resolution.
pub trait Names: Sync {
    fn dentry(&self, parent: u64, name: &str) -> impl Future<Output = Result<CachedDentry>> + Send;
    /// Returns the target of a link, or `None` if the link was removed after its name was read.
    fn link_target(&self, ino: u64) -> impl Future<Output = Result<Option<String>>> + Send;
    /// Returns the generation of the zone's forks, if their updates change these names.
    fn updates(&self) -> Generation {
        Generation::default()
    }
}

impl Names for View<'_> {
    async fn dentry(&self, parent: u64, name: &str) -> Result<CachedDentry> {
        View::dentry(self, parent, name).await
    }

    async fn link_target(&self, ino: u64) -> Result<Option<String>> {
        match self.inode(ino).await? {
            Some(inode) => Ok(Some(
                String::from_utf8_lossy(&inode.record.inline).into_owned(),
            )),
            None if self.at.is_none() => Ok(None),
            None => Err(unreadable("symbolic link")),
        }
    }

    fn updates(&self) -> Generation {
        match self.at {
            Some(_) => Generation::default(),
            None => self.tree.cache.forks.updates(),
        }
    }
}

/// A target that the caller specified by inode number, or by a directory's inode number and a name,
/// instead of by path.
#[derive(Clone, Copy, Debug)]
pub struct InodeTarget<'n> {
    pub(crate) ino: u64,
    pub(crate) name: Option<&'n str>,
}

#[doc(hidden)]
pub use InodeTarget as Asked;

impl<'n> InodeTarget<'n> {
    pub const fn inode(ino: u64) -> Self {
        Self { ino, name: None }
    }

    pub const fn child(parent: u64, name: &'n str) -> Self {
        Self {
            ino: parent,
            name: Some(name),
        }
    }

    /// Replaces the path in an error with the inode number and name, because the path may not be
    /// visible to the caller.
    pub fn without_path(self, error: &Error) -> Error {
        let facts = error
            .context()
            .iter()
            .filter(|(fact, _)| !["path", nexus_service_api::HIDDEN].contains(fact));
        let told = Error::new(error.kind(), error.message().to_owned());
        let told = facts.fold(told, |told, (fact, value)| told.with(fact, value));
        let told = told.with("ino", self.ino);
        match self.name {
            Some(name) => told.with("name", path::shown(name)),
            None => told,
        }
    }
}

/// The result of resolving a path.
#[derive(Debug)]
pub struct ResolvedPath<'p> {
    /// The path after following links. Authorization uses this path.
    pub path: Cow<'p, str>,
    /// The inode numbers from the root to the target, or to its nearest existing ancestor.
    pub chain: Chain,
    /// The links that were followed. A caller that cannot see a link must learn nothing about its
    /// target.
    pub links: Vec<Link>,
    pub end: End,
    /// The original target, if the caller did not specify a path.
    pub asked: Option<InodeTarget<'p>>,
}

/// The inode numbers on a path, starting at the root.
pub type Chain = SmallVec<[u64; 16]>;

/// A symbolic link that was followed during resolution.
#[derive(Debug)]
pub struct Link {
    pub path: String,
    pub chain: Chain,
    /// The full path that was being resolved when the link was found.
    pub on: String,
    /// The link's target, as it is stored.
    pub target: String,
}

#[derive(Clone, Copy, Debug)]
pub enum End {
    /// The target exists.
    Found(DentryRecord),
    /// The target does not exist. The value is the number of missing components, at least 1.
    Missing(usize),
    /// An intermediate component is not a directory.
    Blocked,
    /// The links form a loop, or there are too many of them.
    Circle,
    /// An intermediate component is a mount point, which is the last inode of the chain.
    Mount,
}

impl ResolvedPath<'_> {
    /// Returns the target's dentry, or the error to report to a reader.
    pub fn found(&self) -> Result<DentryRecord> {
        match self.end {
            End::Found(dentry) => Ok(dentry),
            End::Missing(_) => Err(not_found(&self.path)),
            End::Blocked | End::Circle | End::Mount => Err(self.obstacle()),
        }
    }

    /// Returns the error for a path at which nothing exists or can be created.
    pub fn obstacle(&self) -> Error {
        match self.end {
            End::Circle => circle(&self.path),
            End::Mount => in_mounted_zone(&self.path, self.resolved_part()),
            _ => blocked(&self.path),
        }
    }

    /// Returns the path of the last inode of the chain.
    pub fn resolved_part(&self) -> &str {
        let mut slashes = self.path.match_indices('/').map(|(at, _)| at);
        let end = slashes.nth(self.chain.len() - 1);
        &self.path[..end.map_or(self.path.len(), |end| end.max(1))]
    }

    pub fn kind(&self) -> Option<FileKind> {
        match self.end {
            End::Found(dentry) => kind_of(dentry.kind).ok(),
            _ => None,
        }
    }
}

/// Returns the error for a path with too many links.
pub fn circle(path: &str) -> Error {
    Error::limit("too many symbolic links; the path probably contains a loop")
        .with("links_max", LINKS_MAX)
        .with("loop", true)
        .with("path", path)
}

pub const ROOT_DENTRY: DentryRecord =
    DentryRecord::new(Ino::ROOT.0, kind_code(FileKind::Directory));

/// Resolves a path from the root. A link in the last component is followed only if `follow` is set.
#[nexus_macros::declare_send]
pub async fn resolve<'p>(
    names: &impl Names,
    path: &'p str,
    follow: bool,
) -> Result<ResolvedPath<'p>> {
    let mut path = Cow::Borrowed(path::normalize(path)?);
    let mut links = Vec::new();
    let (mut torn, mut missed_in) = (0, 0);
    loop {
        let updates = names.updates();
        let (chain, result) = walk(names, &path, follow).await?;
        let last = chain.last().copied().unwrap_or_default();
        let end = match result {
            // An update can give a directory of a fork another inode, and leave the old one empty.
            WalkResult::End(End::Missing(_))
                if is_forked(last)
                    && last != missed_in
                    && torn < TORN_MAX
                    && updates.may_differ_from(names.updates()) =>
            {
                (torn, missed_in) = (torn + 1, last);
                continue;
            }
            WalkResult::End(end) => end,
            // Usually another file has replaced the link, so resolve the path again.
            WalkResult::Gone(_) if torn < TORN_MAX => {
                torn += 1;
                tokio::task::yield_now().await;
                continue;
            }
            WalkResult::Gone(missing) => End::Missing(missing),
            WalkResult::Follow(..) if links.len() == LINKS_MAX => End::Circle,
            WalkResult::Follow(link, next, target) => {
                let on = std::mem::replace(&mut path, Cow::Owned(next)).into_owned();
                links.push(Link {
                    path: link,
                    chain,
                    on,
                    target,
                });
                continue;
            }
        };
        return Ok(ResolvedPath {
            path,
            chain,
            links,
            end,
            asked: None,
        });
    }
}

enum WalkResult {
    End(End),
    /// A link was removed after its name was read. The value is the number of missing components.
    Gone(usize),
    /// The link's path, the path to resolve next, and the link's target.
    Follow(String, String, String),
}

async fn walk(names: &impl Names, path: &str, follow: bool) -> Result<(Chain, WalkResult)> {
    let mut chain = Chain::new();
    let mut here = ROOT_DENTRY;
    let mut rest = path;
    chain.push(here.ino);
    while let Some((before, name, after)) = next_name(path, rest) {
        if here.kind == MOUNT {
            return Ok((chain, WalkResult::End(End::Mount)));
        }
        if kind_of(here.kind)? != FileKind::Directory {
            return Ok((chain, WalkResult::End(End::Blocked)));
        }
        let missing = || 1 + path::names(after).count();
        let Some((dentry, _)) = names.dentry(here.ino, name).await? else {
            return Ok((chain, WalkResult::End(End::Missing(missing()))));
        };
        if kind_of(dentry.kind)? == FileKind::Symlink && (follow || !after.is_empty()) {
            let Some(target) = names.link_target(dentry.ino).await? else {
                return Ok((chain, WalkResult::Gone(missing())));
            };
            chain.push(dentry.ino);
            let link = path[..path.len() - after.len()].to_owned();
            let next = path::follow(before, &target, after)?;
            return Ok((chain, WalkResult::Follow(link, next, target)));
        }
        chain.push(dentry.ino);
        here = dentry;
        rest = after;
    }
    Ok((chain, WalkResult::End(End::Found(here))))
}

/// Splits a path into the directory resolved so far, the next name, and the remainder.
fn next_name<'p>(path: &'p str, rest: &'p str) -> Option<(&'p str, &'p str, &'p str)> {
    let before = &path[..path.len() - rest.len()];
    let rest = rest.strip_prefix('/').filter(|rest| !rest.is_empty())?;
    let end = rest.find('/').unwrap_or(rest.len());
    Some((before, &rest[..end], &rest[end..]))
}
