//! Decides who may change or delete a snapshot or a workspace registration that someone else
//! created.

use nexus_kernel::{Error, Result};
use nexus_service_api::{Place, Rights};

use crate::places::gone;
use crate::session::Session;
use crate::view::View;

impl Session {
    /// Permits only `maker`, the owners of the directory and administrators. Write access must have
    /// been checked already. `what` names the object in the error message.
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
            "only its creator, an owner of the directory or an administrator can change \
             or remove this {what}; ask one of them"
        ))
        .with("path", place.path.escape_debug())
        .with("maker", maker.escape_debug()))
    }
}
