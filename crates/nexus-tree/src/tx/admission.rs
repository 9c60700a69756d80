//! Passes a commit's changes to the authorizer before the commit is sent, whichever operation made
//! them.

use nexus_api::proposal_paths;
use nexus_kernel::{Error, Result};
use nexus_service_api::{Effect, PendingChange};

use super::Tx;
use crate::log::ChangeKind;
use crate::records::ChangeRecord;

impl Tx<'_> {
    /// See [`nexus_service_api::Authorizer::admit`].
    pub(super) async fn admit(&self) -> Result<()> {
        if self.tree().has_proposals() && self.tree().external().is_some() {
            Box::pin(self.check_proposed_outside_stores()).await?;
        }
        let authorizer = &self.tree().authorizer;
        let guarded: Vec<_> = self
            .changes
            .iter()
            .filter_map(|change| {
                let is_moved = self
                    .loaded_inode(change.ino)
                    .is_some_and(|it| it.moved_from.is_some());
                let pending = pending(change, is_moved && self.is_new(change.ino))?;
                (authorizer.guards(&pending) && !self.is_in_store(change)).then_some(pending)
            })
            .collect();
        if guarded.is_empty() || self.caller.is_another_site() {
            return Ok(());
        }
        authorizer.admit(&self.caller.context, &guarded).await
    }

    /// A proposal has only the names that were last listed in a store, so it cannot know what it would
    /// replace there.
    async fn check_proposed_outside_stores(&self) -> Result<()> {
        for change in &self.changes {
            if proposal_paths::contains(&change.path)
                && let Some(part) = self.view.part(change.parent).await?
                && self
                    .tree()
                    .external_of(part.source_of(change.parent))
                    .is_some()
            {
                return Err(Error::unsupported(
                    "changes in an attached store cannot be proposed; write the file elsewhere, or \
                     ask a person to change it",
                )
                .with("path", &change.path));
            }
        }
        Ok(())
    }

    /// Returns whether a change is in an attached store. Other programs change such a store
    /// directly, so rules about its names cannot be enforced.
    fn is_in_store(&self, change: &ChangeRecord) -> bool {
        let record = self.loaded_inode(change.ino);
        record.is_some_and(|record| record.external.is_some())
            || self.tree().external_of(change.parent).is_some()
    }
}

fn pending(change: &ChangeRecord, has_arrived: bool) -> Option<PendingChange<'_>> {
    use ChangeKind::*;
    let from = change.old_path.as_deref().unwrap_or_default();
    let effect = match ChangeKind::of_code(change.kind)? {
        kind if kind.leaves_files() => return None,
        DirCreate => Effect::CreatesDirectory,
        DirRestore => Effect::RestoresDirectory,
        DirRename => Effect::MovesDirectory(from),
        DirCopy => Effect::CopiesDirectory(from),
        FileWrite if change.version <= 1 || has_arrived => Effect::PutsFile,
        FileRename | FileCopy | LinkCreate | SymlinkCreate => Effect::PutsFile,
        FileDelete | DirDelete => Effect::Removes,
        _ => Effect::Modifies,
    };
    Some(PendingChange {
        path: &change.path,
        inode: change.ino,
        effect,
    })
}
