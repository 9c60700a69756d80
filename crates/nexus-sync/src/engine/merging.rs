//! Merges concurrent versions of a text: by their appends if both only appended, and otherwise by lines.
//!
//! Any site that still has the base may merge. The result is a further version that outranks its
//! inputs and does not replace them, so it can neither hide a later edit nor bring a deleted file back.

use bytes::Bytes;
use nexus_kernel::Result;
use nexus_text::{LINE_STEPS_MAX, LineCodec, Merged, TEXT_BYTES_MAX, breaks_structure, merge_file};
use nexus_tree::compute::compute;

use super::Engine;
use crate::appends::Appends;
use crate::records::{Base, FILE, Location, Row, Source, Version};
use crate::vector::Dot;

/// The search for a base looks at this many earlier versions.
pub(super) const BASES_MAX: usize = 10_000;
/// Texts of more bytes are merged on the threads for heavy work.
const IN_PLACE_BYTES_MAX: u64 = 1 << 10;

/// A merged text, with its appends if both sides only appended.
type Combined<T = Vec<u8>> = (T, Option<Appends>);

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
            if loser.value.kind != FILE
                || winner.kept.contains(&loser.dot)
                || merged.displaces(loser)
            {
                continue;
            }
            if loser.displaces(&merged) {
                // The winner's site will move it after its file. Until then it is a conflict.
                merged = Version {
                    written: merged.written,
                    clock: merged.clock,
                    inputs: [merged.originals(), vec![loser.dot]].concat(),
                    location: None,
                    ..loser.clone()
                };
                continue;
            }
            let is_unrelated = merged.lineage.is_apart_from(&loser.lineage);
            if is_unrelated && merged.value.size.min(loser.value.size) == 0 {
                // An empty file that was created under the same name replaces nothing.
                if merged.value.size == 0 {
                    merged.value = loser.value.clone();
                    (merged.author, merged.site) = (loser.author.clone(), loser.site.clone());
                    merged.appends.clone_from(&loser.appends);
                }
            } else if let Some((text, appends)) =
                self.combine(old, [&merged, loser], &mut last_base).await?
            {
                merged.value.size = text.len() as u64;
                merged.value.etag = self.store.stage(text.into());
                merged.appends = appends;
            } else {
                continue;
            }
            merged.inputs = [merged.originals(), vec![loser.dot]].concat();
            merged.lineage.unite(&loser.lineage);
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

    /// Returns a text with the changes of both versions.
    async fn combine(
        &self,
        old: &Row,
        sides: [&Version; 2],
        last_base: &mut u64,
    ) -> Result<Option<Combined>> {
        let path = old.path.clone();
        let [ours, theirs] = sides.map(|it| self.source_of(old, it));
        if let [Some(own), Some(other)] = sides.map(|it| it.appends.clone())
            && own.has_root_of(&other)
            && sides[0].is_same_entry(sides[1])
        {
            let append = move |[ours, theirs]: [String; 2], codec: LineCodec| {
                let merged = own.merge(&ours, &other, &theirs, codec);
                let (text, all) = merged.or_else(|| other.merge(&theirs, &own, &ours, codec))?;
                (!breaks_structure(&path, [&ours, &theirs], &text)).then_some((text, Some(all)))
            };
            return self.with_texts([ours, theirs], append).await;
        }
        let Some(base) = self.base(old, sides, last_base).await? else {
            return Ok(None);
        };
        let merge = move |texts: [String; 3], _: LineCodec| {
            let texts = texts.each_ref().map(String::as_str);
            match merge_file(&path, texts, LINE_STEPS_MAX)? {
                Merged::Clean(text) => Some((text, None)),
                Merged::Marked(_) => None,
            }
        };
        self.with_texts([base, ours, theirs], merge).await
    }

    /// Runs a merge, unless one of its inputs is too large, missing, not text or in another encoding.
    async fn with_texts<const N: usize>(
        &self,
        sources: [Source; N],
        merge: impl FnOnce([String; N], LineCodec) -> Option<Combined<String>> + Send + 'static,
    ) -> Result<Option<Combined>> {
        let largest = sources.iter().map(|it| it.size).fold(0, u64::max);
        if largest > TEXT_BYTES_MAX {
            return Ok(None);
        }
        let mut contents = [const { Bytes::new() }; N];
        for (content, source) in contents.iter_mut().zip(&sources) {
            match self.store.read(source).await? {
                Some(read) => *content = read,
                None => return Ok(None),
            }
        }
        let merge = move || {
            let (mut codec, mut texts) = (LineCodec::default(), [const { String::new() }; N]);
            for (text, content) in texts.iter_mut().zip(contents) {
                *text = codec.decode(&content)?;
            }
            let (text, appends) = merge(texts, codec)?;
            Some((codec.encode(text)?, appends))
        };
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
        let fits = |base: &Base| {
            let is_on_both = |dot: &Dot| sides.iter().all(|side| side.lineage.contains(*dot));
            common.iter().all(|dot| base.lineage.contains(*dot)) && base.dots.iter().all(is_on_both)
        };
        let present = old.as_base().filter(fits);
        if present.is_some() || common.is_empty() {
            return Ok(present.map(|it| it.source(&old.path, self.state.scanned)));
        }
        for range in [(*last, 1), (old.newest, BASES_MAX)] {
            if let Some((position, found)) = self.search_log(&old.path, range, fits).await? {
                *last = position;
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Goes back through at most `steps` entries of a path. Returns the first that replaced a fitting
    /// content, as its position and that content.
    pub(super) async fn search_log(
        &self,
        path: &str,
        (mut position, steps): (u64, usize),
        fits: impl Fn(&Base) -> bool + Send + Sync,
    ) -> Result<Option<(u64, Source)>> {
        for _ in 0..steps {
            if position <= self.state.trimmed {
                break;
            }
            let Some(entry) = self.store.entries(position - 1, 1).await?.pop() else {
                break;
            };
            if let Some(base) = entry.before.filter(&fits) {
                return Ok(Some((position, base.source(path, entry.revision - 1))));
            }
            position = entry.previous;
        }
        Ok(None)
    }
}

impl Base {
    fn source(self, path: &str, revision: u64) -> Source {
        Source {
            path: path.to_owned(),
            etag: self.etag,
            size: self.size,
            location: self.aside.unwrap_or(Location { inode: 0, revision }),
        }
    }
}
