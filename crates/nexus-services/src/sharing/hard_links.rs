//! Reports who can access a file through its other hard links.

use nexus_api::{Grant, HardLinkAccess};
use nexus_kernel::{Kind, Result};
use nexus_service_api::{Action, Context, Place};

use super::shares::Shares;

/// The maximum number of other hard links that one response lists.
const LISTED_MAX: usize = 100;

impl Shares {
    pub(super) async fn hard_links(
        &self,
        who: &Context,
        place: &Place,
    ) -> Result<Vec<HardLinkAccess>> {
        let Some(file) = place.inodes.last() else {
            return Ok(Vec::new());
        };
        let mut names = self.places.hard_links(*file, LISTED_MAX + 1).await?;
        names.retain(|(path, _)| *path != place.path);
        let mut links = Vec::new();
        for (path, inodes) in names.into_iter().take(LISTED_MAX) {
            let sharing = self.users_of(&path, &inodes).await?;
            let mut link = HardLinkAccess {
                path: None,
                restricted: sharing.restricted_at.is_some(),
                grants: Vec::new(),
            };
            match self.places.find(who, Action::Read, &path).await {
                Ok(_) => (link.path, link.grants) = (Some(path), sharing.grants),
                Err(error) if !matches!(error.kind(), Kind::NotFound | Kind::PermissionDenied) => {
                    return Err(error);
                }
                Err(_) if self.owns(who, place)? => {
                    let without_path = |grant| Grant {
                        path: String::new(),
                        ..grant
                    };
                    link.grants = sharing.grants.into_iter().map(without_path).collect();
                }
                Err(_) => {}
            }
            links.push(link);
        }
        Ok(links)
    }
}
