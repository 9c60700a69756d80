//! Runs BERT from the `model.safetensors` that model publishers provide, on the kernels of the ONNX
//! runtime. The layers and their names follow `BertModel` in Hugging Face Transformers.

use nexus_kernel::{Error, Result};
use rten_gemm::{BiasVector, GemmExecutor, GemmInputA, GemmInputB, GemmOptions, PackedBMatrix};
use rten_simd::{SimdOp, SimdUnaryOp};
use rten_tensor::Matrix;
use rten_vecmath::{Gelu, Normalize, NormalizeOptions, Softmax, Sum, SumSquareSub};
use safetensors::{Dtype, SafeTensors};
use serde_json::Value;

use crate::error::unusable;
use crate::files::{CONFIG, SAFETENSORS};

const FLOAT_BYTES: usize = size_of::<f32>();

pub(crate) struct Bert {
    /// The length of each token's vector.
    pub width: usize,
    heads: usize,
    /// The vocabulary's vectors, as the bytes of the file. They are most of a multilingual model,
    /// so converting them would nearly double the memory needed for loading.
    words: Vec<u8>,
    positions: Vec<f32>,
    token_types: Vec<f32>,
    norm: LayerNorm,
    layers: Vec<Layer>,
    /// The pooler and the output layer of a cross-encoder.
    classifier: Option<[Linear; 2]>,
}

struct Layer {
    query: Linear,
    key: Linear,
    value: Linear,
    attention_output: Linear,
    attention_norm: LayerNorm,
    intermediate: Linear,
    output: Linear,
    output_norm: LayerNorm,
}

struct Linear {
    weight: PackedBMatrix<f32>,
    bias: Vec<f32>,
}

struct LayerNorm {
    weight: Vec<f32>,
    bias: Vec<f32>,
    epsilon: f32,
}

/// Returns whether a `config.json` describes a cross-encoder.
pub(crate) fn is_cross_encoder(config: &Value) -> bool {
    let architecture = config["architectures"][0].as_str();
    architecture.is_some_and(|name| name.ends_with("ForSequenceClassification"))
}

impl Bert {
    pub(crate) fn new(config: &Value, mut file: Vec<u8>) -> Result<Self> {
        check_supported(config)?;
        let size = |name: &str| match config[name].as_u64() {
            Some(size @ 1..) => Ok(size as usize),
            _ => Err(unusable(
                CONFIG,
                format!("{name} must be a positive number"),
            )),
        };
        let (width, heads) = (size("hidden_size")?, size("num_attention_heads")?);
        if width % heads != 0 {
            return Err(unusable(
                CONFIG,
                "hidden_size must be a multiple of num_attention_heads",
            ));
        }
        let weights = Weights {
            tensors: SafeTensors::deserialize(&file).map_err(|why| unusable(SAFETENSORS, why))?,
            width,
            epsilon: config["layer_norm_eps"].as_f64().unwrap_or(1e-12) as f32,
        };
        let table = |name: &str, rows: &str| {
            let name = format!("embeddings.{name}_embeddings.weight");
            weights.bytes(&name, &[size(rows)?, width])
        };
        let layers = (0..size("num_hidden_layers")?)
            .map(|number| weights.layer(number, size("intermediate_size")?));
        let words = table("word", "vocab_size")?;
        let (start, length) = (words.as_ptr().addr() - file.as_ptr().addr(), words.len());
        Ok(Self {
            width,
            heads,
            positions: floats(table("position", "max_position_embeddings")?).collect(),
            token_types: floats(table("token_type", "type_vocab_size")?).collect(),
            norm: weights.norm("embeddings")?,
            layers: layers.collect::<Result<_>>()?,
            classifier: match is_cross_encoder(config) {
                true => Some([
                    weights.linear("pooler.dense", width, width)?,
                    weights.linear("classifier", width, 1)?,
                ]),
                false => None,
            },
            words: {
                file.copy_within(start..start + length, 0);
                file.truncate(length);
                file.shrink_to_fit();
                file
            },
        })
    }

    pub(crate) fn tokens_max(&self) -> usize {
        self.positions.len() / self.width
    }

