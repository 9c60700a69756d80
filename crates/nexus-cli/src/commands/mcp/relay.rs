//! Messages of the Model Context Protocol, to a node and back over HTTP.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode};
use http_body_util::Full;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use nexus_client::{Error, Result, Trust};
use parking_lot::Mutex;
use serde_json::Value;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::Out;
use super::message::{Message, VERSION};

mod answer;

use answer::Answer;

const SESSION: HeaderName = HeaderName::from_static("mcp-session-id");
const READY: &[u8] = br#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#;
/// When a node that tells of changes is gone, the pause before the next try to reach it.
const PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Relay {
    url: String,
    /// Who calls.
    headers: HeaderMap,
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    session: Mutex<Session>,
    /// Held while a session is begun again, which one does for all.
    beginning: tokio::sync::Mutex<()>,
    out: Arc<Out>,
    /// Ends what tells of changes.
    telling: Mutex<Option<DropGuard>>,
}

/// What the protocol keeps between messages; versions from 2026-07-28 on keep nothing.
#[derive(Clone, Default)]
struct Session {
    /// The message that began it.
    hello: Option<Bytes>,
    headers: HeaderMap,
    /// The resources whose changes it is told, each with the message that asked for it.
    subscribed: BTreeMap<String, Bytes>,
}

impl Relay {
    pub(super) fn new(
        headers: HeaderMap,
        url: String,
        trust: Trust,
        out: Arc<Out>,
    ) -> Result<Self> {
        if !url.starts_with("http://") && !url.starts_with("https://") {
            return Err(
                Error::unsupported("a node is reached by http:// or https://").with("url", url),
            );
        }
        let connector = HttpsConnectorBuilder::new().with_tls_config(trust.tls_config());
        let connector = connector.https_or_http().enable_http1().build();
        Ok(Self {
            url,
            headers,
            client: Client::builder(TokioExecutor::new()).build(connector),
            session: Mutex::default(),
            beginning: tokio::sync::Mutex::default(),
            out,
            telling: Mutex::default(),
        })
    }

    /// Passes a message on, and prints what the node sends back for it, each message as it comes.
    pub(super) async fn send(self: &Arc<Self>, message: &Message) -> Result<()> {
        if let Some((_, true)) = message.subscribes() {
            self.tell().await?;
        }
        let mut answer = self.post(&message.line, message.headers()).await?;
        while let Some(mut told) = answer.next().await? {
            // What could not be read whole was not answered by its id.
            if let (Some(_), None, Some(id)) = (told.get("error"), told.get("id"), message.id()) {
                told["id"] = id.clone();
            }
            if message.is_hello() {
                self.has_begun(&message.line, answer.headers(), &told);
            }
            if let (Some(_), Some((uri, begins))) = (told.get("result"), message.subscribes()) {
                let subscribed = &mut self.session.lock().subscribed;
                match begins {
                    true => _ = subscribed.insert(uri.to_owned(), message.line.clone()),
                    false => _ = subscribed.remove(uri),
                }
            }
            self.out.print(&told).await?;
            if told.get("result").or(told.get("error")).is_some() {
                // The request has its answer, also if the node dies before the stream ends.
                while let Ok(Some(_)) = answer.next().await {}
                break;
            }
        }
        Ok(())
    }

    /// Ends the session, of which a node keeps only so many.
    pub(super) async fn end(&self) -> Result<()> {
        drop(self.telling.lock().take());
        let session = self.session.lock().headers.clone();
        if session.contains_key(&SESSION) {
            // A node that is gone has forgotten it.
            _ = self.ask(Method::DELETE, Bytes::new(), session).await;
        }
        Ok(())
    }

