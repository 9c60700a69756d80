//! Models behind the interface of OpenAI, which vLLM, llama.cpp, LiteLLM and, below `/v1`, Ollama have too.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_kernel::{Error, Result};
use nexus_service_api::{Embedder, LanguageModel};
use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};
use serde_json::{Value, json};

use crate::config::EndpointConfig;

const EMBEDS_WITHIN: Duration = Duration::from_secs(60);
const ANSWERS_WITHIN: Duration = Duration::from_secs(120);
/// A text that every model takes.
const PROBE: &str = "dimension";
const ANSWER_BYTES_MAX: usize = 32 << 20;

/// A model at an address.
#[derive(Clone)]
pub(crate) struct Endpoint {
    http: Client,
    base: Url,
    model: String,
    key: Option<String>,
}

impl Endpoint {
    pub(crate) fn new(
        EndpointConfig {
            url: base,
            model,
            key,
        }: &EndpointConfig,
    ) -> Result<Self> {
        let base = Url::parse(&format!("{}/", base.trim_end_matches('/'))).ok();
        let base = base.filter(|base| {
            ["http", "https"].contains(&base.scheme())
                && base.username().is_empty()
                && base.password().is_none()
        });
        let base = base.ok_or_else(|| Error::invalid("the address of a model is like https://api.openai.com/v1 or http://localhost:11434/v1, without a password"))?;
        // It fails if there is one already.
        #[expect(
            deprecated,
            reason = "ring is the one provider here, and has no post-quantum algorithms"
        )]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let http = Client::builder().redirect(Policy::none()).build();
        let http = http.map_err(|why| {
            Error::unavailable("no client of HTTP can be made; install the system's certificates")
                .with("cause", why)
        })?;
        Ok(Self {
            http,
            base,
            model: model.to_owned(),
            key: key.clone(),
        })
    }

    /// Asks it for one vector, to learn their dimension.
    pub(crate) async fn into_embedder(self) -> Result<Arc<dyn Embedder>> {
        let dimension = self.vectors(vec![PROBE.to_owned()]).await?[0].len();
        let name = format!("{}@{}", self.model, self.base.authority());
        Ok(Arc::new(Embedding {
            endpoint: self,
            name,
            dimension,
        }))
    }

    async fn vectors(&self, texts: Vec<String>) -> Result<Vec<Vec<f32>>> {
        let count = texts.len();
        let answer = self
            .post(
                "embeddings",
                json!({"model": self.model, "input": texts}),
                EMBEDS_WITHIN,
            )
            .await?;
        let mut vectors = vec![Vec::new(); count];
        // They need not come in order.
        for (place, one) in answer["data"].as_array().into_iter().flatten().enumerate() {
            let numbers = one["embedding"].as_array().into_iter().flatten();
            let numbers: Option<Vec<f32>> = numbers
                .map(|number| Some(number.as_f64()? as f32))
                .collect();
            if let Some(vector) =
                vectors.get_mut(one["index"].as_u64().map_or(place, |index| index as usize))
            {
                *vector = numbers.unwrap_or_default();
            }
        }
        match vectors.iter().any(Vec::is_empty) {
            true => Err(self.failed("its answer has no vector for each text")),
            false => Ok(vectors),
        }
    }

    async fn post(&self, path: &str, body: Value, within: Duration) -> Result<Value> {
        let lost = |why: reqwest::Error| {
            self.failed(if why.is_timeout() {
                "it did not answer in time"
            } else {
                "it cannot be reached"
            })
            .because(why)
        };
        let mut request = self
            .http
            .post(format!("{}{path}", self.base))
            .timeout(within);
        if let Some(key) = &self.key {
            request = request.bearer_auth(key);
        }
        let mut answer = request
            .header(CONTENT_TYPE, "application/json")
            .body(body.to_string())
            .send()
            .await
            .map_err(lost)?;
        // What it says besides is left out: it may repeat the key, or a text.
        match answer.status() {
            StatusCode::BAD_REQUEST
            | StatusCode::PAYLOAD_TOO_LARGE
            | StatusCode::UNPROCESSABLE_ENTITY => {
                return Err(self.refuses());
            }
            status if !status.is_success() => {
                return Err(self
                    .failed("it answers with an error")
                    .with("status", status.as_u16()));
            }
            _ => {}
        }
        let mut bytes = Vec::new();
        while let Some(piece) = answer.chunk().await.map_err(lost)? {
            bytes.extend(piece);
            if bytes.len() > ANSWER_BYTES_MAX {
                return Err(self.failed("its answer has more than 32 MiB"));
            }
        }
        serde_json::from_slice(&bytes).map_err(|_| self.failed("its answer is no JSON"))
    }

    fn refuses(&self) -> Error {
        Error::invalid("the model refuses this text, which may be too long for it")
            .with("model", &self.model)
    }

    fn failed(&self, why: &str) -> Error {
        Error::unavailable(format!(
            "the model cannot be asked: {why}; check its address, name and key"
        ))
        .with("model", &self.model)
        .with("address", &self.base)
    }
}

#[async_trait]
impl LanguageModel for Endpoint {
    async fn answer(&self, instructions: &str, input: &str) -> Result<String> {
        let messages = json!([{"role": "system", "content": instructions}, {"role": "user", "content": input}]);
        let answer = self
            .post(
                "chat/completions",
                json!({"model": self.model, "messages": messages}),
                ANSWERS_WITHIN,
            )
            .await?;
        let said = answer["choices"][0]["message"]["content"].as_str();
        said.map(str::to_owned)
            .ok_or_else(|| self.failed("its answer has no message"))
    }
}

struct Embedding {
    endpoint: Endpoint,
    name: String,
    dimension: usize,
}

#[async_trait]
impl Embedder for Embedding {
    fn model(&self) -> &str {
        &self.name
    }

    fn dimension(&self) -> usize {
        self.dimension
    }

    async fn embed(&self, texts: Vec<String>) -> Result<Vec<Vec<f32>>> {
        let vectors = match self.endpoint.vectors(texts).await {
            // Some servers fail so at a text that they cannot take. It is the text if another one works.
            Err(error) if error.fact("status") == Some("500") => {
                self.endpoint.vectors(vec![PROBE.to_owned()]).await?;
                return Err(self.endpoint.refuses());
            }
            vectors => vectors?,
        };
        match vectors.iter().find(|vector| vector.len() != self.dimension) {
            None => Ok(vectors),
            Some(other) => Err(Error::unavailable("the model answers with vectors of another dimension than before; restart the node to use the new one")
                .with("dimension", other.len())
                .with("before", self.dimension)),
        }
    }
}
