//! Transformer embedding models such as MiniLM and E5: runs the network, and pools the output
//! vectors of the tokens.

use std::path::Path;
use std::sync::{Arc, LazyLock};

use async_trait::async_trait;
use nexus_kernel::{Error, Result};
use nexus_resources::Capacity;
use nexus_resources::cpu::Queue;
use nexus_service_api::Embedder;
use rten::{RunOptions, ThreadPool, Value};

use crate::bert::{Bert, is_cross_encoder};
use crate::error::{computed, unusable};
use crate::files::{CONFIG, Files, ONNX, SAFETENSORS, read_json};
use crate::tokenizer::Tokenizer;

/// Tenants take turns, text by text, on each of the model's two threads.
static PASSAGES: LazyLock<Queue> = LazyLock::new(|| Queue::new(Capacity::slots(1, 0)));
static QUERIES: LazyLock<Queue> = LazyLock::new(|| Queue::new(Capacity::slots(1, 0)));

/// The number of tokens that covers a typical passage. It is the input length of a model that
/// states none. A model with a shorter input reads that many tokens in several windows.
const PASSAGE_TOKENS: usize = 256;

pub(crate) struct Transformer {
    name: String,
    dimension: usize,
    model: Arc<Model>,
}

struct Model {
    tokenizer: Tokenizer,
    network: Network,
    options: Options,
    /// A single thread, which leaves the other cores to file writes.
    passage_thread: Arc<ThreadPool>,
    /// A second thread, so that a query never waits for a batch of passages.
    query_thread: Arc<ThreadPool>,
}

enum Network {
    Onnx(Box<rten::Model>),
    Bert(Box<Bert>),
}

/// How the model is meant to be used, according to the optional files of Sentence Transformers.
#[derive(Default, PartialEq)]
struct Options {
    query_prefix: String,
    passage_prefix: String,
    tokens_max: Option<usize>,
    /// Whether a text's vector is that of its first token, instead of the mean of all tokens.
    pools_first: bool,
}

impl Options {
    fn read(folder: &Path) -> Result<Self> {
        let prompts = &read_json(folder, "config_sentence_transformers.json")?["prompts"];
        let prompt = |name: &str| prompts[name].as_str().filter(|text| !text.is_empty());
        let length = read_json(folder, "sentence_bert_config.json")?["max_seq_length"].as_u64();
        let pooling = read_json(folder, "1_Pooling/config.json")?;
        let fields = pooling.as_object().into_iter().flatten();
        let modes = fields.filter_map(|(name, value)| match name.as_str() {
            "pooling_mode" => Some(value.as_str().unwrap_or("several")),
            name => name.strip_prefix("pooling_mode_").filter(|_| value == true),
        });
        let pools_first = match &modes.collect::<Vec<_>>()[..] {
            [] | ["mean" | "mean_tokens"] => false,
            ["cls" | "cls_token"] => true,
            other => {
                return Err(Error::unsupported(
                    "only mean and CLS pooling are supported; choose another model",
                )
                .with("pooling", other.join(", ")));
            }
        };
        let passage_prefix = prompt("document").or_else(|| prompt("passage"));
        Ok(Self {
            query_prefix: prompt("query").unwrap_or_default().to_owned(),
            passage_prefix: passage_prefix.unwrap_or_default().to_owned(),
            tokens_max: length.map(|length| length.max(1) as usize),
            pools_first,
        })
    }

    /// Extends a model's name with a hash of the options that affect stored vectors.
    fn qualify(&self, name: String) -> String {
        if *self == Self::default() {
            return name;
        }
        let length = self.tokens_max.unwrap_or(PASSAGE_TOKENS);
        let options = format!("{length} {} {}", self.pools_first, self.passage_prefix);
        format!("{name}-{}", &blake3::hash(options.as_bytes()).to_hex()[..6])
    }
}

