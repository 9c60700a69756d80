//! [`Caller`], which combines a tree with a caller's identity. All permission checks on the tree go
//! through it.

use std::sync::Arc;

use futures::StreamExt;
use nexus_api::run_forks::{subfork_of, subfork_path};
use nexus_kernel::{ByteStream, Error, Kind, Result, Revision};
use nexus_service_api::{Action, Context, HIDDEN, Target};

use crate::errors::{gone, not_found};
use crate::path;
pub use crate::resolve::TORN_MAX;
use crate::resolve::{InodeTarget, Link, ResolvedPath, resolve};
use crate::tree::Tree;
use crate::types::{At, Ino};
use crate::view::View;

mod intercepted;
mod links;
mod reading;
mod resolving;

pub use reading::{ContentRead, ReadKind};

/// The start of the key id under which the changes of other sites are logged. No API key has it.
pub const SITE_KEY: &str = "site:";

/// The error fact that has the target of a link out of a subzone, followed by the rest of the path.
pub const LEADS_TO: &str = "leads_to";

/// A tree and the context of the caller that accesses it.
#[derive(Clone, nexus_macros::SendSync)]
pub struct Caller {
    pub tree: Arc<Tree>,
    pub context: Context,
    /// Whether the caller acts on paths that others control, and therefore follows only [safe
    /// links](Self::check_links).
    pub distrusts_links: bool,
}

#[nexus_macros::declare_send]
impl Caller {
    /// Creates the system caller, for background work that no request started.
    pub fn system(tree: Arc<Tree>) -> Self {
        Self {
            tree,
            context: Context::system(),
            distrusts_links: false,
        }
    }

    /// Returns the principal's name as it appears in records.
    pub fn actor(&self) -> String {
        self.context.principal.actor()
    }

    /// Returns whether the caller repeats changes that another site has already accepted.
    pub(crate) fn is_another_site(&self) -> bool {
        let who = &self.context.principal;
        who.key_id
            .as_ref()
            .is_some_and(|id| id.starts_with(SITE_KEY))
            && who.guest().is_none()
    }

    /// Checks that the caller may perform `action` on a path. Every read and change passes this
    /// check.
    pub async fn permit(&self, action: Action, path: &str, inodes: &[u64]) -> Result<()> {
        self.check_in_force()?;
        let target = Target { path, inodes };
        self.tree
            .authorizer
            .authorize(&self.context, action, target)
            .await
    }

    /// Works like [`permit`](Self::permit), for a target that the caller specified by inode number.
    pub async fn permit_asked(
        &self,
        action: Action,
        asked: InodeTarget<'_>,
        (path, inodes): (&str, &[u64]),
    ) -> Result<()> {
        let refusal = match self.permit(action, path, inodes).await {
            Err(error) if error.kind() == Kind::PermissionDenied => error,
            other => return other,
        };
        if refusal.fact(HIDDEN).is_none() {
            return Err(asked.without_path(&refusal));
        }
        // If the caller can see the directory, report the same error as for a missing name.
        let depth = inodes.iter().position(|ino| *ino == asked.ino);
        if let (Some(_), Some((directory, _)), Some(depth)) = (asked.name, path::split(path), depth)
            && self
                .permit(Action::Stat, directory, &inodes[..=depth])
                .await
                .is_ok()
        {
            return Err(not_found(path).because(refusal));
        }
        Err(gone(asked.ino).because(refusal))
    }

    /// Returns the path of an inode and the inodes on it, after checking that `action` is allowed
    /// there.
    pub async fn permit_inode(&self, action: Action, ino: Ino) -> Result<(String, Vec<u64>)> {
        let (path, chain) = self.place_of(ino).await?;
        self.permit_asked(action, InodeTarget::inode(ino.0), (&path, &chain))
            .await?;
        Ok((path, chain))
    }

    /// Works like [`permit`](Self::permit), for a resolved path. It first checks that each symbolic
    /// link on the path is visible. A hidden link is reported as not found.
    pub async fn permit_at(&self, action: Action, place: &ResolvedPath<'_>) -> Result<()> {
        for link in &place.links {
            let seen = self.permit(Action::Stat, &link.path, &link.chain).await;
            let Err(refused) = seen else {
                self.check_stays_in_zone(link)?;
                continue;
            };
            if refused.kind() == Kind::PermissionDenied {
                let permitted = self.permit(action, &link.on, &link.chain).await;
                permitted.map_err(|refusal| hide_denial(refusal, &link.on))?;
            }
            return Err(hide_denial(refused, &link.on));
        }
        if self.distrusts_links && !place.links.is_empty() {
            Box::pin(self.check_links(place)).await?;
        }
        match place.asked {
            Some(asked) => {
                let found = (&*place.path, &place.chain[..]);
                self.permit_asked(action, asked, found).await
            }
            None => {
                let permitted = self.permit(action, &place.path, &place.chain).await;
                permitted.map_err(|refusal| hide_denial(refusal, &place.path))
            }
        }
    }

