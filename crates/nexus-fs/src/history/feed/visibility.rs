//! Reduces a commit to the changes that a caller is permitted to see.

use nexus_kernel::{Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::helpers::is_permitted;
use nexus_service_api::{Action, Target};

use crate::history::log::{Change, ChangeKind, Record, UNDO};
use crate::session::Session;
use crate::types::Ino;

#[compile_once]
impl Session {
    /// Returns whether this caller may see every change in the zone.
    pub(crate) async fn sees_all(&self) -> Result<bool> {
        let root = Target {
            path: "/",
            inodes: &[Ino::ROOT.0],
        };
        let authorizer = &self.zone.authorizer;
        if !authorizer.sees_all_below(&self.caller.context, root).await {
            return Ok(false);
        }
        let reading = self.caller.permit(Action::Read, root.path, root.inodes);
        is_permitted(reading.await)
    }

    /// Returns the record with only the changes that this caller may see, or `None` if it may see
    /// none. The record of an undo lists the undone operations only if all its changes are visible,
    /// because those operations may be hidden too.
    ///
    /// # Errors
    ///
    /// `Unauthenticated`, and any error from the stores.
    pub async fn visible_part(&self, mut record: Record) -> Result<Option<Record>> {
        let mut seen = Vec::with_capacity(record.changes.len());
        let mut is_whole = true;
        for change in record.changes {
            let (kind, moved) = (change.kind, change.old_path.is_some());
            let near = self.visible_change(change, record.revision).await?;
            is_whole &= near
                .as_ref()
                .is_some_and(|near| near.kind == kind && near.old_path.is_some() == moved);
            seen.extend(near);
        }
        record.changes = seen;
        if !is_whole && record.operation.as_deref() == Some(UNDO) {
            record.about.clear();
        }
        Ok(Some(record).filter(|record| !record.changes.is_empty()))
    }

    /// Returns a change as this caller may see it. A move to a hidden path appears as a deletion,
    /// and a move from a hidden path omits its source.
    async fn visible_change(&self, mut change: Change, when: Revision) -> Result<Option<Change>> {
        let sees_old = match &change.old_path {
            Some(old) => self.may_know(&change, old, when).await?,
            None => false,
        };
        let sees_new = self.may_know(&change, &change.path, when).await?;
        if sees_new {
            change.old_path = change.old_path.filter(|_| sees_old);
            change.old_parent = change.old_parent.filter(|_| sees_old);
            return Ok(Some(change));
        }
        let removed = match change.kind {
            ChangeKind::FileRename => ChangeKind::FileDelete,
            ChangeKind::DirRename => ChangeKind::DirDelete,
            // The change created something at a hidden path and left its source unchanged.
            _ => return Ok(None),
        };
        let old = change.old_path.take().filter(|_| sees_old);
        Ok(old.map(|path| Change {
            kind: removed,
            path,
            parent: change.old_parent.take().unwrap_or(change.parent),
            ..change
        }))
    }

    /// Returns whether this caller may see a change at `path`. The caller sees changes to what it
    /// may read, and changes to a whole directory tree that contains something it may read.
    pub(crate) async fn may_know(
        &self,
        change: &Change,
        path: &str,
        when: Revision,
    ) -> Result<bool> {
        // The pattern of a retention policy could reveal hidden names.
        let is_of_a_policy = matches!(
            change.kind,
            ChangeKind::RetentionSet | ChangeKind::RetentionRemove
        );
        if is_of_a_policy && self.caller.follows_inodes() {
            return Ok(false);
        }
        let action = if change.kind.is_of_a_tree() {
            Action::Stat
        } else {
            Action::Read
        };
        let file = (path, change.ino.0);
        is_permitted(self.caller.permit_on_record(action, file, when).await)
    }
}