    /// Prints what the node tells of by itself, from here on.
    async fn tell(self: &Arc<Self>) -> Result<()> {
        let has_session = self.session.lock().headers.contains_key(&SESSION);
        if !has_session || self.telling.lock().is_some() {
            return Ok(());
        }
        let mut told = self.told().await?;
        let ended = CancellationToken::new();
        *self.telling.lock() = Some(ended.clone().drop_guard());
        let relay = Arc::clone(self);
        let telling = async move {
            loop {
                while let Ok(Some(message)) = told.next().await {
                    if relay.out.print(&message).await.is_err() {
                        return;
                    }
                }
                tokio::time::sleep(PAUSE).await;
                if let Ok(again) = relay.told().await {
                    told = again;
                }
            }
        };
        tokio::spawn(async move { ended.run_until_cancelled(telling).await });
        Ok(())
    }

    async fn told(&self) -> Result<Answer> {
        self.asked_again(Method::GET, &Bytes::new(), HeaderMap::new())
            .await
    }

    async fn post(&self, message: &Bytes, headers: HeaderMap) -> Result<Answer> {
        self.asked_again(Method::POST, message, headers).await
    }

    /// What the node answers within the session. One that it has forgotten, as after a restart, is begun
    /// again.
    async fn asked_again(&self, method: Method, body: &Bytes, own: HeaderMap) -> Result<Answer> {
        let session = self.session.lock().clone();
        let mut headers = session.headers.clone();
        headers.extend(own.clone());
        let answer = self.ask(method.clone(), body.clone(), headers).await?;
        let Some(hello) = session.hello else {
            return Ok(answer);
        };
        if answer.status() != StatusCode::NOT_FOUND {
            return Ok(answer);
        }
        self.begin_again(&hello, session.headers.get(&SESSION))
            .await?;
        let mut headers = self.session.lock().headers.clone();
        headers.extend(own);
        self.ask(method, body.clone(), headers).await
    }

    async fn begin_again(&self, hello: &Bytes, forgotten: Option<&HeaderValue>) -> Result<()> {
        let _one = self.beginning.lock().await;
        if self.session.lock().headers.get(&SESSION) != forgotten {
            return Ok(());
        }
        let mut answer = self
            .ask(Method::POST, hello.clone(), HeaderMap::new())
            .await?;
        while let Some(told) = answer.next().await? {
            self.has_begun(hello, answer.headers(), &told);
        }
        let Session {
            headers,
            subscribed,
            ..
        } = self.session.lock().clone();
        let messages = [Bytes::from_static(READY)].into_iter();
        for message in messages.chain(subscribed.into_values()) {
            let mut answer = self.ask(Method::POST, message, headers.clone()).await?;
            while answer.next().await?.is_some() {}
        }
        Ok(())
    }

    fn has_begun(&self, hello: &Bytes, headers: &HeaderMap, answer: &Value) {
        let Some(version) = answer["result"]["protocolVersion"].as_str() else {
            return;
        };
        let mut kept = HeaderMap::new();
        kept.extend(
            headers
                .get(&SESSION)
                .map(|session| (SESSION, session.clone())),
        );
        kept.extend(
            HeaderValue::from_str(version)
                .ok()
                .map(|version| (VERSION, version)),
        );
        let mut session = self.session.lock();
        session.hello = Some(hello.clone());
        session.headers = kept;
    }

    async fn ask(&self, method: Method, body: Bytes, headers: HeaderMap) -> Result<Answer> {
        let request = Request::builder()
            .method(method)
            .uri(&self.url)
            .header(CONTENT_TYPE, "application/json")
            .header(ACCEPT, "application/json, text/event-stream")
            .body(Full::new(body));
        let mut request = request.map_err(|error| {
            Error::invalid("this is no address of a node")
                .with("url", &self.url)
                .because(error)
        })?;
        request.headers_mut().extend(self.headers.clone());
        request.headers_mut().extend(headers);
        let answer = self.client.request(request).await;
        answer.map(Answer::new).map_err(|error| {
            let causes = std::iter::successors(std::error::Error::source(&error), |it| it.source());
            let problem = causes
                .last()
                .map_or_else(|| error.to_string(), ToString::to_string);
            Error::unavailable("the node does not answer; is it running?")
                .with("url", &self.url)
                .with("problem", problem)
        })
    }
}
