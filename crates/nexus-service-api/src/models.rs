//! Traits for the embedding models and language models that services call.

use async_trait::async_trait;
use nexus_kernel::Result;

/// An embedding model. It maps texts to vectors whose cosine similarity is high when the texts have
/// similar meanings.
#[async_trait]
pub trait Embedder: Send + Sync + 'static {
    /// Returns the name of the model, which is stored with every vector. A model that produces
    /// different vectors must have a different name.
    fn model(&self) -> &str;

    /// Returns the number of dimensions of each vector.
    fn dimension(&self) -> usize;

    /// Returns whether embedding is about as fast as reading. If so, callers compute vectors on
    /// demand instead of storing them.
    fn is_quick(&self) -> bool {
        false
    }

    /// Returns a vector for each text, in order.
    ///
    /// # Errors
    ///
    /// `Unavailable` if a later retry may succeed.
    async fn embed(&self, texts: Vec<String>) -> Result<Vec<Vec<f32>>>;
}

/// A model that generates text.
#[async_trait]
pub trait LanguageModel: Send + Sync + 'static {
    /// Returns the model's response to `input`, given `instructions`.
    ///
    /// # Errors
    ///
    /// `Unavailable` if a later retry may succeed.
    async fn answer(&self, instructions: &str, input: &str) -> Result<String>;
}