    /// Refuses a link that leads a guest out of the zone. In a subzone every absolute link does, and the
    /// error tells the zones above where to continue.
    fn check_stays_in_zone(&self, link: &Link) -> Result<()> {
        let who = &self.context.principal;
        let is_subzone = who.placement().is_subzone();
        let directory = path::split(&link.path).map_or("/", |it| it.0);
        // A subfork stands for the root of its zone.
        let top = subfork_of(directory).map(subfork_path).unwrap_or_default();
        let directory = directory.strip_prefix(&top).unwrap_or(directory);
        if who.guest().is_none()
            || !(is_subzone && link.target.starts_with('/')
                || path::leaves_root(directory, &link.target))
        {
            return Ok(());
        }
        let error = Error::not_found(
            "the symbolic link leads out of the mounted zone; use the path of its target",
        )
        .with("path", &link.path);
        Err(match is_subzone && !self.distrusts_links {
            true => error.with(
                LEADS_TO,
                [link.target.as_str(), &link.on[link.path.len()..]].concat(),
            ),
            false => error,
        })
    }

    /// Checks stat access and returns whether the path is hidden. It is for operations that do not
    /// treat a missing path as an error.
    pub async fn is_hidden(&self, place: &ResolvedPath<'_>) -> Result<bool> {
        match self.permit_at(Action::Stat, place).await {
            Err(error) if error.kind() == Kind::NotFound && place.links.is_empty() => Ok(true),
            permitted => permitted.map(|()| false),
        }
    }

    /// Checks access to everything below a directory. Call it after checking the directory itself.
    pub async fn permit_below(&self, action: Action, path: &str, inodes: &[u64]) -> Result<()> {
        let target = Target { path, inodes };
        self.tree
            .authorizer
            .authorize_below(&self.context, action, target)
            .await
    }

    /// Returns whether the caller's permissions depend on inodes.
    pub fn follows_inodes(&self) -> bool {
        self.tree.authorizer.follows_inodes(&self.context)
    }

    /// Works like [`permit`](Self::permit), for the path that the commit `when` recorded for an
    /// inode. It applies the current permissions of the directories that were on the path at that
    /// time.
    pub async fn permit_on_record(
        &self,
        action: Action,
        (path, ino): (&str, u64),
        when: Revision,
    ) -> Result<()> {
        if !self.follows_inodes() || !path.starts_with('/') {
            return self.permit(action, path, &[Ino::ROOT.0, ino]).await;
        }
        let view = self.tree.view(At::Latest).await?;
        let mut permitted = Ok(());
        for at in [when, Revision(when.0.saturating_sub(1))] {
            let chain = match Box::pin(resolve(&view.as_of(at), path, false)).await {
                Ok(place) => place.chain,
                Err(error) if matches!(error.kind(), Kind::Unavailable | Kind::Corrupt) => {
                    return Err(error);
                }
                Err(error) => {
                    return Err(Error::denied(
                        "access cannot be checked because the file's location at that \
                             time is no longer known",
                    )
                    .because(error));
                }
            };
            let here = self.permit(action, path, &chain).await;
            if chain.last() == Some(&ino) {
                return here;
            }
            // If the inode was at this path neither before nor after the commit, both states must
            // allow access.
            permitted = permitted.and(here);
        }
        permitted
    }

    /// Checks that the caller may perform administrative operations.
    pub async fn administer(&self) -> Result<()> {
        self.permit(Action::Administer, "/", &[]).await
    }

    /// Fails if the request's deadline has passed or its credential is no longer valid.
    pub fn check_may_continue(&self) -> Result<()> {
        self.check_in_force()?;
        nexus_resources::cpu::check_wanted()?;
        if self.context.deadline.is_none() {
            return Ok(());
        }
        self.context.check_deadline(self.tree.clock.now())
    }

    #[doc(hidden)]
    pub fn check_goes_on(&self) -> Result<()> {
        self.check_may_continue()
    }

    fn check_in_force(&self) -> Result<()> {
        let clock = &self.tree.clock;
        self.context.principal.check_in_force(|| clock.now())
    }

    /// Wraps a stream so that it fails once the caller's credential is no longer valid.
    pub fn while_in_force(&self, body: ByteStream) -> ByteStream {
        let caller = self.clone();
        Box::pin(body.map(move |piece| {
            caller.check_in_force()?;
            piece
        }))
    }

    /// Returns the path of an inode and the inodes on it. For an unlinked open file, returns the
    /// path by which it was opened.
    pub async fn place_of(&self, ino: Ino) -> Result<(String, Vec<u64>)> {
        let mut view = self.tree.view(At::Latest).await?;
        for _ in 0..TORN_MAX {
            match self.place_in(&view, ino.0).await {
                // The inode exists but has no path, so a concurrent move may be in progress.
                Err(error)
                    if error.kind() == Kind::NotFound && view.inode(ino.0).await?.is_some() =>
                {
                    view.fresh = true;
                    tokio::task::yield_now().await;
                }
                place => return place,
            }
        }
        self.place_in(&view, ino.0).await
    }

    pub async fn place_in(&self, view: &View<'_>, ino: u64) -> Result<(String, Vec<u64>)> {
        // A file may have hard links both inside and outside the directory that a guest can use.
        if let Some(guest) = self.context.principal.guest()
            && let Some(place) = view.path_within(ino, guest.directory).await?
        {
            return Ok(place);
        }
        if let Some(place) = view.path_of(ino).await? {
            return Ok(place);
        }
        self.tree.hooks.opened_by(ino).ok_or_else(|| gone(ino))
    }
}

/// Reports a hidden path as not found. The denial is kept as the cause for the audit log, and front
/// ends never return it.
fn hide_denial(refusal: Error, path: &str) -> Error {
    match refusal.fact(HIDDEN) {
        Some(_) => not_found(path).because(refusal),
        None => refusal,
    }
}
