//! Merges a text that both sides have changed.
//!
//! The result is written to the local file, with the node's version as its base, and then sent like
//! any other edit. The node therefore never has lines that the base includes and the local file lacks.

use nexus_client::{ReadOptions, Result};
use nexus_text::{LINE_STEPS_MAX, Merged, TEXT_BYTES_MAX, merge_bytes};
use nexus_types::Etag;

use super::disk::{self, Part, on_disk};
use super::plan::Step;
use super::tree::Item;
use super::{Direction, Folder, is_fatal};

/// The number of a file's newest versions in which its base is looked for.
const VERSIONS_MAX: u32 = 1000;

impl Folder {
    pub(super) async fn merge(
        &mut self,
        step: &Step,
        executable: bool,
        direction: Direction,
    ) -> Result<()> {
        let Some((etag, bytes)) = self.merged(&step.path).await? else {
            self.report.unmerged(&step.path);
            return match direction {
                Direction::Push => Ok(()),
                Direction::Pull | Direction::Both => self.set_aside(&step.path),
            };
        };
        let place = self.disk.reach(&step.path)?;
        let part = Part::of_bytes(&place, executable, &bytes);
        let part = part.map_err(|error| on_disk(&place, &error))?;
        let now = self.disk.flush(std::iter::once(&part))?;
        self.install(step, part, Item::File { etag, executable }, now)
    }

    /// Returns the merged content. There is none if the changes overlap, if a version is not text, or
    /// if the node no longer has the base.
    pub(super) async fn merged(&self, path: &str) -> Result<Option<(Etag, Vec<u8>)>> {
        let entry = &self.state.tree[path];
        let etags = [entry.base, entry.local, entry.remote].map(|it| it.and_then(Item::content));
        let ([Some(base), Some(ours), Some(theirs)], Some(stamp)) = (etags, entry.stamp) else {
            return Ok(None);
        };
        if stamp.size.max(entry.size) > TEXT_BYTES_MAX {
            return Ok(None);
        }
        let (base, theirs_bytes) = match self.versions(path, [base, theirs]).await {
            Ok(Some([base, theirs])) => (base, theirs),
            Err(error) if is_fatal(&error) => return Err(error),
            _ => return Ok(None),
        };
        let ours = disk::read(&self.disk.place(path), stamp.size, ours)?;
        let contents = [&base[..], &ours[..], &theirs_bytes[..]];
        Ok(match merge_bytes(path, contents, LINE_STEPS_MAX) {
            Some(Merged::Clean(bytes)) => Some((Etag::of(theirs.algorithm, &bytes), bytes)),
            Some(Merged::Marked(_)) | None => None,
        })
    }

    /// Reads two versions of a file by their etags.
    async fn versions(&self, path: &str, etags: [Etag; 2]) -> Result<Option<[bytes::Bytes; 2]>> {
        let path = self.on_node(path);
        let versions = self.client.versions(&path, VERSIONS_MAX, None).await?;
        let mut contents = [bytes::Bytes::new(), bytes::Bytes::new()];
        for (content, etag) in contents.iter_mut().zip(etags) {
            let text = etag.to_string();
            let found = versions.iter().find(|it| it.etag == text);
            let Some(found) = found.filter(|it| it.size <= TEXT_BYTES_MAX) else {
                return Ok(None);
            };
            let options = ReadOptions {
                version: Some(found.version),
                ..ReadOptions::default()
            };
            *content = self.client.read(&path, options).await?.bytes;
            if Etag::of(etag.algorithm, content) != etag {
                return Ok(None);
            }
        }
        Ok(Some(contents))
    }
}
