//! Keeps the attributes that a program sets on a new file with its unflushed writes, so that both
//! become one commit. `tar` would otherwise need three more for each file.

use nexus_kernel::{Durability, Result};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use super::file_state::OpenFile;
use crate::session::Session;
use crate::types::{Ino, SetAttributes, Stat};

/// The longest tick of the clock from which Linux takes the times of files, in nanoseconds.
const TICK_NANOS: i64 = 10_000_000;

#[compile_once]
impl Session {
    /// Works like [`setattr`](Self::setattr) with relaxed durability, but may leave the change to
    /// the next flush of a new file that the caller is writing.
    ///
    /// # Errors
    ///
    /// As [`setattr`](Self::setattr).
    #[doc(hidden)]
    pub async fn setattr_buffered(&self, ino: Ino, set: SetAttributes) -> Result<Stat> {
        // A hook must be able to refuse the change without refusing the writes.
        let may_wait = set.size.is_none()
            && set != SetAttributes::default()
            && self.caller.interceptor(false).is_none();
        let open = self.zone.handles.get(ino.0);
        if let Some(file) = open.filter(|file| may_wait && file.writers() > 0) {
            self.caller.permit_inode(Action::Write, ino).await?;
            if let Some(stat) = file.buffer_attributes(self, set).await? {
                return Ok(stat);
            }
        }
        self.setattr(ino, set, Durability::Relaxed).await
    }
}

impl OpenFile {
    /// Adds a change to the draft and returns the new attributes, or `None` if the change needs a
    /// commit of its own.
    async fn buffer_attributes(
        &self,
        session: &Session,
        set: SetAttributes,
    ) -> Result<Option<Stat>> {
        let _changing = self.changing.lock().await;
        let before = self.stat(&session.zone).await?;
        let mut state = self.state.lock().await;
        let stored = state.inode.as_ref();
        if !stored.is_some_and(|it| it.record.version == 1 && it.record.size == 0) {
            return Ok(None);
        }
        let now = session.zone.now();
        // Programs that copy a file create it with a mode, and then set the same mode. Within one
        // tick, that need not even move the change time.
        let same_mode = SetAttributes {
            mode: Some(before.mode),
            ..SetAttributes::default()
        };
        if set == same_mode && now.0.saturating_sub(before.changed.0) < TICK_NANOS {
            return Ok(Some(before));
        }
        // A draft without bytes may only be the truncation of an open, which no flush commits.
        if state.draft.is_none()
            || before.size == 0
            || state.has_other_writer(&session.caller.context)
            || before.is_restricted_by(&set)
        {
            return Ok(None);
        }
        let earlier = state.attributes.map(|(set, _)| set).unwrap_or_default();
        state.attributes = Some((set.after(earlier), now));
        Ok(Some(before.with_attributes(&set, now)))
    }

    /// Returns whether the next write-back may overwrite a change that is committed before it.
    pub(super) async fn may_overwrite(&self, set: &SetAttributes) -> bool {
        if *set == SetAttributes::default() {
            return false;
        }
        set.modified.is_some() || self.state.lock().await.attributes.is_some()
    }
}
