//! Relays MCP messages to a node over HTTP and prints the responses. If the node loses the MCP
//! connection, the relay initialises a new one and restores its subscriptions.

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
use super::conversation::Conversation;
use super::message::{Message, VERSION};

mod response;

use response::NodeResponse;

const SESSION: HeaderName = HeaderName::from_static("mcp-session-id");
/// The header whose value the node uses to track which files this client has read.
const CONVERSATION: HeaderName = HeaderName::from_static("x-nexus-conversation");
const NEXUS_SESSION: HeaderName = HeaderName::from_static("x-nexus-session");
const READY: &[u8] = br#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#;
/// The delay before reconnecting when the node's notification stream has ended.
const PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Relay {
    url: String,
    /// The headers that identify the caller.
    headers: HeaderMap,
    /// The conversation that the client named last, or one that stands for this process.
    conversation: Mutex<Conversation>,
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    session: Mutex<Session>,
    /// Held while the connection is reinitialised, so that only one task does it.
    beginning: tokio::sync::Mutex<()>,
    out: Arc<Out>,
    /// Stops the task that forwards notifications when it is dropped.
    forwarder: Mutex<Option<DropGuard>>,
}

/// The state of an MCP connection. Protocol versions from 2026-07-28 on are stateless.
#[derive(Clone, Default)]
struct Session {
    /// The `initialize` message that opened the connection.
    hello: Option<Bytes>,
    headers: HeaderMap,
    /// The subscribed resources by URI, each with the message that subscribed to it.
    subscribed: BTreeMap<String, Bytes>,
}

impl Relay {
    pub(super) fn new(
        headers: HeaderMap,
        conversation: Conversation,
        url: String,
        trust: Trust,
        out: Arc<Out>,
    ) -> Result<Self> {
        if !url.starts_with("http://") && !url.starts_with("https://") {
            return Err(
                Error::unsupported("the node's URL must begin with http:// or https://")
                    .with("url", url),
            );
        }
        let connector = HttpsConnectorBuilder::new().with_tls_config(trust.tls_config());
        let connector = connector.https_or_http().enable_http1().build();
        Ok(Self {
            url,
            headers,
            conversation: Mutex::new(conversation),
            client: Client::builder(TokioExecutor::new()).build(connector),
            session: Mutex::default(),
            beginning: tokio::sync::Mutex::default(),
            out,
            forwarder: Mutex::default(),
        })
    }

    /// Sends a message to the node, and prints each message of the response as it arrives.
    pub(super) async fn send(self: &Arc<Self>, message: &Message) -> Result<()> {
        if let Some((_, true)) = message.subscribes() {
            self.forward_notifications().await?;
        }
        let mut answer = self.post(&message.line, self.headers_of(message)).await?;
        while let Some(mut told) = answer.next().await? {
            // The node's error has no id if it could not parse the request, so add the id.
            if let (Some(_), None, Some(id)) = (told.get("error"), told.get("id"), message.id()) {
                told["id"] = id.clone();
            }
            if message.is_hello() {
                self.record_initialisation(&message.line, answer.headers(), &told);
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
                // The request now has its response, so ignore errors in the rest of the stream.
                while let Ok(Some(_)) = answer.next().await {}
                break;
            }
        }
        Ok(())
    }

    fn headers_of(&self, message: &Message) -> HeaderMap {
        let (mut headers, mut conversation) = (message.headers(), self.conversation.lock());
        if let Some(named) = Conversation::of(message.meta()) {
            *conversation = named;
        }
        let value = |text: &str| text.parse().expect("printable ASCII");
        headers.insert(CONVERSATION, value(&conversation.context));
        // A session that the user has named covers all conversations.
        if !self.headers.contains_key(NEXUS_SESSION) {
            headers.insert(NEXUS_SESSION, value(&conversation.session));
        }
        headers
    }

    /// Closes the MCP connection, because a node keeps only a limited number of them.
    pub(super) async fn end(&self) -> Result<()> {
        drop(self.forwarder.lock().take());
        let session = self.session.lock().headers.clone();
        if session.contains_key(&SESSION) {
            // Ignore errors: a node that has stopped no longer has the connection.
            _ = self.send_http(Method::DELETE, Bytes::new(), session).await;
        }
        Ok(())
    }

