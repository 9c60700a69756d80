//! Where a model is that is asked over HTTP.

/// A model behind the interface of OpenAI.
#[derive(Clone)]
#[non_exhaustive]
pub struct EndpointConfig {
    /// Like `https://api.openai.com/v1`.
    pub url: String,
    /// What it is called there.
    pub model: String,
    /// Sent as a bearer's token.
    pub key: Option<String>,
}

impl EndpointConfig {
    /// Without a key.
    #[must_use]
    pub fn new(url: &str, model: &str) -> Self {
        Self {
            url: url.to_owned(),
            model: model.to_owned(),
            key: None,
        }
    }
}
