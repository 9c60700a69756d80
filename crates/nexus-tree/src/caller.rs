//! The tree as one caller sees it: the one place where rights are asked for.

use std::sync::Arc;

use futures::StreamExt;
use nexus_kernel::{ByteStream, Error, Kind, Result, Revision};
use nexus_service_api::{Action, Context, HIDDEN, Target};

use crate::errors::{gone, not_found};
use crate::path;
pub use crate::resolve::TORN_MAX;
use crate::resolve::{Asked, ResolvedPath, resolve};
use crate::tree::Tree;
use crate::types::{At, Ino};
use crate::view::View;

mod intercepted;
mod links;

/// Who asks, and which tree.
#[derive(Clone, nexus_macros::SendSync)]
pub struct Caller {
    pub tree: Arc<Tree>,
    pub context: Context,
    /// It acts on paths that others control, so it follows only [harmless links](Self::check_links).
    pub distrusts_links: bool,
}

#[nexus_macros::declare_send]
impl Caller {
    /// The system itself, for what no request asked for.
    pub fn system(tree: Arc<Tree>) -> Self {
        Self {
            tree,
            context: Context::system(),
            distrusts_links: false,
        }
    }

    /// The principal as records name it.
    pub fn actor(&self) -> String {
        self.context.principal.actor()
    }

    /// The one authorization point: nothing is read or changed without passing it.
    pub async fn permit(&self, action: Action, path: &str, inodes: &[u64]) -> Result<()> {
        self.check_in_force()?;
        let target = Target { path, inodes };
        self.tree
            .authorizer
            .authorize(&self.context, action, target)
            .await
    }

    /// As [`permit`](Self::permit), of where an inode is that was asked for by its number.
    pub async fn permit_asked(
        &self,
        action: Action,
        asked: Asked<'_>,
        (path, inodes): (&str, &[u64]),
    ) -> Result<()> {
        let refusal = match self.permit(action, path, inodes).await {
            Err(error) if error.kind() == Kind::PermissionDenied => error,
            other => return other,
        };
        if refusal.fact(HIDDEN).is_none() {
            return Err(asked.without_path(&refusal));
        }
        // As for a name that is missing, if its directory may be seen.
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

    /// Where an inode is, if that may be done there.
    pub async fn permit_inode(&self, action: Action, ino: Ino) -> Result<(String, Vec<u64>)> {
        let (path, chain) = self.place_of(ino).await?;
        self.permit_asked(action, Asked::inode(ino.0), (&path, &chain))
            .await?;
        Ok((path, chain))
    }

    /// As [`permit`](Self::permit), of where a path led; first whether each link on the way may
    /// be seen. One that may not is refused as if nothing were there.
    pub async fn permit_at(&self, action: Action, place: &ResolvedPath<'_>) -> Result<()> {
        for link in &place.links {
            let seen = self.permit(Action::Stat, &link.path, &link.chain).await;
            let Err(refused) = seen else {
                continue;
            };
            if refused.kind() == Kind::PermissionDenied {
                let permitted = self.permit(action, &link.on, &link.chain).await;
                permitted.map_err(|refusal| as_told(refusal, &link.on))?;
            }
            return Err(as_told(refused, &link.on));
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
                permitted.map_err(|refusal| as_told(refusal, &place.path))
            }
        }
    }

    /// Asks for a stat, for those to whom a missing place is no error: says whether it is hidden.
    pub async fn is_hidden(&self, place: &ResolvedPath<'_>) -> Result<bool> {
        match self.permit_at(Action::Stat, place).await {
            Err(error) if error.kind() == Kind::NotFound && place.links.is_empty() => Ok(true),
            permitted => permitted.map(|()| false),
        }
    }

    /// Asks about all that is below a directory, once that itself is permitted.
    pub async fn permit_below(&self, action: Action, path: &str, inodes: &[u64]) -> Result<()> {
        let target = Target { path, inodes };
        self.tree
            .authorizer
            .authorize_below(&self.context, action, target)
            .await
    }

    /// Whether this caller's rights go by inodes.
    pub fn follows_inodes(&self) -> bool {
        self.tree.authorizer.follows_inodes(&self.context)
    }

    /// As [`permit`](Self::permit), of a path that the commit `when` has put on record about an inode. It goes
    /// by today's rights on the directories of then.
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
                    return Err(
                        Error::denied("it is not known any more where this was").because(error)
                    );
                }
            };
            let here = self.permit(action, path, &chain).await;
            if chain.last() == Some(&ino) {
                return here;
            }
            // Where it was neither before nor after, both must allow it.
            permitted = permitted.and(here);
        }
        permitted
    }

    /// Asks for an action that is not about a file.
    pub async fn administer(&self) -> Result<()> {
        self.permit(Action::Administer, "/", &[]).await
    }

    /// Refuses to go on past the request's deadline, or with a credential that has ended.
    pub fn check_goes_on(&self) -> Result<()> {
        self.check_in_force()?;
        if self.context.deadline.is_none() {
            return Ok(());
        }
        self.context.check_deadline(self.tree.clock.now())
    }

    fn check_in_force(&self) -> Result<()> {
        let clock = &self.tree.clock;
        self.context.principal.check_in_force(|| clock.now())
    }

    /// A body that ends with the credential it was opened with.
    pub fn while_in_force(&self, body: ByteStream) -> ByteStream {
        let caller = self.clone();
        Box::pin(body.map(move |piece| {
            caller.check_in_force()?;
            piece
        }))
    }

    /// The path of an inode and the inodes on it; of an open file without a name, the path
    /// it was opened by.
    pub async fn place_of(&self, ino: Ino) -> Result<(String, Vec<u64>)> {
        let mut view = self.tree.view(At::Latest).await?;
        for _ in 0..TORN_MAX {
            match self.place_in(&view, ino.0).await {
                // On the move, maybe: it exists, and no names lead to it.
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
        if let Some(place) = view.path_of(ino).await? {
            return Ok(place);
        }
        self.tree.hooks.opened_by(ino).ok_or_else(|| gone(ino))
    }
}

/// What is hidden is not there. The refusal stays its cause, which no door tells, for the audit.
fn as_told(refusal: Error, path: &str) -> Error {
    match refusal.fact(HIDDEN) {
        Some(_) => not_found(path).because(refusal),
        None => refusal,
    }
}