    /// Starts a task that prints the node's notifications, unless that task is already running.
    async fn forward_notifications(self: &Arc<Self>) -> Result<()> {
        let has_session = self.session.lock().headers.contains_key(&SESSION);
        if !has_session || self.forwarder.lock().is_some() {
            return Ok(());
        }
        let mut told = self.open_notifications().await?;
        let ended = CancellationToken::new();
        *self.forwarder.lock() = Some(ended.clone().drop_guard());
        let relay = Arc::clone(self);
        let forwarder = async move {
            loop {
                while let Ok(Some(message)) = told.next().await {
                    if relay.out.print(&message).await.is_err() {
                        return;
                    }
                }
                tokio::time::sleep(PAUSE).await;
                if let Ok(again) = relay.open_notifications().await {
                    told = again;
                }
            }
        };
        tokio::spawn(async move { ended.run_until_cancelled(forwarder).await });
        Ok(())
    }

    async fn open_notifications(&self) -> Result<NodeResponse> {
        self.send_in_session(Method::GET, &Bytes::new(), HeaderMap::new())
            .await
    }

    async fn post(&self, message: &Bytes, headers: HeaderMap) -> Result<NodeResponse> {
        self.send_in_session(Method::POST, message, headers).await
    }

    /// Sends a request on the MCP connection. If the node no longer knows the connection, for
    /// example after a restart, initialises a new one and retries.
    async fn send_in_session(
        &self,
        method: Method,
        body: &Bytes,
        own: HeaderMap,
    ) -> Result<NodeResponse> {
        let session = self.session.lock().clone();
        let mut headers = session.headers.clone();
        headers.extend(own.clone());
        let answer = self
            .send_http(method.clone(), body.clone(), headers)
            .await?;
        let Some(hello) = session.hello else {
            return Ok(answer);
        };
        if answer.status() != StatusCode::NOT_FOUND {
            return Ok(answer);
        }
        self.reinitialise(&hello, session.headers.get(&SESSION))
            .await?;
        let mut headers = self.session.lock().headers.clone();
        headers.extend(own);
        self.send_http(method, body.clone(), headers).await
    }

    async fn reinitialise(&self, hello: &Bytes, forgotten: Option<&HeaderValue>) -> Result<()> {
        let _one = self.beginning.lock().await;
        if self.session.lock().headers.get(&SESSION) != forgotten {
            return Ok(());
        }
        let mut answer = self
            .send_http(Method::POST, hello.clone(), HeaderMap::new())
            .await?;
        while let Some(told) = answer.next().await? {
            self.record_initialisation(hello, answer.headers(), &told);
        }
        let Session {
            headers,
            subscribed,
            ..
        } = self.session.lock().clone();
        let messages = [Bytes::from_static(READY)].into_iter();
        for message in messages.chain(subscribed.into_values()) {
            let mut answer = self
                .send_http(Method::POST, message, headers.clone())
                .await?;
            while answer.next().await?.is_some() {}
        }
        Ok(())
    }

    fn record_initialisation(&self, hello: &Bytes, headers: &HeaderMap, answer: &Value) {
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

    async fn send_http(
        &self,
        method: Method,
        body: Bytes,
        headers: HeaderMap,
    ) -> Result<NodeResponse> {
        let request = Request::builder()
            .method(method)
            .uri(&self.url)
            .header(CONTENT_TYPE, "application/json")
            .header(ACCEPT, "application/json, text/event-stream")
            .body(Full::new(body));
        let mut request = request.map_err(|error| {
            Error::invalid("the URL is invalid, so there is no address to connect to")
                .with("url", &self.url)
                .because(error)
        })?;
        request.headers_mut().extend(self.headers.clone());
        request.headers_mut().extend(headers);
        let answer = self.client.request(request).await;
        answer.map(NodeResponse::new).map_err(|error| {
            let causes = std::iter::successors(std::error::Error::source(&error), |it| it.source());
            let problem = causes
                .last()
                .map_or_else(|| error.to_string(), ToString::to_string);
            Error::unavailable("the node does not respond; check that it is running")
                .with("url", &self.url)
                .with("problem", problem)
        })
    }
}
