//! Models that services ask.

use async_trait::async_trait;
use nexus_kernel::Result;

/// Tells what texts mean, as vectors whose cosine is high for texts that mean the same.
#[async_trait]
pub trait Embedder: Send + Sync + 'static {
    /// Stands with every vector that is stored: another name for whatever makes other vectors.
    fn model(&self) -> &str;

    /// Of each vector.
    fn dimension(&self) -> usize;

    /// Whether it keeps up with reading, so that vectors are worth waiting for and not worth storing.
    fn is_quick(&self) -> bool {
        false
    }

    /// A vector for each text, in order.
    ///
    /// # Errors
    ///
    /// `Unavailable` when it may work later.
    async fn embed(&self, texts: Vec<String>) -> Result<Vec<Vec<f32>>>;
}

/// Answers in words.
#[async_trait]
pub trait LanguageModel: Send + Sync + 'static {
    /// What it says of `input` when it is told `instructions`.
    ///
    /// # Errors
    ///
    /// `Unavailable` when it may work later.
    async fn answer(&self, instructions: &str, input: &str) -> Result<String>;
}
