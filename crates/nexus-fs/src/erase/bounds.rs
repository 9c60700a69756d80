//! Whose history may be erased by others than administrators.

use std::collections::BTreeSet;

use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::Action;

use super::{Held, all};
use crate::records::InodeRecord;
use crate::session::Session;
use crate::view::View;
use crate::{keys, path};

impl Session {
    /// Refuses a file that was not always below these directories, and the caller's to delete there. Without any, all pass.
    pub(super) async fn check_bounds(
        &self,
        view: View<'_>,
        ino: u64,
        states: &[(InodeRecord, Held)],
        directories: Option<&[String]>,
    ) -> Result<()> {
        let Some(directories) = directories else {
            return Ok(());
        };
        let refused = || {
            Error::denied(
                "this file has not always been a memory of yours, so its history is for an administrator to erase; `rm` removes it and keeps that",
            )
        };
        let floor = view.tree.oldest_readable();
        for (state, (since, until)) in states {
            if state.links > 1 {
                return Err(refused());
            }
            // Its directory may have moved meanwhile: its ends, as far as history reaches, and whatever snapshots and forks show.
            let pins = all(view, keys::pins_between(*since, until.next())).await?;
            let moments: BTreeSet<_> = pins
                .iter()
                .map(|pin| keys::pinned_revision(&pin.key))
                .chain([*since, *until].map(|end| end.max(floor)))
                .collect();
            for at in moments {
                // A tree that was deleted is nowhere while it is cleared away.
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
