//! Checks whether a caller who is not an administrator may erase the history of a file.

use std::collections::BTreeSet;

use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::Action;

use super::{Lifetime, all};
use crate::records::InodeRecord;
use crate::session::Session;
use crate::view::View;
use crate::{keys, path};

impl Session {
    /// Fails unless the file has always been below one of `directories`, at a path where the caller
    /// may delete. Every file passes if `directories` is `None`.
    pub(super) async fn check_bounds(
        &self,
        view: View<'_>,
        ino: u64,
        states: &[(InodeRecord, Lifetime)],
        directories: Option<&[String]>,
    ) -> Result<()> {
        let Some(directories) = directories else {
            return Ok(());
        };
        let refused = || {
            Error::denied(
                "this file has not always been one of your memories, so only an \
                 administrator can erase its history; `rm` removes the file and keeps the \
                 history",
            )
        };
        let floor = view.tree.oldest_readable();
        for (state, (since, until)) in states {
            if state.links > 1 {
                return Err(refused());
            }
            // The file's directory may have moved during this state. Check both ends of the state,
            // as far as history reaches, and every revision that a snapshot or fork has pinned.
            let pins = all(view, keys::pins_between(*since, until.next())).await?;
            let moments: BTreeSet<_> = pins
                .iter()
                .map(|pin| keys::pinned_revision(&pin.key))
                .chain([*since, *until].map(|end| end.max(floor)))
                .collect();
            for at in moments {
                // A deleted tree has no path while it is being purged.
                let Some((directory, mut inodes)) = view.as_of(at).path_of(state.parent).await?
                else {
                    continue;
                };
                inodes.push(ino);
                match self
                    .caller
                    .permit(
                        Action::Delete,
                        &path::join(&directory, &state.name),
                        &inodes,
                    )
                    .await
                {
                    Ok(())
                        if directories
                            .iter()
                            .any(|allowed| path::is_within(&directory, allowed)) => {}
                    Err(error) if error.kind() != Kind::PermissionDenied => return Err(error),
                    _ => return Err(refused()),
                }
            }
        }
        Ok(())
    }
}
