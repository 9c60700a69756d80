//! Loads a model's tokenizer and weights from a folder.

use std::path::Path;

use kitoken::{Definition, Kitoken, Processing};
use nexus_kernel::Result;
use serde_json::Value;

use crate::error::unusable;

pub(crate) const CONFIG: &str = "config.json";
pub(crate) const ONNX: &str = "model.onnx";
pub(crate) const SAFETENSORS: &str = "model.safetensors";

/// Reads an optional configuration file. Returns `null` if the file does not exist.
pub(crate) fn read_json(folder: &Path, file: &str) -> Result<Value> {
    match std::fs::read(folder.join(file)) {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(|why| unusable(file, why)),
        Err(why) if why.kind() == std::io::ErrorKind::NotFound => Ok(Value::Null),
        Err(why) => Err(unusable(file, why)),
    }
}

pub(crate) struct Files {
    /// The model's name, which consists of the folder's name and a hash of both files.
    pub name: String,
    pub tokenizer: Kitoken,
    pub weights: Vec<u8>,
}

impl Files {
    pub(crate) fn read(folder: &Path, weights: &str) -> Result<Self> {
        let read = |file| std::fs::read(folder.join(file)).map_err(|why| unusable(file, why));
        let (tokenizer, weights) = (read("tokenizer.json")?, read(weights)?);
        let hash = blake3::Hasher::new()
            .update(&tokenizer)
            .update(&weights)
            .finalize()
            .to_hex();
        let mut definition = Definition::from_tokenizers_slice(&tokenizer)
            .map_err(|why| unusable("tokenizer.json", why))?;
        // Padding and truncation serve batches of equal length, which this crate does not use.
        definition
            .config
            .processing
            .retain(|step| !matches!(step, Processing::Pad { .. } | Processing::Truncate { .. }));
        Ok(Self {
            name: format!(
                "{}@{}",
                folder.file_name().unwrap_or_default().display(),
                &hash[..12]
            ),
            tokenizer: Kitoken::from_definition(definition)
                .map_err(|why| unusable("tokenizer.json", why))?,
            weights,
        })
    }
}
