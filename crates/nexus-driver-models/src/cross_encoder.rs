//! Reranking with a cross-encoder: a BERT model that reads a query and a passage as one sequence.

use std::num::NonZero;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Error, Result};
use nexus_resources::{Capacity, FairSemaphore, cpu};
use nexus_service_api::Reranker;
use rten::ThreadPool;

use crate::bert::{Bert, is_cross_encoder};
use crate::error::computed;
use crate::files::{CONFIG, Files, SAFETENSORS, read_json};
use crate::tokenizer::Tokenizer;

const THREADS_MAX: usize = 8;

/// The semaphore makes searches take turns. If they shared the threads, a burst of searches would all
/// miss their deadlines together.
pub(crate) struct CrossEncoder(FairSemaphore, Arc<Model>);

struct Model {
    tokenizer: Tokenizer,
    bert: Bert,
    threads: ThreadPool,
}

impl CrossEncoder {
    pub(crate) fn open(folder: &Path) -> Result<Self> {
        let config = read_json(folder, CONFIG)?;
        if !is_cross_encoder(&config) {
            return Err(Error::invalid(
                "the folder has no config.json of a cross-encoder; choose a reranking model from \
                 `nexus models list`",
            ));
        }
        let files = Files::read(folder, SAFETENSORS)?;
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        Ok(Self(
            FairSemaphore::new(Capacity::slots(1, 0)),
            Arc::new(Model {
                tokenizer: Tokenizer::new(files.tokenizer),
                bert: Bert::new(&config, files.weights)?,
                threads: ThreadPool::with_num_threads((cores / 2).clamp(1, THREADS_MAX)),
            }),
        ))
    }
}

impl Model {
    /// Scores one passage. The query may take up to half of the model's input.
    fn relevance(&self, query: &str, passage: &str) -> Result<f64> {
        let (tokenizer, limit) = (&self.tokenizer, self.bert.tokens_max());
        let query = tokenizer.framed(&tokenizer.tokens(query, limit / 2)?);
        let room = limit.saturating_sub(query.len() + tokenizer.end.len());
        let mut passage = tokenizer.tokens(passage, room)?;
        passage.extend(&tokenizer.end);
        let logit = self
            .threads
            .run(|| self.bert.classify([&query, &passage]))?;
        Ok((1.0 + f64::from(-logit).exp()).recip())
    }
}

#[async_trait]
impl Reranker for CrossEncoder {
    async fn relevance(&self, query: &str, passages: Vec<String>) -> Result<Vec<f64>> {
        let _turn = self.0.acquire(1).await;
        let mut scores = Vec::new();
        // Each passage is a task of its own, so that the work stops when the caller gives up.
        for passage in passages {
            let (model, query) = (Arc::clone(&self.1), query.to_owned());
            scores.push(computed(&cpu::GENERAL, move || model.relevance(&query, &passage)).await?);
        }
        Ok(scores)
    }
}
