//! Clears the set-user-ID and set-group-ID bits where Linux does so on a disk.
//!
//! `FUSE_HANDLE_KILLPRIV_V2` leaves this to the mount, so that the kernel need not query
//! `security.capability` before each write. The kernel marks the requests as follows:
//!
//! * A write, a truncation and an open with `O_TRUNC` have a flag if the caller lacks `CAP_FSETID`.
//!   The kernel turns `copy_file_range` into such writes.
//! * `fallocate` has no flag.
//! * `chown(-1, -1)` is a `setattr` without changes, because `fuse_setattr` in `fs/fuse/dir.c` removes
//!   the new mode. The kernel therefore does not check that the caller owns the file. It sends the same
//!   request before an unprivileged caller changes the content of a file that has such bits.

use fuser::INodeNo;
use nexus_types::{FileKind, SetAttributes, Stat};

use crate::bridge::FuseResult;
use crate::credentials::Credentials;
use crate::mounted::Core;

impl Core {
    /// Clears the set-id bits of the file that has these attributes, and returns its new attributes.
    pub(crate) async fn drop_set_ids(&self, stat: Stat, by: Credentials) -> FuseResult<Stat> {
        let mode = by.mode_after_change(&stat);
        if stat.kind != FileKind::File || mode == stat.mode {
            return Ok(stat);
        }
        let set = SetAttributes {
            mode: Some(mode),
            ..SetAttributes::default()
        };
        let changed = self.volume.setattr(stat.ino, set).await?;
        // After a change of content, the kernel asks again only for the size and the times.
        self.news.invalidate_attributes(INodeNo(stat.ino.0));
        Ok(changed)
    }
}
