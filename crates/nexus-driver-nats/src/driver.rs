//! Connects to a NATS server and publishes messages to a JetStream subject.

use std::sync::Arc;
use std::time::Duration;

use async_nats::connection::State;
use async_nats::header::NATS_MESSAGE_ID;
use async_nats::jetstream::context::GetStreamByNameErrorKind;
use async_nats::jetstream::{self, Context};
use async_nats::{ConnectOptions, HeaderMap, HeaderValue};
use async_trait::async_trait;
use nexus_kernel::{Error, Result};
use nexus_service_api::{Message, Topic};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::config::{Address, Credentials};
use crate::error::{no_stream, not_connected, not_stored, silent};

/// The timeout for connecting, and for the acknowledgement of each message.
const ANSWERS_WITHIN: Duration = Duration::from_secs(5);
const NAMES_STREAM_WITHIN: Duration = Duration::from_secs(2);
const CONTENT_TYPE: &str = "application/cloudevents+json";

/// Connects to `nats://[user:password@|token@]host[:port]/subject`, or to the same URL with
/// `tls://`. Other servers of the NATS cluster are never contacted.
///
/// The returned topic reconnects when its connection is lost. A message that is sent again within
/// the stream's duplicate window, usually two minutes, is stored only once.
///
/// # Errors
///
/// Returns `InvalidArgument` for a malformed URL. Returns `Unavailable` if the connection fails or
/// no stream stores the subject.
pub async fn connect(url: &str) -> Result<Arc<dyn Topic>> {
    let address = Address::parse(url)?;
    let context = open(&address).await?;
    // A user who may only publish gets no response to this request, and discovers a missing stream
    // when the first message fails.
    let stream = context.stream_by_subject(address.subject.as_str());
    if let Ok(Err(why)) = timeout(NAMES_STREAM_WITHIN, stream).await
        && why.kind() == GetStreamByNameErrorKind::NotFound
    {
        return Err(no_stream(&address));
    }
    Ok(Arc::new(NatsTopic {
        address,
        context: Mutex::new(Some(context)),
    }))
}

async fn open(address: &Address) -> Result<Context> {
    let options = match address.credentials.clone() {
        Credentials::None => ConnectOptions::new(),
        Credentials::Token(token) => ConnectOptions::with_token(token),
        Credentials::User { name, password } => {
            ConnectOptions::with_user_and_password(name, password)
        }
    };
    // Otherwise the library reconnects forever, even after its client is dropped (see
    // `handle_reconnect`). A value of 0 would mean no limit.
    let options = options.max_reconnects(1);
    // With its own TLS settings, the library would install a process-wide provider. TLS is used if
    // the URL or the server requires it.
    let tls = nexus_outbound::tls_config()?;
    let options = options.tls_client_config(tls).tls_optional();
    let options = options.name("nexus").ignore_discovered_servers();
    let client = timeout(ANSWERS_WITHIN, Box::pin(options.connect(&address.server))).await;
    let client = client.map_err(|_| silent(address))?;
    let client = client.map_err(|why| not_connected(address, why))?;
    Ok(jetstream::new(client))
}

struct NatsTopic {
    address: Address,
    /// The current connection, or `None` after a failure.
    context: Mutex<Option<Context>>,
}

impl NatsTopic {
    async fn connection(&self) -> Result<Context> {
        let kept = self.context.lock().await.clone();
        if let Some(kept) = kept.filter(|it| it.client().connection_state() == State::Connected) {
            return Ok(kept);
        }
        let context = open(&self.address).await?;
        *self.context.lock().await = Some(context.clone());
        Ok(context)
    }

    async fn store(&self, context: &Context, headers: HeaderMap, message: Message) -> Result<()> {
        let subject = self.address.subject.clone();
        let storing = async {
            let sent = context.publish_with_headers(subject, headers, message.body);
            sent.await?.await
        };
        let error = match timeout(ANSWERS_WITHIN, storing).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(why)) => not_stored(&self.address, why),
            Err(_) => silent(&self.address),
        };
        *self.context.lock().await = None;
        Err(error.with("id", message.id).outcome_unknown())
    }
}

#[async_trait]
impl Topic for NatsTopic {
    async fn publish(&self, messages: Vec<Message>) -> Result<()> {
        let headers: Vec<_> = messages.iter().map(headers).collect::<Result<_>>()?;
        let context = self.connection().await?;
        // Publish one message at a time to preserve order: a server that rejects a message still
        // stores the messages sent after it.
        for (headers, message) in headers.into_iter().zip(messages) {
            self.store(&context, headers, message).await?;
        }
        Ok(())
    }
}

fn headers(message: &Message) -> Result<HeaderMap> {
    let id: HeaderValue = message.id.parse().map_err(|_| {
        Error::invalid("a message id must not contain a line break")
            .with("id", message.id.escape_debug())
    })?;
    let mut headers = HeaderMap::new();
    headers.insert(NATS_MESSAGE_ID, id);
    headers.insert("Content-Type", CONTENT_TYPE);
    Ok(headers)
}
