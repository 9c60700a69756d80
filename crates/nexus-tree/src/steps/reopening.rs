//! Notices that a new directory would get the path of a restricted one that has been moved or removed. Roles stay
//! with their inode, so what a program goes on writing to that path would be readable by more people.

use nexus_api::NewReaders;
use nexus_kernel::{Error, Result};
use nexus_service_api::helpers::is_permitted;
use nexus_service_api::{Action, Effect, PendingChange, Target};

use crate::forks::is_forked;
use crate::path;
use crate::records::DentryRecord;
use crate::resolve::{End, ResolvedPath};
use crate::tx::Tx;

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Refuses to create such a directory merely because it is one of the `count` missing parents of a path.
    pub(super) async fn check_missing_parents(
        &self,
        place: &ResolvedPath<'_>,
        count: usize,
    ) -> Result<()> {
        let Some(NewReaders { path, .. }) = self.reopened(place, count).await? else {
            return Ok(());
        };
        Err(Error::not_found(
            "a new directory would take the path of a restricted one, and be open to more people; write to where \
             that one is now, or create exactly this path with `nexus mkdir` and restrict it",
        )
        .with("path", path))
    }

    /// Adds a warning if the missing path `place` is that of such a directory, unless a restricted one is `moved` there.
    pub(super) async fn warn_of_new_directory(
        &mut self,
        place: &ResolvedPath<'_>,
        moved: Option<u64>,
    ) -> Result<()> {
        if let Some(NewReaders { path, .. }) = self.reopened(place, usize::MAX).await?
            && !self.tree().authorizer.restricts(moved.as_slice())?
        {
            self.warnings.push(format!(
                "{path} was restricted, but this new directory is not; restrict it with `nexus restrict`"
            ));
        }
        Ok(())
    }

    /// Returns the readers that such a directory would gain if `path` were created.
    pub async fn reopened_by(&self, path: &str) -> Result<Option<NewReaders>> {
        if !self.tree().authorizer.may_restrict() {
            return Ok(None);
        }
        let place = self.resolve(path, false).await?;
        match place.end {
            End::Missing(_) => self.reopened(&place, usize::MAX).await,
            _ => Ok(None),
        }
    }

    /// Returns the first of the `count` outermost missing directories of a path that would have more readers than
    /// a predecessor. Only a predecessor that the caller could read counts.
    async fn reopened(&self, place: &ResolvedPath<'_>, count: usize) -> Result<Option<NewReaders>> {
        if !self.tree().authorizer.may_restrict() || self.caller.is_another_site() {
            return Ok(None);
        }
        let (existing, mut path) = (place.chain.len() - 1, "/".to_owned());
        // The inodes on the way to each earlier directory of the path so far. Its ancestors may be new too.
        let mut formers: Vec<Vec<u64>> = Vec::new();
        let names = path::names(&place.path).take(existing.saturating_add(count));
        for (depth, name) in names.enumerate() {
            path = path::join(&path, name);
            // The entries of a removed fork come from a state that retention may have collected.
            formers.retain(|former| !is_forked(former[depth]));
            formers.extend(place.chain.get(..=depth).map(<[u64]>::to_vec));
            for mut former in std::mem::take(&mut formers) {
                let present = place.chain.get(depth + 1).copied();
                let last = self.view().last_entry(former[depth], name, present).await?;
                if let Some(directory) = last.filter(DentryRecord::is_dir) {
                    former.push(directory.ino);
                    formers.push(former);
                }
            }
            for former in formers.iter().filter(|_| depth >= existing) {
                let readers = self.new_readers_of(&path, former, &place.chain).await?;
                if !readers.is_empty() {
                    return Ok(Some(NewReaders { path, readers }));
                }
            }
        }
        Ok(None)
    }

    /// Returns who could read a new directory below the inodes `above`, but not its restricted predecessor.
    async fn new_readers_of(
        &self,
        path: &str,
        former: &[u64],
        above: &[u64],
    ) -> Result<Vec<String>> {
        let (authorizer, inode) = (&self.tree().authorizer, former[former.len() - 1]);
        let creation = PendingChange {
            path,
            inode,
            effect: Effect::CreatesDirectory,
        };
        // The authorizer restricts a personal directory by itself.
        if authorizer.guards(&creation)
            || !authorizer.restricts(&[inode])?
            || !is_permitted(self.caller.permit(Action::Read, path, former).await)?
        {
            return Ok(Vec::new());
        }
        let [was, will_be] = [former, above].map(|inodes| Target { path, inodes });
        authorizer.new_readers(was, will_be).await
    }
}
