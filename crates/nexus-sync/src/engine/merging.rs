//! Merges concurrent versions of a text by lines.
//!
//! Any site that still has the base may merge. The result is a further version that outranks its
//! inputs and does not replace them, so it can neither hide a later edit nor bring a deleted file back.

use nexus_kernel::Result;
use nexus_text::{LINE_STEPS_MAX, Merged, TEXT_BYTES_MAX, as_text, merge_lines};
use nexus_tree::compute::compute;

use super::Engine;
use crate::records::{Base, FILE, Location, Row, Source, Version};

/// The search for a base looks at this many earlier versions.
const BASES_MAX: usize = 10_000;
/// Texts of more bytes are merged on the threads for heavy work.
const IN_PLACE_BYTES_MAX: u64 = 1 << 10;

#[nexus_macros::declare_send]
impl Engine {
    /// Returns the winner with the changes of every loser that merges cleanly, if there is such a loser.
    pub(super) async fn merge(&self, old: &Row, row: &mut Row) -> Result<Option<Version>> {
        let (losers, mut last_base) = (row.losers(), row.last_base);
        let Some(winner) = row
            .winner()
            .filter(|it| !losers.is_empty() && it.value.kind == FILE)
        else {
            return Ok(None);
        };
        let mut merged = Version {
            location: None,
            ..winner.clone()
        };
        for loser in losers {
            if loser.value.kind != FILE || winner.kept.contains(&loser.dot) {
                continue;
            }
            let Some(base) = self.base(old, [&merged, loser], &mut last_base).await? else {
                continue;
            };
            let sources = [
                base,
                self.source_of(old, &merged),
                self.source_of(old, loser),
            ];
            let Some(Merged::Clean(text)) = self.merge_texts(sources).await? else {
                continue;
            };
            merged.inputs = [merged.originals(), vec![loser.dot]].concat();
            merged.lineage.unite(&loser.lineage);
            merged.value.size = text.len() as u64;
            merged.value.etag = self.store.stage(text.into());
            merged.value.modified = merged
                .value
                .modified
                .max(loser.value.modified)
                .saturating_add(1);
        }
        let is_new = merged.inputs != winner.inputs;
        row.last_base = last_base;
        Ok(is_new.then_some(merged))
    }

    async fn merge_texts(&self, sources: [Source; 3]) -> Result<Option<Merged>> {
        let (mut texts, largest) = (
            Vec::new(),
            sources.iter().map(|it| it.size).fold(0, u64::max),
        );
        if largest > TEXT_BYTES_MAX {
            return Ok(None);
        }
        for source in &sources {
            match self
                .store
                .read(source)
                .await?
                .and_then(|bytes| as_text(&bytes))
            {
                Some(text) => texts.push(text),
                None => return Ok(None),
            }
        }
        let merge = move || merge_lines([&texts[0], &texts[1], &texts[2]], LINE_STEPS_MAX);
        match largest <= IN_PLACE_BYTES_MAX {
            true => Ok(merge()),
            false => compute(merge).await,
        }
    }

    /// Finds the content that has exactly the history which two versions share.
    async fn base(
        &self,
        old: &Row,
        sides: [&Version; 2],
        last: &mut u64,
    ) -> Result<Option<Source>> {
        let common = sides[0].lineage.common(&sides[1].lineage);
        let fitting = |base: Option<Base>, revision: u64| {
            let Base {
                dots,
                lineage,
                etag,
                size,
            } = base?;
            let fits = common.iter().all(|dot| lineage.contains(*dot))
                && dots
                    .iter()
                    .all(|dot| sides.iter().all(|side| side.lineage.contains(*dot)));
            fits.then(|| Source {
                path: old.path.clone(),
                etag,
                size,
                location: Location { inode: 0, revision },
            })
        };
        let present = fitting(old.as_base(), self.state.scanned);
        if present.is_some() || common.is_empty() {
            return Ok(present);
        }
        for (mut position, steps) in [(*last, 1), (old.newest, BASES_MAX)] {
            for _ in 0..steps {
                if position <= self.state.trimmed {
                    break;
                }
                let Some(entry) = self.store.entries(position - 1, 1).await?.pop() else {
                    break;
                };
                if let Some(found) = fitting(entry.before, entry.revision - 1) {
                    *last = position;
                    return Ok(Some(found));
                }
                position = entry.previous;
            }
        }
        Ok(None)
    }
}
