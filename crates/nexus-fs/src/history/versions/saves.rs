//! Lists the saves of a file.

use nexus_api::{ListSaves, Save};
use nexus_kernel::{Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::page_size;
use super::states::version;
use super::walk::{Found, Walk};
use crate::history::blame::origin_author;
use crate::session::Session;
use crate::types::At;

#[compile_once]
impl Session {
    /// Returns the saves of a file, newest first. The list ends where the file lay in a place that the
    /// caller may not read.
    ///
    /// # Errors
    ///
    /// Fails as [`versions`](Self::versions) does.
    pub async fn list_saves(&self, query: ListSaves) -> Result<Vec<Save>> {
        let limit = page_size(query.limit)?;
        let until = Revision(query.before.unwrap_or(u64::MAX));
        let view = self.zone.view(At::Latest).await?;
        let file = self.find_file(&view, &query.path).await?;
        let mut walk = Walk::new(self, file.ino, &file.inode);
        walk.until = until;
        let (current, mut saves) = (file.inode.record.version, Vec::new());
        let system = Session::new(&self.zone, Context::system());
        while saves.len() < limit
            && let Some(save) = walk.next_save().await?
        {
            if save.state.since < until {
                let is_newest = saves.is_empty() && query.before.is_none();
                let mut described = walk.describe(&save, current, is_newest).await?;
                if let Some(author) = origin_author(&system, &save).await? {
                    described.author = author;
                }
                saves.push(described);
            }
        }
        Ok(saves)
    }
}

impl Walk<'_> {
    async fn describe(&mut self, save: &Found, current: u64, is_newest: bool) -> Result<Save> {
        let Found { ino, state, .. } = save;
        let path = self
            .identity
            .readable_path(*ino, &state.record, state.since)
            .await?;
        let step = self
            .identity
            .step(state.since)
            .await?
            .filter(|_| path.is_some());
        let version = version(state, current)?;
        let merger = step.as_ref().and_then(|step| step.merger());
        let merged_by = merger.filter(|it| *it != version.author).map(str::to_owned);
        Ok(Save {
            merged_by,
            version: save.is_numbered.then_some(version.version),
            etag: version.etag.to_string(),
            size: version.size,
            revision: version.revision,
            created: version.created,
            author: version.author,
            current: is_newest || save.is_numbered && version.current,
            path,
            program: step.and_then(|step| step.program().map(str::to_owned)),
        })
    }
}
