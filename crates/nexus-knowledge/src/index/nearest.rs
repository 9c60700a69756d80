//! Finds the contents of a view whose vectors are nearest to that of a query.
//!
//! The result must not depend on files outside the view. The store's approximate index is therefore
//! used only for a caller from whom nothing is hidden.

use std::collections::HashSet;
use std::sync::Arc;

use nexus_index::{Entry, Rows};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_ranking::Meaning;
use nexus_store_api::{NearestQuery, Neighbour};

use super::catalog::ORDER;
use super::content::{Content, PASSAGES};
use super::vectors::model_name;
use super::{Index, Key, View};

/// Up to this many passages are compared by their whole vectors, and more by the signs alone.
const COMPARED_MAX: u64 = 2_048;
/// If a view has less than one in this many passages, its contents are listed for the store.
const LISTED_BELOW: u64 = 16;
const LISTED_MAX: u64 = 20_000;
const NEIGHBOURS_MAX: usize = 100_000;

impl Index {
    /// Returns the name and the dimension of the model.
    pub(super) fn model(&self) -> Result<(String, usize)> {
        let embedder = self
            .dependencies
            .meanings
            .as_ref()
            .and_then(|model| model.opened());
        embedder
            .map(|it| (model_name(&**it), it.dimension()))
            .ok_or_else(|| Error::unavailable("the model is not loaded; try again"))
    }

    #[compile_once]
    pub(super) async fn nearest(
        self: &Arc<Self>,
        view: &View,
        meaning: &Meaning,
        limit: usize,
    ) -> Result<Vec<Entry>> {
        let (state, texts) = (Arc::clone(&view.state), view.texts.clone());
        let counted = self.blocking(move |_| {
            let texts = texts.with_ids(&state.vectors.stored)?;
            Ok((texts.sum(PASSAGES), state.texts.sum(PASSAGES), texts))
        });
        let (passages, in_zone, texts) = counted.await?;
        if texts.len() <= limit as u64 && passages <= COMPARED_MAX {
            return Ok(texts.greatest(ORDER, limit));
        }
        if passages > COMPARED_MAX
            && texts.len() > limit as u64
            && let Some(found) = self
                .by_signs(
                    &texts,
                    meaning,
                    limit,
                    in_zone / passages,
                    !view.hides_nothing,
                )
                .await?
        {
            return Ok(found);
        }
        self.by_vectors(&texts, meaning, limit).await
    }

    /// Returns the `wanted` contents with the nearest passages, or `None` if the store cannot tell.
    /// The store has about `dilution` passages for each of those of `texts`.
    async fn by_signs(
        self: &Arc<Self>,
        texts: &Rows,
        meaning: &Meaning,
        wanted: usize,
        mut dilution: u64,
        is_exact: bool,
    ) -> Result<Option<Vec<Entry>>> {
        let (model, mut among) = (self.model()?.0, None);
        loop {
            if dilution >= LISTED_BELOW && among.is_none() && texts.len() <= LISTED_MAX {
                let all = texts.clone();
                let listed = self.blocking(move |_| {
                    all.entries()
                        .map(|it| Ok(Content::of(&it)?.etag.to_string()))
                        .collect::<Result<Vec<_>>>()
                });
                (among, dilution) = (Some(listed.await?), 1);
            }
            let limit = NEIGHBOURS_MAX.min(3 * wanted * dilution as usize);
            let query = NearestQuery {
                model: model.clone(),
                signs: meaning.signs(),
                limit,
                among: among.clone(),
                is_exact,
            };
            let Some(neighbours) = self.texts.store.nearest(query).await? else {
                return Ok(None);
            };
            let (texts, model, is_all) = (texts.clone(), model.clone(), neighbours.len() < limit);
            if let Some(found) = self
                .blocking(move |_| among_texts(&neighbours, &texts, &model, wanted, is_all))
                .await?
            {
                return Ok(Some(found));
            }
            if limit == NEIGHBOURS_MAX {
                return Ok(None);
            }
            dilution *= 4;
        }
    }

    async fn by_vectors(
        self: &Arc<Self>,
        texts: &Rows,
        meaning: &Meaning,
        limit: usize,
    ) -> Result<Vec<Entry>> {
        let (mut rest, mut best) = (texts.clone(), Vec::<(f32, Entry)>::new());
        while !rest.is_empty() {
            let mut passages = 0;
            let page = Vec::from_iter(rest.entries().take_while(|text| {
                let has_room = passages < COMPARED_MAX;
                passages += text.number(PASSAGES).max(1);
                has_room
            }));
            let (vectors, meaning) = (self.vectors_of(&page).await?, meaning.clone());
            let compared = self.blocking(move |_| {
                let rest = rest.without(&Rows::from_entries(&page));
                best.extend(
                    page.into_iter()
                        .zip(vectors)
                        .filter_map(|(text, vectors)| Some((meaning.best(&*vectors?), text))),
                );
                best.sort_by(|a, b| {
                    b.0.total_cmp(&a.0)
                        .then_with(|| a.1.number(ORDER).cmp(&b.1.number(ORDER)))
                });
                best.truncate(limit);
                Ok((rest, best))
            });
            (rest, best) = compared.await?;
        }
        Ok(best.into_iter().map(|(_, text)| text).collect())
    }
}

/// Returns those `wanted` of `texts` that have the nearest passages, or `None` if more
/// neighbours are needed to tell. The store may have left out some at the greatest distance.
fn among_texts(
    neighbours: &[Neighbour],
    texts: &Rows,
    model: &str,
    wanted: usize,
    is_all: bool,
) -> Result<Option<Vec<Entry>>> {
    let (mut rings, mut found) = (
        neighbours.chunk_by(|a, b| a.distance == b.distance),
        Vec::new(),
    );
    if !is_all {
        rings.next_back();
    }
    let mut seen = HashSet::new();
    while let Some(ring) = rings.next().filter(|_| found.len() < wanted) {
        let (start, new) = (
            found.len(),
            ring.iter()
                .filter(|it| seen.insert((&it.content, &it.kind))),
        );
        for (etag, kind) in new.filter_map(|it| Some((it.content.parse().ok()?, &it.kind))) {
            for text in texts.with(&Key::Content(etag).bytes())?.entries() {
                found.extend(
                    (kind.strip_suffix(model).map(str::trim_end)
                        == Some(&Content::of(&text)?.variant))
                    .then_some(text),
                );
            }
        }
        found[start..].sort_by_key(|it| it.number(ORDER));
    }
    found.truncate(wanted);
    Ok((is_all || found.len() == wanted).then_some(found))
}
