//! Reorders the best hits of a search with a lazily opened reranking model.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use nexus_api::Hit;
use nexus_kernel::{Error, Result};
use nexus_service_api::Reranker;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// The number of hits that the model scores.
pub(crate) const RERANKED: usize = 20;
/// How long a search waits for the model, including loading it and waiting for other searches.
const RERANK_WITHIN: Duration = Duration::from_secs(10);
/// The most of a hit that is passed to the model. A hit can combine many adjacent passages.
const HIT_BYTES_MAX: usize = 4096;

type Opening = BoxFuture<'static, Result<Arc<dyn Reranker>>>;

/// A [`Reranker`] that is opened on first use. If opening fails, the next use tries again.
pub struct LazyReranker {
    open: Box<dyn Fn() -> Opening + Send + Sync>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Kept here so that a slow load continues after the search that began it has timed out.
    opening: Option<Opening>,
    model: Option<Arc<dyn Reranker>>,
}

impl LazyReranker {
    /// Creates a lazy reranker, without calling `open`.
    pub fn new(open: impl Fn() -> Opening + Send + Sync + 'static) -> Self {
        Self {
            open: Box::new(open),
            state: Mutex::default(),
        }
    }

    /// Rescores and sorts the first [`RERANKED`] hits. The others keep their order and get lower
    /// scores. On failure the hits are unchanged, and the error is a note for `missing`.
    pub(crate) async fn rerank(&self, query: &str, hits: &mut [Hit]) -> Result<(), String> {
        if hits.is_empty() {
            return Ok(());
        }
        let (best, rest) = hits.split_at_mut(hits.len().min(RERANKED));
        let scores = timeout(RERANK_WITHIN, self.scores(query, best)).await;
        let late =
            "the model did not finish within 10 seconds; try again when the node is less busy";
        let scores = scores
            .unwrap_or_else(|_| Err(Error::unavailable(late)))
            .map_err(|error| format!("not reranked: {}", crate::why(&error)))?;
        for (hit, score) in best.iter_mut().zip(scores) {
            hit.score = score;
        }
        best.sort_by(|a, b| b.score.total_cmp(&a.score));
        let lowest = best.last().map_or(0.0, |hit| hit.score);
        for (hit, divisor) in rest.iter_mut().zip(2_u32..) {
            hit.score = lowest / f64::from(divisor);
        }
        Ok(())
    }

    async fn scores(&self, query: &str, hits: &[Hit]) -> Result<Vec<f64>> {
        let passages = hits.iter().map(passage).collect();
        let scores = self.model().await?.relevance(query, passages).await?;
        if scores.len() != hits.len() || !scores.iter().all(|it| (0.0..=1.0).contains(it)) {
            return Err(Error::invalid(
                "the model returned invalid scores; download it again",
            ));
        }
        Ok(scores)
    }

    async fn model(&self) -> Result<Arc<dyn Reranker>> {
        let mut state = self.state.lock().await;
        if let Some(model) = &state.model {
            return Ok(Arc::clone(model));
        }
        let opened = state.opening.get_or_insert_with(&self.open).await;
        state.opening = None;
        Ok(Arc::clone(state.model.insert(opened?)))
    }
}

/// Returns the text that the model reads: the hit, preceded by its heading unless it contains it.
fn passage(hit: &Hit) -> String {
    let text = &hit.text[..hit.text.floor_char_boundary(HIT_BYTES_MAX)];
    match &hit.heading {
        Some(heading) if !text.contains(heading) => format!("{heading}\n{text}"),
        _ => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;

    use super::*;

    /// Reads each passage as a percentage.
    struct Literal;

    #[async_trait]
    impl Reranker for Literal {
        async fn relevance(&self, _: &str, passages: Vec<String>) -> Result<Vec<f64>> {
            let score = |text: String| text.parse::<f64>().unwrap() / 100.0;
            Ok(passages.into_iter().map(score).collect())
        }
    }

    fn hit(number: usize) -> Hit {
        Hit {
            path: "/a".to_owned(),
            first_line: 1,
            last_line: 1,
            page: None,
            heading: None,
            text: number.to_string(),
            score: 7.0,
            words: Vec::new(),
            similarity: None,
            copies: Vec::new(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_load_fails_one_search_and_serves_the_next() {
        let reranker = LazyReranker::new(|| {
            Box::pin(async {
                tokio::time::sleep(RERANK_WITHIN * 3 / 2).await;
                Ok(Arc::new(Literal) as _)
            })
        });
        let before: Vec<Hit> = (1..=RERANKED + 2).map(hit).collect();
        let mut hits = before.clone();
        let note = reranker.rerank("q", &mut hits).await.unwrap_err();
        assert!(note.starts_with("not reranked: the model did not finish"));
        assert_eq!(hits, before);

        reranker.rerank("q", &mut hits).await.unwrap();
        let order = hits.iter().map(|hit| hit.text.parse::<usize>().unwrap());
        assert!(order.eq((1..=RERANKED).rev().chain([RERANKED + 1, RERANKED + 2])));
        assert!(hits.is_sorted_by(|a, b| a.score > b.score));

        let note = reranker.rerank("q", &mut [hit(101)]).await.unwrap_err();
        assert!(note.contains("invalid scores"));
    }
}
