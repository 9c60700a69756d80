//! Keeps a copy of the last checkpoint in a store that all nodes share, so that the zone's next leader
//! continues from there. Segments are named by their hashes, so a late write of a deposed leader can
//! at worst cause some of them to be built again.

use std::sync::Arc;

use nexus_index::Manifest;
use nexus_kernel::Result;
use nexus_macros::compile_once;

use super::Index;
use super::checkpoint::Saved;

const MANIFEST: &str = "~manifest";
const SEGMENT: &str = "~segment ";
const CHUNK_BYTES: usize = 4 << 20;
const SEGMENTS_MAX: usize = 100_000;

impl Index {
    async fn shared_manifest(&self) -> Result<Option<Manifest>> {
        Ok(self
            .texts
            .store
            .get(MANIFEST, "")
            .await?
            .and_then(|bytes| Manifest::from_bytes(&bytes)))
    }

    #[compile_once]
    pub(super) async fn upload(self: &Arc<Self>, manifest: &Manifest) -> Result<()> {
        let store = &self.texts.store;
        if !store.is_shared() {
            return Ok(());
        }
        let (segments, shared) = (manifest.segments(), self.shared_manifest().await?);
        // A deposed leader must not bring back what its successor has erased.
        if shared
            .as_ref()
            .and_then(Saved::of)
            .map_or(0, |it| it.erased)
            > self.files.revision().await?.0
        {
            return Ok(());
        }
        let mut complete = shared.map(|it| it.segments()).unwrap_or_default();
        let mut stored = store.contents(SEGMENT, SEGMENTS_MAX).await?;
        complete.retain(|name| stored.binary_search(&format!("{SEGMENT}{name}")).is_ok());
        for name in &segments - &complete {
            let content = format!("{SEGMENT}{name}");
            let bytes = self
                .blocking(move |index| index.storage.read(&name))
                .await?;
            for (number, chunk) in bytes.chunks(CHUNK_BYTES).enumerate() {
                store
                    .put(&content, &number.to_string(), chunk.to_vec())
                    .await?;
            }
        }
        store.put(MANIFEST, "", manifest.to_bytes()).await?;
        stored.retain(|content| {
            content
                .strip_prefix(SEGMENT)
                .is_some_and(|name| !segments.contains(name))
        });
        match stored.is_empty() {
            true => Ok(()),
            false => store.erase(stored).await,
        }
    }

    /// Replaces this node's checkpoint with the shared one, if that is newer.
    #[compile_once]
    pub(super) async fn download(self: &Arc<Self>) -> Result<()> {
        let store = &self.texts.store;
        if !store.is_shared() {
            return Ok(());
        }
        let revision = |manifest: &Manifest| Some(Saved::of(manifest)?.position()?.revision);
        let own = self.blocking(|index| Ok(index.storage.manifest())).await?;
        let Some(shared) = self
            .shared_manifest()
            .await?
            .filter(|it| revision(it) > own.as_ref().and_then(revision))
        else {
            return Ok(());
        };
        for name in shared.segments() {
            if self.storage.has_segment(&name) {
                continue;
            }
            let (content, mut bytes) = (format!("{SEGMENT}{name}"), Vec::new());
            for number in 0_u32.. {
                let Some(chunk) = store.get(&content, &number.to_string()).await? else {
                    break;
                };
                bytes.extend(chunk);
            }
            self.blocking(move |index| index.storage.add_segment(&bytes))
                .await?;
        }
        self.blocking(move |index| index.storage.replace_manifest(&shared))
            .await
    }
}
