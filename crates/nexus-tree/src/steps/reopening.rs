//! Notices that a new directory would get the path of a restricted one that has been moved or removed. Roles stay
//! with their inode, so what a program goes on writing to that path would be readable by more people.

use nexus_kernel::{Error, Result};
use nexus_service_api::helpers::is_permitted;
use nexus_service_api::{Action, Effect, PendingChange, Target};

use crate::path;
use crate::records::DentryRecord;
use crate::resolve::ResolvedPath;
use crate::tx::Tx;

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Refuses to create such a directory merely because it is one of the `count` missing parents of a path.
    pub(super) async fn check_missing_parents(
        &self,
        place: &ResolvedPath<'_>,
        count: usize,
    ) -> Result<()> {
        let Some(path) = self.reopened(place, count).await? else {
            return Ok(());
        };
        Err(Error::not_found(
            "a new directory would take the path of a restricted one, and be open to more people; write to where \
             that one is now, or create the new one with `nexus mkdir` and restrict it",
        )
        .with("path", path))
    }

    /// Adds a warning if the missing path `place` is that of such a directory, unless a restricted one is `moved` there.
    pub(super) async fn warn_of_new_directory(
        &mut self,
        place: &ResolvedPath<'_>,
        moved: Option<u64>,
    ) -> Result<()> {
        if let Some(path) = self.reopened(place, usize::MAX).await?
            && !self.tree().authorizer.restricts(moved.as_slice())?
        {
            self.warnings.push(format!(
                "{path} was restricted, but this new directory is not; restrict it with `nexus restrict`"
            ));
        }
        Ok(())
    }

    /// Returns the first of the `count` outermost missing directories of a path that would have more readers than
    /// its predecessor. Only a predecessor that the caller could read counts.
    async fn reopened(&self, place: &ResolvedPath<'_>, count: usize) -> Result<Option<String>> {
        let authorizer = &self.tree().authorizer;
        if !authorizer.may_restrict() || self.caller.is_another_site() {
            return Ok(None);
        }
        let (mut former, mut so_far) = (place.chain.to_vec(), "/".to_owned());
        let existing = former.len() - 1;
        for (depth, name) in path::names(&place.path)
            .take(existing.saturating_add(count))
            .enumerate()
        {
            so_far = path::join(&so_far, name);
            if depth < existing {
                continue;
            }
            let last = self.view().last_entry(former[depth], name).await?;
            let Some(DentryRecord { ino, .. }) = last.filter(DentryRecord::is_dir) else {
                break;
            };
            former.push(ino);
            let path = so_far.as_str();
            let creation = PendingChange {
                path,
                inode: ino,
                effect: Effect::CreatesDirectory,
            };
            let [was, will_be] = [&former[..], &place.chain].map(|inodes| Target { path, inodes });
            // The authorizer restricts a personal directory by itself.
            if !authorizer.guards(&creation)
                && authorizer.restricts(&[ino])?
                && is_permitted(self.caller.permit(Action::Read, path, &former).await)?
                && !authorizer.new_readers(was, will_be).await?.is_empty()
            {
                return Ok(Some(so_far));
            }
        }
        Ok(None)
    }
}
