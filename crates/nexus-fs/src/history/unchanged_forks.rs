//! Tells from a few of its rows whether a fork has nothing to merge into its origin, and when it was last merged.

use bytes::Bytes;
use nexus_kernel::{KeyRange, Result};
use nexus_macros::compile_once;

use crate::forks::in_part;
use crate::forks::pins::MergedRecord;
use crate::forks::rows::state_in;
use crate::keys;
use crate::records::InodeRecord;
use crate::session::Session;
use crate::types::Ino;
use crate::view::View;

/// The maximum number of inodes that are compared in each part of a fork.
const INODES_MAX: usize = 100;

fn between([start, end]: [Bytes; 2]) -> KeyRange {
    KeyRange { start, end }
}

/// Returns whether a merge finds two inodes equal, apart from entries and metadata.
fn is_same(own: &InodeRecord, original: &InodeRecord) -> bool {
    (own.is_dir() || (&own.etag, own.special) == (&original.etag, original.special))
        && (own.kind, own.mode, own.uid, own.gid)
            == (original.kind, original.mode, original.uid, original.gid)
}

#[compile_once]
impl Session {
    /// Returns `true` only if the fork whose root is `top` has nothing to merge into its origin in this zone.
    /// After `false`, only a planned merge can tell. It checks no permissions.
    #[doc(hidden)]
    pub async fn is_fork_unchanged(&self, top: Ino) -> Result<bool> {
        let view = View::latest(&self.zone);
        let Some(part) = view.part(top.0).await? else {
            return Ok(false);
        };
        for pair in &part.record.pairs {
            let span = [in_part(pair.part, 0), in_part(pair.part + 1, 0)];
            let names = between(span.map(|dir| keys::dentry(dir, "")));
            let metadata = between(span.map(keys::own_metadata));
            if view.tree.first_row(names).await?.is_some()
                || view.tree.first_row(metadata).await?.is_some()
            {
                return Ok(false);
            }
            // An update keeps a row for its modification time, which is not merged.
            let inodes = between(span.map(keys::inode));
            let page = view.scan(inodes, INODES_MAX).await?;
            if page.more {
                return Ok(false);
            }
            for row in page.entries {
                let source = in_part(pair.source, keys::last_number(&row.key));
                let original = view.inode(source).await?;
                let both = state_in::<InodeRecord>(&row.value)?.zip(original);
                if !both.is_some_and(|(own, original)| is_same(&own, &original.record)) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Returns the last commit that merged changes of the fork whose root is `top` into its origin in this zone,
    /// even if they left the origin as it was. It checks no permissions.
    #[doc(hidden)]
    pub async fn last_merge_into_origin(&self, top: Ino) -> Result<Option<u64>> {
        let view = View::latest(&self.zone);
        let Some(part) = view.part(top.0).await? else {
            return Ok(None);
        };
        let key = keys::merged(part.fork(), part.record.origin);
        let Some(row) = view.get(&key).await? else {
            return Ok(None);
        };
        let record = MergedRecord::read(row)?;
        let whole = record.recent.iter().filter(|it| !it.is_idle);
        let partial = record.partial.iter().map(|it| it.commit);
        Ok(whole.map(|it| it.commit).chain(partial).max())
    }
}
