//! Who may change or end what somebody has put on a directory: a snapshot, or a workspace registration.

use nexus_kernel::{Error, Result};
use nexus_service_api::{Place, Rights};

use crate::places::gone;
use crate::session::Session;
use crate::view::View;

impl Session {
    /// Refuses everybody but `maker`, the owners of the directory and administrators. The caller has checked the
    /// right to write there. `what` names the thing in the refusal.
    pub(crate) async fn permit_override(
        &self,
        view: View<'_>,
        directory: u64,
        (what, maker): (&str, &str),
    ) -> Result<()> {
        let who = self.context();
        if who.principal.rights == Rights::Admin || self.caller.actor() == maker {
            return Ok(());
        }
        let (path, inodes) = self.caller.place_in(&view, directory).await?;
        let inode = view.inode(directory).await?;
        let place = Place {
            path,
            inodes,
            is_directory: true,
            is_in_store: false,
            maker: inode.ok_or_else(|| gone(directory))?.record.owner.clone(),
        };
        if self
            .zone
            .authorizer
            .may_override(who, &place, maker)
            .await?
        {
            return Ok(());
        }
        Err(Error::denied(format!(
            "only its maker, an owner of the directory or an administrator can change or end this {what}; ask one of them"
        ))
        .with("path", place.path.escape_debug())
        .with("maker", maker.escape_debug()))
    }
}
