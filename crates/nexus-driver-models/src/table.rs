//! Static embedding models, such as WordLlama and Model2Vec, in which a text's vector is the sum of
//! its tokens' vectors.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use async_trait::async_trait;
use kitoken::Kitoken;
use nexus_kernel::Result;
use nexus_service_api::Embedder;
use parking_lot::Mutex;
use safetensors::{Dtype, SafeTensors};

use crate::error::{computed, unusable};
use crate::files::{Files, SAFETENSORS};

/// The number of words in the token cache. Words with more than `FEW` tokens are not cached.
const REMEMBERED: usize = 1 << 16;
const FEW: usize = 5;

#[derive(Clone)]
pub(crate) struct Table(Arc<Model>);

struct Model {
    name: String,
    tokenizer: Kitoken,
    dimension: usize,
    /// One row for each token, scaled to integers.
    weights: Vec<i16>,
    hasher: RandomState,
    /// A cache of each word's tokens. Tokenising a word takes ten times as long as adding up its
    /// vectors.
    known: Mutex<Box<[Known]>>,
}

/// A cache entry: the hash of a word, and the word's tokens.
#[derive(Clone, Copy, Default)]
struct Known {
    hash: u64,
    count: u32,
    tokens: [u32; FEW],
}

impl Table {
    pub(crate) fn new(files: Files) -> Result<Self> {
        let tensors = SafeTensors::deserialize(&files.weights)
            .map_err(|why| unusable(SAFETENSORS, why))?
            .tensors();
        let no_table = || {
            unusable(
                SAFETENSORS,
                "expected one table of 16-bit or 32-bit floats with a row for each token; \
                 a transformer also needs its config.json",
            )
        };
        let [(_, table)] = &tensors[..] else {
            return Err(no_table());
        };
        let (&[rows, dimension @ (1..)], data) = (table.shape(), table.data()) else {
            return Err(no_table());
        };
        let numbers: Vec<f32> = match table.dtype() {
            Dtype::F16 => data
                .as_chunks()
                .0
                .iter()
                .map(|bytes| half::f16::from_le_bytes(*bytes).to_f32())
                .collect(),
            Dtype::F32 => data
                .as_chunks()
                .0
                .iter()
                .map(|bytes| f32::from_le_bytes(*bytes))
                .collect(),
            _ => return Err(no_table()),
        };
        if files
            .tokenizer
            .to_definition()
            .model
            .vocab()
            .iter()
            .any(|token| token.id as usize >= rows)
        {
            return Err(unusable(
                "tokenizer.json",
                "the tokenizer has more tokens than the model has rows, so it belongs to \
                 a different model",
            ));
        }
        let scale = f32::from(i16::MAX)
            / numbers
                .iter()
                .fold(f32::MIN_POSITIVE, |most, number| number.abs().max(most));
        Ok(Self(Arc::new(Model {
            name: files.name,
            tokenizer: files.tokenizer,
            dimension,
            weights: numbers
                .iter()
                .map(|number| (number * scale) as i16)
                .collect(),
            hasher: RandomState::new(),
            known: Mutex::new(vec![Known::default(); REMEMBERED].into()),
        })))
    }
}

impl Model {
    /// Embeds a text word by word, which is correct because no token of these models spans a space.
    fn vector(&self, text: &str, known: &mut [Known]) -> Vec<f32> {
        let mut sum = vec![0_i32; self.dimension];
        let mut add = |tokens: &[u32]| {
            for row in tokens.iter().filter_map(|token| {
                self.weights
                    .chunks_exact(self.dimension)
                    .nth(*token as usize)
            }) {
                sum.iter_mut()
                    .zip(row)
                    .for_each(|(sum, number)| *sum = sum.wrapping_add(i32::from(*number)));
            }
        };
        for word in text.split_whitespace() {
            let hash = self.hasher.hash_one(word);
            let known = &mut known[hash as usize % known.len()];
            if known.hash == hash {
                add(&known.tokens[..known.count as usize]);
                continue;
            }
            // A word that cannot be tokenised contributes nothing.
            let tokens = self.tokenizer.encode(word, false).unwrap_or_default();
            add(&tokens);
            if tokens.len() <= FEW {
                (known.hash, known.count) = (hash, tokens.len() as u32);
                known.tokens[..tokens.len()].copy_from_slice(&tokens);
            }
        }
        sum.into_iter().map(|number| number as f32).collect()
    }
}

#[async_trait]
impl Embedder for Table {
    fn model(&self) -> &str {
        &self.0.name
    }

    fn dimension(&self) -> usize {
        self.0.dimension
    }

    fn is_quick(&self) -> bool {
        true
    }

    async fn embed(&self, texts: Vec<String>) -> Result<Vec<Vec<f32>>> {
        let model = Arc::clone(&self.0);
        // A single text, such as a query, bypasses the shared cache. It therefore does not wait for
        // a batch, and its timing does not reveal which words occur in other users' files.
        if let [text] = &texts[..] {
            return Ok(vec![model.vector(text, &mut [Known::default()])]);
        }
        computed(&nexus_resources::cpu::GENERAL, move || {
            let mut known = model.known.lock();
            Ok(texts
                .iter()
                .map(|text| model.vector(text, &mut known))
                .collect())
        })
        .await
    }
}
