//! What the sharing service knows about the path of a public link.

use nexus_api::{LinkCheck, LinkTarget};
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_relations::Access;
use nexus_service_api::{Action, Context, Place};

use super::shares::Shares;

#[compile_once]
impl Shares {
    pub(crate) async fn link_target(
        &self,
        who: &Context,
        path: &str,
        check: LinkCheck,
    ) -> Result<LinkTarget> {
        let (restricted, place) = match check {
            LinkCheck::Owner => (Vec::new(), self.owned(who, path).await?),
            LinkCheck::Exposure => {
                let place = self.places.find(who, Action::Stat, path).await?;
                (self.restricted_in(who, &place).await?, place)
            }
        };
        Ok(LinkTarget {
            maker: self.maker_of(&place),
            path: place.path,
            borders: Vec::new(),
            restricted,
        })
    }

    /// Returns who counts as the creator of a mounted file. Only this zone knows its own delegations.
    pub(crate) fn maker_behind(&self, maker: &str) -> String {
        self.behind(maker)
    }

    /// Returns whether a link may lead through a mount point, which it may not in the fork of a run.
    #[doc(hidden)]
    pub async fn may_link_through(&self, point: u64) -> Result<bool> {
        match self.places.way_to(point).await? {
            Some((_, inodes)) => Ok(self.run_forks_on(&inodes).await?.is_none()),
            None => Ok(false),
        }
    }

    /// Returns the restricted directories that the caller can read at or below `place`.
    async fn restricted_in(&self, who: &Context, place: &Place) -> Result<Vec<String>> {
        let mut shown = vec![(place.path.clone(), place.inodes.clone())];
        if place.is_directory {
            let below = self
                .barriers_below(&place.inodes, self.all_barriers()?)
                .await?;
            shown.extend(below.into_iter().filter(|(path, _)| *path != place.path));
        }
        let mut restricted = Vec::new();
        for (path, inodes) in shown {
            if self
                .sharing_with_links(&path, &inodes)?
                .restricted_at
                .is_some()
                && self.with_access(who, |effective| effective.access(&inodes) >= Access::View)?
            {
                restricted.push(path);
            }
        }
        Ok(restricted)
    }
}
