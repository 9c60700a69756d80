//! Where things are, for services that go by inodes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use nexus_kernel::Result;
use nexus_service_api::{Action, Context, Place, Places};

use crate::session::Session;
use crate::shared::Shared;
use crate::types::At;

pub(crate) struct Whereabouts(pub(crate) Arc<Shared>);

#[async_trait]
impl Places for Whereabouts {
    async fn find(&self, who: &Context, action: Action, path: &str) -> Result<Place> {
        let (session, view) = (
            Session::new(&self.0, who.clone()),
            self.0.view(At::Latest).await?,
        );
        let found = session.seek(&view, action, path, true).await?;
        let above = &found.place.chain[..found.place.chain.len() - 1];
        let stores = self.0.external();
        Ok(Place {
            is_in_store: stores.is_some_and(|stores| above.iter().any(|ino| stores.holds(*ino))),
            path: found.place.path.into_owned(),
            inodes: found.place.chain.into_vec(),
            is_directory: found.inode.record.is_dir(),
            maker: found.inode.record.owner.clone(),
        })
    }

    async fn way_to(&self, inode: u64) -> Result<Option<(String, Vec<u64>)>> {
        let view = self.0.view(At::Latest).await?;
        let found = match view.path_of(inode).await? {
            // It may have been on the move: a revision is one state.
            None => view.as_of(self.0.revision().await?).path_of(inode).await?,
            found => found,
        };
        Ok(found)
    }

    fn moves(&self) -> Option<u64> {
        Some(self.0.counters.moves.load(Ordering::Acquire))
    }
}
