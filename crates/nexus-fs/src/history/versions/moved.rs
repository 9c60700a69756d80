//! Lists one zone's share of the versions of a file that has moved between zones.

use nexus_api::Save;
use nexus_kernel::{Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::helpers::none_if;

use super::states::{States, version};
use crate::records::MoveRecord;
use crate::session::Session;
use crate::types::At;

#[compile_once]
impl Session {
    /// Returns at most `limit` versions below `below` that precede the one which an inode had at a
    /// revision, and the move that brought the oldest of all its versions here.
    #[doc(hidden)]
    pub async fn earlier_versions(
        &self,
        ino: u64,
        at: Revision,
        below: u64,
        limit: usize,
    ) -> Result<(Vec<Save>, Option<MoveRecord>)> {
        let (view, mut saves, mut origin) = (self.zone.view(At::Latest).await?, Vec::new(), None);
        let Some(last) = none_if(Kind::NotFound, view.as_of(at).inode(ino).await)?.flatten() else {
            return Ok((saves, origin));
        };
        let mut states = States::new(self, ino, &last);
        while let Some(ino) = states.peek().map(|it| it.0)
            && let Some(state) = states.first_of_version().await?
        {
            origin = state
                .record
                .arrival(ino)
                .filter(|_| state.record.follows.is_none())
                .cloned();
            if state.record.version >= below.min(last.record.version) || saves.len() >= limit {
                continue;
            }
            let (version, revision) = (
                version(&state, 0)?,
                state.since.max(view.tree.oldest_readable()),
            );
            let place = none_if(Kind::NotFound, view.as_of(revision).path_of(ino).await)?.flatten();
            saves.push(Save {
                version: Some(version.version),
                etag: version.etag.to_string(),
                size: version.size,
                revision,
                created: version.created,
                author: version.author,
                current: false,
                path: place.map(|(path, _)| path),
                program: None,
                merged_by: None,
            });
        }
        Ok((saves, origin))
    }
}