    /// Returns the output vectors of all tokens, concatenated. `texts` has the tokens of one text
    /// or of a pair.
    pub(crate) fn encode(&self, texts: &[&[u32]]) -> Result<Vec<f32>> {
        let mut states = Vec::new();
        let mut positions = self.positions.chunks_exact(self.width);
        for (number, tokens) in texts.iter().enumerate() {
            let token_type = self.token_types.chunks_exact(self.width).nth(number);
            for token in *tokens {
                let mut words = self.words.chunks_exact(self.width * FLOAT_BYTES);
                let rows = words
                    .nth(*token as usize)
                    .zip(positions.next())
                    .zip(token_type);
                let ((word, position), token_type) = rows.ok_or_else(|| {
                    unusable(
                        "tokenizer.json",
                        "the tokenizer belongs to a different model",
                    )
                })?;
                let parts = floats(word).zip(position).zip(token_type);
                states.extend(parts.map(|((word, position), kind)| word + position + kind));
            }
        }
        self.norm.apply(&mut states);
        for layer in &self.layers {
            let attended = self.attend(layer, &states);
            layer.attention_output.add_to(&mut states, &attended);
            layer.attention_norm.apply(&mut states);
            let mut intermediate = layer.intermediate.of(&states);
            Gelu {}.map_mut(&mut intermediate);
            layer.output.add_to(&mut states, &intermediate);
            layer.output_norm.apply(&mut states);
        }
        Ok(states)
    }

    /// Returns a cross-encoder's logit for a pair of texts.
    pub(crate) fn classify(&self, pair: [&[u32]; 2]) -> Result<f32> {
        let states = self.encode(&pair)?;
        let parts = self.classifier.as_ref().zip(states.get(..self.width));
        let ([pooler, output], first) =
            parts.ok_or_else(|| unusable(CONFIG, "the model is not a cross-encoder"))?;
        let pooled: Vec<f32> = pooler.of(first).into_iter().map(f32::tanh).collect();
        Ok(output.of(&pooled)[0])
    }

    /// Computes multi-head self-attention.
    fn attend(&self, layer: &Layer, states: &[f32]) -> Vec<f32> {
        let (width, count) = (self.width, states.len() / self.width);
        let head_width = width / self.heads;
        let [queries, keys, values] =
            [&layer.query, &layer.key, &layer.value].map(|it| it.of(states));
        let mut attended = vec![0.0; states.len()];
        let (mut scores, mut mixed) = (vec![0.0; count * count], vec![0.0; count * head_width]);
        for start in (0..width).step_by(head_width) {
            let queries = matrix(&queries[start..], [count, head_width], [width, 1]);
            let keys = matrix(&keys[start..], [head_width, count], [1, width]);
            let values = matrix(&values[start..], [count, head_width], [width, 1]);
            let scaled = GemmOptions {
                alpha: (head_width as f32).sqrt().recip(),
                ..GemmOptions::default()
            };
            multiply(&mut scores, queries, GemmInputB::Unpacked(keys), scaled);
            for row in scores.chunks_exact_mut(count) {
                Softmax::new_mut(row).dispatch();
            }
            let scores = matrix(&scores, [count, count], [count, 1]);
            let values = GemmInputB::Unpacked(values);
            multiply(&mut mixed, scores, values, GemmOptions::default());
            let rows = attended.chunks_exact_mut(width);
            for (row, part) in rows.zip(mixed.chunks_exact(head_width)) {
                row[start..start + head_width].copy_from_slice(part);
            }
        }
        attended
    }
}

fn check_supported(config: &Value) -> Result<()> {
    for (name, supported) in [
        ("model_type", "bert"),
        ("hidden_act", "gelu"),
        ("position_embedding_type", "absolute"),
    ] {
        if let Some(other) = config[name].as_str().filter(|it| *it != supported) {
            return Err(Error::unsupported(
                "only plain BERT can be run from model.safetensors; choose another model, or \
                 export an embedding model as model.onnx",
            )
            .with(name, other));
        }
    }
    Ok(())
}

impl Linear {
    fn of(&self, input: &[f32]) -> Vec<f32> {
        let rows = input.len() / GemmInputB::Packed(&self.weight).rows();
        let mut output = vec![0.0; rows * self.bias.len()];
        self.add_to(&mut output, input);
        output
    }

