//! What the zone with a mount point adds when the roles beyond it are listed or explained.

use nexus_api::{ExplainAccess, Role, Sharing, Verdict};
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::{Context, Place, guest};

use super::files::{HAS_ADMIN_KEY, allowed};
use super::shares::Shares;

/// These methods check no permissions, because the mounted zone has. They fail if the mount has ended.
#[compile_once]
impl Shares {
    async fn place_of(&self, point: u64) -> Result<Place> {
        let (path, inodes) = self
            .places
            .way_to(point)
            .await?
            .ok_or_else(guest::mount_ended)?;
        Ok(Place {
            path,
            inodes,
            is_directory: true,
            is_in_store: false,
            maker: String::new(),
        })
    }

    /// Returns the roles that are in force at a mount point.
    pub async fn sharing_at(&self, point: u64) -> Result<Sharing> {
        let place = self.place_of(point).await?;
        self.sharing_with_links(&place.path, &place.inodes)
    }

    /// Completes the verdict of a zone that this one, `home`, has mounted.
    pub async fn verdict_at_mount(
        &self,
        (point, is_subzone): (u64, bool),
        home: &str,
        ask: &ExplainAccess,
        mut beyond: Verdict,
    ) -> Result<Verdict> {
        let (known, place) = (self.known().await?, self.place_of(point).await?);
        let asked = known.one(&ask.subject)?.object;
        if let Some(barred) = self.barred(&asked, ask.role) {
            return Ok(barred);
        }
        if known.has_admin_key(&asked, self.clock.now()) {
            return Ok(if is_subzone {
                allowed(HAS_ADMIN_KEY)
            } else {
                beyond
            });
        }
        let role = if is_subzone { ask.role } else { Role::Viewer };
        let mut here = match guest::split(&asked.id) {
            None => self.verdict(&place, &asked, role)?,
            Some(_) if !ask.groups.is_empty() => {
                self.verdict_on_guest(&Context::system(), &place, &asked, (role, &ask.groups))?
            }
            // The guest may come through a mount of its own.
            Some(_) => return Ok(beyond),
        };
        if !is_subzone {
            here.reasons.insert(
                0,
                format!(
                    "they cannot see the mount point {}; share a directory above it",
                    place.path
                ),
            );
            return Ok(if here.allowed { beyond } else { here });
        }
        let is_inherited = !beyond.allowed || beyond.reasons.iter().all(|it| it.ends_with(" at /"));
        if is_inherited && here.allowed == beyond.allowed {
            return Ok(here);
        }
        for reason in &mut beyond.reasons {
            let local = reason.replacen(&guest::qualify(home, ""), "", 1);
            let whole = local.replacen(" at /", &format!(" at {}/", place.path), 1);
            whole.trim_end_matches('/').clone_into(reason);
        }
        Ok(beyond)
    }
}
