//! An HTTP client for embedding and language models behind an OpenAI-compatible API. vLLM,
//! llama.cpp, LiteLLM and Ollama (under `/v1`) also provide this API.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_kernel::{Error, Result};
use nexus_outbound::{Policy, Trust};
use nexus_service_api::{Embedder, LanguageModel};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, Response, StatusCode, Url};
use serde_json::{Value, json};

use crate::config::EndpointConfig;
use crate::rate_limit::RateLimit;

/// Embedding requests do not wait out long rate-limit pauses, because a search waits only 5 seconds
/// for its vector and the indexer retries by itself.
const EMBEDDINGS: Route = Route {
    path: "embeddings",
    timeout: Duration::from_secs(60),
    pauses_max: Duration::from_secs(3),
};
const COMPLETIONS: Route = Route {
    path: "chat/completions",
    timeout: Duration::from_secs(120),
    pauses_max: Duration::from_secs(60),
};
/// The maximum number of times that one request is sent.
const ATTEMPTS_MAX: usize = 5;
/// A short text that every model accepts.
const PROBE: &str = "dimension";
const ANSWER_BYTES_MAX: usize = 32 << 20;

struct Route {
    path: &'static str,
    /// The timeout of one attempt.
    timeout: Duration,
    /// The total time that one call may wait for rate limits before it fails.
    pauses_max: Duration,
}

/// A client for one model at one URL.
#[derive(Clone)]
pub(crate) struct Endpoint {
    http: Client,
    base: Url,
    model: String,
    key: Option<String>,
    rate_limit: Arc<RateLimit>,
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
        let base = base.ok_or_else(|| {
            Error::invalid(
                "invalid model URL; expected an HTTP or HTTPS URL without a user name or \
             password, such as https://api.openai.com/v1 or http://localhost:11434/v1",
            )
        })?;
        let policy = Policy::for_service(&base);
        let http = nexus_outbound::http_client(policy, Trust::System, |http| http)?;
        Ok(Self {
            http,
            base,
            model: model.to_owned(),
            key: key.clone(),
            rate_limit: Arc::default(),
        })
    }

    /// Requests one embedding to learn the model's vector dimension, and returns the embedder.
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
            .post(&EMBEDDINGS, json!({"model": self.model, "input": texts}))
            .await?;
        let mut vectors = vec![Vec::new(); count];
        // The vectors may arrive in any order.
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
            true => Err(self.failed("the response lacks a vector for at least one text")),
            false => Ok(vectors),
        }
    }

    /// Sends a request, after waiting out any pause that the endpoint has imposed on any caller.
    async fn send(&self, route: &Route, body: &Value) -> Result<Response> {
        let (mut attempts, mut may_wait) = (0, route.pauses_max);
        loop {
            let pause = self.rate_limit.pause();
            if pause > may_wait || attempts == ATTEMPTS_MAX {
                return Err(Error::unavailable(
                    "the model's endpoint is limiting requests; try again later, or raise its rate limit or quota",
                )
                .with("model", &self.model)
                .with("retry_in_seconds", pause.as_secs_f64().ceil()));
            }
            if !pause.is_zero() {
                may_wait -= pause;
                tokio::time::sleep(pause).await;
                // Another caller may have been given a longer pause meanwhile.
                continue;
            }
            let mut request = self
                .http
                .post(format!("{}{}", self.base, route.path))
                .timeout(route.timeout)
                .header(CONTENT_TYPE, "application/json")
                .body(body.to_string());
            if let Some(key) = &self.key {
                request = request.bearer_auth(key);
            }
            let answer = request.send().await.map_err(|why| self.lost(why))?;
            if !self.rate_limit.record(answer.status(), answer.headers()) {
                return Ok(answer);
            }
            attempts += 1;
        }
    }

    async fn post(&self, route: &Route, body: Value) -> Result<Value> {
        let mut answer = self.send(route, &body).await?;
        // The response body is left out of errors, because it may echo the API key or an input
        // text.
        match answer.status() {
            StatusCode::BAD_REQUEST
            | StatusCode::PAYLOAD_TOO_LARGE
            | StatusCode::UNPROCESSABLE_ENTITY => {
                return Err(self.refuses());
            }
            status if !status.is_success() => {
                return Err(self
                    .failed("the endpoint returned an error")
                    .with("status", status.as_u16()));
            }
            _ => {}
        }
        let mut bytes = Vec::new();
        while let Some(piece) = answer.chunk().await.map_err(|why| self.lost(why))? {
            bytes.extend(piece);
            if bytes.len() > ANSWER_BYTES_MAX {
                return Err(self.failed("the response is larger than 32 MiB"));
            }
        }
        serde_json::from_slice(&bytes).map_err(|_| self.failed("the response is not JSON"))
    }

    fn lost(&self, why: reqwest::Error) -> Error {
        self.failed(if why.is_timeout() {
            "the request timed out"
        } else {
            "the endpoint cannot be reached"
        })
        .because(why)
    }

    fn refuses(&self) -> Error {
        Error::invalid("the model rejected this text, which may be too long")
            .with("model", &self.model)
    }

    fn failed(&self, why: &str) -> Error {
        Error::unavailable(format!(
            "cannot call the model: {why}; check the model's URL, name and API key"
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
                &COMPLETIONS,
                json!({"model": self.model, "messages": messages}),
            )
            .await?;
        let said = answer["choices"][0]["message"]["content"].as_str();
        said.map(str::to_owned)
            .ok_or_else(|| self.failed("the response contains no message"))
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
            // Some servers return status 500 for a text that they cannot process. If the probe text
            // succeeds, the input was at fault and not the server.
            Err(error) if error.fact("status") == Some("500") => {
                self.endpoint.vectors(vec![PROBE.to_owned()]).await?;
                return Err(self.endpoint.refuses());
            }
            vectors => vectors?,
        };
        match vectors.iter().find(|vector| vector.len() != self.dimension) {
            None => Ok(vectors),
            Some(other) => Err(Error::unavailable(
                "the model's vector dimension has changed; restart the node to use the new \
                 dimension",
            )
            .with("dimension", other.len())
            .with("before", self.dimension)),
        }
    }
}