    fn add_to(&self, output: &mut [f32], input: &[f32]) {
        let weight = GemmInputB::Packed(&self.weight);
        let width = weight.rows();
        let input = matrix(input, [input.len() / width, width], [width, 1]);
        let options = GemmOptions {
            beta: 1.0,
            bias: Some(BiasVector::Row(&self.bias)),
            ..GemmOptions::default()
        };
        multiply(output, input, weight, options);
    }
}

impl LayerNorm {
    fn apply(&self, states: &mut [f32]) {
        for row in states.chunks_exact_mut(self.weight.len()) {
            let mean = Sum::new(row).dispatch() / row.len() as f32;
            let variance = SumSquareSub::new(row, mean).dispatch() / row.len() as f32;
            let options = NormalizeOptions {
                pre_scale_bias: mean,
                scale: (variance + self.epsilon).sqrt().recip(),
                element_scale: Some(&self.weight),
                bias: 0.0,
                element_bias: Some(&self.bias),
            };
            Normalize::new_mut(row, options).dispatch();
        }
    }
}

/// Reads tensors by name, and checks their shapes.
struct Weights<'f> {
    tensors: SafeTensors<'f>,
    width: usize,
    epsilon: f32,
}

impl<'f> Weights<'f> {
    fn bytes(&self, name: &str, shape: &[usize]) -> Result<&'f [u8]> {
        let tensor = self.tensors.tensor(name);
        match tensor.or_else(|_| self.tensors.tensor(&format!("bert.{name}"))) {
            Ok(tensor) if tensor.dtype() == Dtype::F32 && tensor.shape() == shape => {
                Ok(tensor.data())
            }
            _ => Err(unusable(
                SAFETENSORS,
                format!("expected {name} as 32-bit floats of the shape {shape:?}"),
            )),
        }
    }

    fn numbers(&self, name: &str, shape: &[usize]) -> Result<Vec<f32>> {
        Ok(floats(self.bytes(name, shape)?).collect())
    }

    fn linear(&self, name: &str, inputs: usize, outputs: usize) -> Result<Linear> {
        let weight = self.numbers(&format!("{name}.weight"), &[outputs, inputs])?;
        let transposed = matrix(&weight, [inputs, outputs], [1, inputs]);
        Ok(Linear {
            weight: GemmExecutor::<f32>::new().prepack_b(transposed),
            bias: self.numbers(&format!("{name}.bias"), &[outputs])?,
        })
    }

    fn norm(&self, name: &str) -> Result<LayerNorm> {
        Ok(LayerNorm {
            weight: self.numbers(&format!("{name}.LayerNorm.weight"), &[self.width])?,
            bias: self.numbers(&format!("{name}.LayerNorm.bias"), &[self.width])?,
            epsilon: self.epsilon,
        })
    }

    fn layer(&self, number: usize, intermediate: usize) -> Result<Layer> {
        let name = |part: &str| format!("encoder.layer.{number}.{part}");
        let square = |part: &str| self.linear(&name(part), self.width, self.width);
        Ok(Layer {
            query: square("attention.self.query")?,
            key: square("attention.self.key")?,
            value: square("attention.self.value")?,
            attention_output: square("attention.output.dense")?,
            attention_norm: self.norm(&name("attention.output"))?,
            intermediate: self.linear(&name("intermediate.dense"), self.width, intermediate)?,
            output: self.linear(&name("output.dense"), intermediate, self.width)?,
            output_norm: self.norm(&name("output"))?,
        })
    }
}

fn floats(bytes: &[u8]) -> impl Iterator<Item = f32> {
    let numbers = bytes.as_chunks().0.iter();
    numbers.map(|bytes| f32::from_le_bytes(*bytes))
}

fn matrix(numbers: &[f32], shape: [usize; 2], strides: [usize; 2]) -> Matrix<'_, f32> {
    Matrix::from_slice_with_strides(shape, numbers, strides).expect("loading checks all shapes")
}

fn multiply(
    output: &mut [f32],
    left: Matrix<'_, f32>,
    right: GemmInputB<'_, f32>,
    options: GemmOptions<'_, f32, f32, f32>,
) {
    GemmExecutor::<f32>::new()
        .gemm(output, GemmInputA::Unpacked(left), right, options)
        .expect("loading checks all shapes");
}
