//! Models: [`Embedder`]s in a folder, and with the feature `endpoint` those and language models behind HTTP.
//!
//! A folder has `tokenizer.json`, and `model.onnx` (a transformer, with the feature `onnx`) or `model.safetensors` (a
//! vector for each token). Nothing is ever downloaded.
#![deny(missing_docs)]

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use kitoken::{Definition, Kitoken, Processing};
use nexus_kernel::{Error, Result};
use nexus_service_api::Embedder;

#[cfg(feature = "endpoint")]
mod endpoint;
mod table;
#[cfg(feature = "onnx")]
mod transformer;

#[cfg(feature = "endpoint")]
pub use endpoint::Endpoint;

/// The model in a folder. Blocks while it is read.
///
/// # Errors
///
/// `InvalidArgument` for a file that is missing or is no such model, `Unsupported` for one that this build cannot run.
pub fn in_folder(folder: &Path) -> Result<Arc<dyn Embedder>> {
    let open = || -> Result<Arc<dyn Embedder>> {
        if !folder.join("model.onnx").exists() {
            return Ok(Arc::new(table::Table::new(Files::read(
                folder,
                "model.safetensors",
            )?)?));
        }
        #[cfg(feature = "onnx")]
        return Ok(Arc::new(transformer::Transformer::new(Files::read(
            folder,
            "model.onnx",
        )?)?));
        #[cfg(not(feature = "onnx"))]
        Err(Error::unsupported(
            "this build runs no model.onnx; rebuild it with --features driver-onnx, or name a static model",
        ))
    };
    open().map_err(|error| error.with("folder", folder.display()))
}

struct Files {
    /// That of the folder, and a hash of both files.
    name: String,
    tokenizer: Kitoken,
    weights: Vec<u8>,
}

impl Files {
    fn read(folder: &Path, weights: &str) -> Result<Self> {
        let read = |file| std::fs::read(folder.join(file)).map_err(|why| unusable(file, why));
        let (tokenizer, weights) = (read("tokenizer.json")?, read(weights)?);
        let hash = blake3::Hasher::new()
            .update(&tokenizer)
            .update(&weights)
            .finalize()
            .to_hex();
        let mut definition = Definition::from_tokenizers_slice(&tokenizer)
            .map_err(|why| unusable("tokenizer.json", why))?;
        // Those are for batches of one length, and there are none.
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

fn unusable(file: &str, cause: impl Display) -> Error {
    Error::invalid("a file of the model is missing or cannot be used; fetch it again")
        .with("file", file)
        .with("cause", cause)
}

/// Runs a model where it holds up no request.
async fn computed<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|why| Error::invalid("the model failed on a text").with("cause", why))?
}
