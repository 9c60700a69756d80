//! Warns of a rollback that takes back what an update has brought into a fork.

use nexus_kernel::{Kind, Result, Revision};
use nexus_service_api::helpers::none_if;

use crate::forks::part_of;
use crate::records::InodeRecord;
use crate::session::Session;
use crate::view::View;

const DROPS_UPDATE: &str = "the origin has changed this file since that version, and the rollback \
    leaves those changes out; merging the fork or accepting the proposal can remove them from the \
    origin too, so undo the rollback unless you intend that";

#[nexus_macros::declare_send]
impl Session {
    /// Returns a warning if the file `ino` is in a fork, and an update has brought changes that its
    /// earlier `state`, from the revision `since`, lacks.
    pub(crate) async fn rollback_warning(
        &self,
        ino: u64,
        state: &InodeRecord,
        since: Revision,
    ) -> Result<Option<String>> {
        let view = View::latest(&self.zone);
        let Some(part) = view.part(ino).await? else {
            return Ok(None);
        };
        let Some(file) = view.inode(ino).await? else {
            return Ok(None);
        };
        if view.epoch(&part).await?.since == part.since || file.record.etag == state.etag {
            return Ok(None);
        }
        // Either side may have saved the file as a new inode.
        let named = view.shown_dentry(file.record.parent, &file.record.name);
        let named = none_if(Kind::NotFound, named.await)?.flatten();
        let shown = named.map_or(ino, |(entry, _)| entry.ino);
        let Some((source, original)) = view.history_before_fork(shown).await? else {
            return Ok(None);
        };
        // The earlier state is either the fork's own, or one of the origin.
        let known = match part.is_with(part_of(state.parent)) {
            true => view.tree.epoch(&part, Some(since)).await?.base,
            false => since.max(part.base()),
        };
        let then = view.as_of(known);
        let before = none_if(Kind::NotFound, then.inode(source).await)?.flatten();
        let etag = &original.record.etag;
        let has_it = *etag == state.etag || before.is_some_and(|it| it.record.etag == *etag);
        Ok((!has_it).then(|| DROPS_UPDATE.to_owned()))
    }
}
