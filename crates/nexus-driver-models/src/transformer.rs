//! Transformer embedding models such as MiniLM: runs BERT in ONNX format and pools the output
//! vectors of all tokens.

use std::sync::Arc;

use async_trait::async_trait;
use kitoken::InsertionPosition::{SequenceEnd, SequenceStart, SubSequenceEnd, SubSequenceStart};
use kitoken::Kitoken;
use nexus_kernel::Result;
use nexus_service_api::Embedder;
use rten::{RunOptions, ThreadPool, Value};

use crate::error::{computed, unusable};
use crate::files::Files;

const FILE: &str = "model.onnx";
/// The number of tokens at which MiniLM's own library truncates a text.
const TOKENS_MAX: usize = 256;

pub(crate) struct Transformer {
    name: String,
    dimension: usize,
    model: Arc<Model>,
}

struct Model {
    tokenizer: Kitoken,
    /// The special tokens that precede and follow a text.
    frame: [Vec<u32>; 2],
    graph: rten::Model,
    /// Two pools of one thread each. The first runs batches, and leaves the other cores to file
    /// writes. The second runs queries, so that a query never waits for a batch.
    threads: [Arc<ThreadPool>; 2],
}

impl Transformer {
    pub(crate) fn new(files: Files) -> Result<Self> {
        let tokenizer = files.tokenizer;
        // The tokenizer library treats a token that ends each text of a pair, such as `[SEP]`, as
        // the end of a sub-sequence.
        let frame = [
            [SequenceStart, SubSequenceStart],
            [SubSequenceEnd, SequenceEnd],
        ]
        .map(|positions| {
            let there = tokenizer
                .config()
                .templates
                .iter()
                .filter(|template| positions.contains(&template.position));
            there
                .flat_map(|template| {
                    tokenizer
                        .encode(&template.content, true)
                        .unwrap_or_default()
                })
                .collect()
        });
        let graph = rten::Model::load(files.weights).map_err(|why| unusable(FILE, why))?;
        let threads = [1, 1].map(|count| Arc::new(ThreadPool::with_num_threads(count)));
        let model = Model {
            tokenizer,
            frame,
            graph,
            threads,
        };
        Ok(Self {
            name: files.name,
            dimension: model.vector("", true)?.len(),
            model: Arc::new(model),
        })
    }
}

impl Model {
    /// Embeds one text. Texts are not batched, because a quantised model scales over the whole
    /// batch, which would make a vector depend on the other texts.
    fn vector(&self, text: &str, is_alone: bool) -> Result<Vec<f32>> {
        let failed = |why: &dyn std::fmt::Display| unusable(FILE, why);
        let [start, end] = &self.frame;
        let mut tokens = self
            .tokenizer
            .encode(text, false)
            .map_err(|why| failed(&why))?;
        tokens.truncate(TOKENS_MAX.saturating_sub(start.len() + end.len()));
        let tokens: Vec<i32> = start
            .iter()
            .chain(&tokens)
            .chain(end)
            .map(|token| token.cast_signed())
            .collect();
        let count = tokens.len();
        let mut inputs = Vec::new();
        for (name, numbers) in [
            ("input_ids", tokens),
            ("attention_mask", vec![1; count]),
            ("token_type_ids", vec![0; count]),
        ] {
            let value = Value::from_shape([1, count], numbers).map_err(|why| failed(&why))?;
            inputs.extend(self.graph.find_node(name).map(|node| (node, value.into())));
        }
        let output = *self
            .graph
            .output_ids()
            .first()
            .ok_or_else(|| failed(&"the model has no output"))?;
        let options = RunOptions::default()
            .with_thread_pool(Some(Arc::clone(&self.threads[usize::from(is_alone)])));
        let [answer] = self
            .graph
            .run_n(inputs, [output], Some(options))
            .map_err(|why| failed(&why))?;
        let ([_, _, dimension], numbers) = answer
            .into_shape_vec::<f32, 3>()
            .map_err(|why| failed(&why))?;
        let mut sum = vec![0.0; dimension];
        for row in numbers.chunks_exact(dimension.max(1)) {
            sum.iter_mut()
                .zip(row)
                .for_each(|(sum, number)| *sum += number);
        }
        Ok(sum)
    }
}

#[async_trait]
impl Embedder for Transformer {
    fn model(&self) -> &str {
        &self.name
    }

    fn dimension(&self) -> usize {
        self.dimension
    }

    async fn embed(&self, texts: Vec<String>) -> Result<Vec<Vec<f32>>> {
        let model = Arc::clone(&self.model);
        computed(move || {
            texts
                .iter()
                .map(|text| model.vector(text, texts.len() == 1))
                .collect()
        })
        .await
    }
}
