//! Maps between paths and inode numbers, for services that identify files by inode.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use nexus_kernel::Result;
use nexus_service_api::{Action, Context, Place, Places, RunForkPath};

use crate::forks::{in_part, is_forked, part_of};
use crate::path;
use crate::session::Session;
use crate::shared::Shared;
use crate::types::At;

pub(crate) struct Locator(pub(crate) Arc<Shared>);

#[async_trait]
impl Places for Locator {
    async fn find(&self, who: &Context, action: Action, path: &str) -> Result<Place> {
        let (session, view) = (
            Session::new(&self.0, who.clone()),
            self.0.view(At::Latest).await?,
        );
        let found = session.resolve_permitted(&view, action, path, true).await?;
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
            // A concurrent move can hide the path, so retry at a fixed revision, which is
            // consistent.
            None => view.as_of(self.0.revision().await?).path_of(inode).await?,
            found => found,
        };
        Ok(found)
    }

    fn moves(&self) -> Option<u64> {
        Some(self.0.counters.moves.load(Ordering::Acquire))
    }

    async fn hard_links(&self, inode: u64, limit: usize) -> Result<Vec<(String, Vec<u64>)>> {
        let view = self.0.view(At::Latest).await?;
        let file = view.inode(inode).await?;
        let Some(file) = file.filter(|file| !file.record.is_dir() && file.record.links > 1) else {
            return Ok(Vec::new());
        };
        let mut names = Vec::new();
        for (parent, name) in view.names_of(inode, &file.record).await? {
            if names.len() < limit
                && let Some((directory, mut inodes)) = view.path_of(parent).await?
            {
                inodes.push(inode);
                names.push((path::join(&directory, &name), inodes));
            }
        }
        Ok(names)
    }

    fn has_run_forks(&self) -> bool {
        self.0.has_run_forks()
    }

    fn has_proposals(&self) -> bool {
        self.0.has_proposals()
    }

    fn may_be_run_forks(&self, inodes: &[u64]) -> bool {
        self.0.has_run_forks() && inodes.iter().any(|inode| is_forked(*inode))
    }

    async fn run_forks_on(&self, inodes: &[u64]) -> Result<Option<RunForkPath>> {
        self.0.run_forks_on(inodes).await
    }

    async fn forked_inodes(&self, path: &[u64], originals: &[u64]) -> Result<Vec<u64>> {
        let mut parts = BTreeSet::new();
        for inode in path.iter().filter(|inode| is_forked(**inode)) {
            if let Some(part) = self.0.part(part_of(*inode)).await? {
                parts.extend(part.record.pairs.iter().map(|pair| pair.part));
            }
        }
        let copies = |part| originals.iter().map(move |inode| in_part(part, *inode));
        Ok(parts.into_iter().flat_map(copies).collect())
    }
}