impl Transformer {
    pub(crate) fn open(folder: &Path) -> Result<Self> {
        let (config, options) = (read_json(folder, CONFIG)?, Options::read(folder)?);
        if is_cross_encoder(&config) {
            return Err(Error::invalid(
                "this model reranks and cannot embed; name it in the setting `search.reranker`",
            ));
        }
        let is_onnx = folder.join(ONNX).exists();
        if !is_onnx && folder.join("2_Dense").exists() {
            return Err(Error::unsupported(
                "a dense layer after pooling is not supported; choose another model",
            ));
        }
        let files = Files::read(folder, if is_onnx { ONNX } else { SAFETENSORS })?;
        let network = if is_onnx {
            let graph = rten::Model::load(files.weights).map_err(|why| unusable(ONNX, why))?;
            Network::Onnx(graph.into())
        } else {
            Network::Bert(Bert::new(&config, files.weights)?.into())
        };
        let model = Model {
            tokenizer: Tokenizer::new(files.tokenizer),
            network,
            options,
            passage_thread: ThreadPool::with_num_threads(1).into(),
            query_thread: ThreadPool::with_num_threads(1).into(),
        };
        Ok(Self {
            name: model.options.qualify(files.name),
            dimension: model.vector("", "", &model.query_thread)?.len(),
            model: Arc::new(model),
        })
    }
}

impl Model {
    /// Embeds one text. Texts are not batched, because a quantised model scales over the whole
    /// batch, which would make a vector depend on the other texts.
    fn vector(&self, prefix: &str, text: &str, thread: &Arc<ThreadPool>) -> Result<Vec<f32>> {
        let tokenizer = &self.tokenizer;
        let mut length = self.options.tokens_max.unwrap_or(PASSAGE_TOKENS);
        if let Network::Bert(bert) = &self.network {
            length = length.min(bert.tokens_max());
        }
        let special = tokenizer.start.len() + tokenizer.end.len();
        let room = length.saturating_sub(special).max(1);
        let limit = room * PASSAGE_TOKENS.div_ceil(length);
        let tokens = tokenizer.tokens(&format!("{prefix}{text}"), limit)?;
        let empty = tokens.is_empty().then_some(&tokens[..]);
        let mut sum = Vec::new();
        for window in tokens.chunks(room).chain(empty) {
            let window = tokenizer.framed(window);
            let (dimension, mut numbers) = match &self.network {
                Network::Onnx(graph) => run_onnx(graph, &window, thread)?,
                Network::Bert(bert) => (bert.width, thread.run(|| bert.encode(&[&window]))?),
            };
            if self.options.pools_first {
                numbers.truncate(dimension);
            }
            sum.resize(dimension, 0.0);
            for row in numbers.chunks_exact(dimension.max(1)) {
                sum.iter_mut()
                    .zip(row)
                    .for_each(|(sum, number)| *sum += number);
            }
        }
        Ok(sum)
    }
}

/// Returns the dimension of the output vectors, and the vectors of all tokens, concatenated.
fn run_onnx(
    graph: &rten::Model,
    tokens: &[u32],
    thread: &Arc<ThreadPool>,
) -> Result<(usize, Vec<f32>)> {
    let failed = |why: &dyn std::fmt::Display| unusable(ONNX, why);
    let tokens: Vec<i32> = tokens.iter().map(|token| token.cast_signed()).collect();
    let count = tokens.len();
    let mut inputs = Vec::new();
    for (name, numbers) in [
        ("input_ids", tokens),
        ("attention_mask", vec![1; count]),
        ("token_type_ids", vec![0; count]),
    ] {
        let value = Value::from_shape([1, count], numbers).map_err(|why| failed(&why))?;
        inputs.extend(graph.find_node(name).map(|node| (node, value.into())));
    }
    let output = graph.output_ids().first();
    let output = *output.ok_or_else(|| failed(&"the model has no output"))?;
    let options = RunOptions::default().with_thread_pool(Some(Arc::clone(thread)));
    let [answer] = graph
        .run_n(inputs, [output], Some(options))
        .map_err(|why| failed(&why))?;
    let ([_, _, dimension], numbers) = answer
        .into_shape_vec::<f32, 3>()
        .map_err(|why| failed(&why))?;
    Ok((dimension, numbers))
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
        let mut vectors = Vec::new();
        for text in texts {
            let model = Arc::clone(&self.model);
            let vector =
                move || model.vector(&model.options.passage_prefix, &text, &model.passage_thread);
            vectors.push(computed(&PASSAGES, vector).await?);
        }
        Ok(vectors)
    }

    async fn embed_query(&self, query: String) -> Result<Vec<f32>> {
        let model = Arc::clone(&self.model);
        computed(&QUERIES, move || {
            model.vector(&model.options.query_prefix, &query, &model.query_thread)
        })
        .await
    }
}
