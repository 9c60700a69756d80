//! Connects to a Kafka cluster and publishes messages to a partition.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{FutureExt, select_ok};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Clock, Message, Topic};
use rskafka::BackoffConfig;
use rskafka::chrono::DateTime;
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder};
use rskafka::record::Record;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::config::Address;
use crate::error::{failed, is_too_large, no_topic, timed_out};

/// The timeout for connecting, and for each batch. The client has none of its own.
const ANSWERS_WITHIN: Duration = Duration::from_secs(15);
/// Lets the client retry once or twice, which replaces a connection that the broker closed while it
/// was idle.
const RETRIES_FOR: Duration = Duration::from_millis(310);
/// The client sends a throttled batch again although the broker has stored it, so batches are small.
const BATCH_MESSAGES_MAX: usize = 64;
/// A batch that took longer was probably throttled, and an equal pause lets the quota recover.
const SLOW: Duration = Duration::from_secs(1);
/// The largest response is the list of all topics.
const RESPONSE_BYTES_MAX: usize = 32 << 20;
const CONTENT_TYPE: &str = "application/cloudevents+json";

/// Connects to `kafka://[user:password@]host:port[,host:port]/topic[?partition=N&mechanism=NAME]`,
/// or to the same URL with `kafkas://` for TLS. The brokers that these advertise are contacted too.
///
/// The returned topic reconnects after a failure. The key of a record is the id of its message, by
/// which a consumer recognises a message that was stored twice.
///
/// # Errors
///
/// Returns `InvalidArgument` for a malformed URL. Returns `Unavailable` if the connection or the
/// login fails, or if the partition does not exist.
#[compile_once]
pub async fn connect(url: &str, clock: Arc<dyn Clock>) -> Result<Arc<dyn Topic>> {
    let topic: Arc<dyn Topic> = Arc::new(KafkaTopic {
        address: Address::parse(url)?,
        clock,
        client: Mutex::default(),
    });
    topic.publish(Vec::new()).await?;
    Ok(topic)
}

struct KafkaTopic {
    address: Address,
    clock: Arc<dyn Clock>,
    /// `None` after a failure, because a client may keep using the partition's former leader.
    client: Mutex<Option<PartitionClient>>,
}

#[async_trait]
impl Topic for KafkaTopic {
    async fn publish(&self, messages: Vec<Message>) -> Result<()> {
        let mut kept = self.client.lock().await;
        let client = match kept.take() {
            Some(client) => client,
            None => {
                let opened = timeout(ANSWERS_WITHIN, open(&self.address)).await;
                opened
                    .unwrap_or_else(|_| Err(timed_out()))
                    .map_err(|why| self.located(why))?
            }
        };
        let sent = self.send(&client, &messages).await;
        sent.map_err(|why| self.located(why).outcome_unknown())?;
        *kept = Some(client);
        Ok(())
    }
}

impl KafkaTopic {
    /// Sends each batch after all in-sync replicas have the previous one, which keeps the order.
    async fn send(&self, client: &PartitionClient, mut rest: &[Message]) -> Result<()> {
        let mut most = BATCH_MESSAGES_MAX;
        while !rest.is_empty() {
            let (batch, later) = rest.split_at(most.min(rest.len()));
            let records = batch.iter().map(|message| self.record(message)).collect();
            let began = Instant::now();
            let stored = Box::pin(client.produce(records, Compression::NoCompression));
            match timeout(ANSWERS_WITHIN, stored)
                .await
                .map_err(|_| timed_out())?
            {
                Ok(_) => rest = later,
                Err(why) if is_too_large(&why) && batch.len() > 1 => most = batch.len() / 2,
                Err(why) => return Err(failed(why)),
            }
            if began.elapsed() > SLOW {
                sleep(began.elapsed()).await;
            }
        }
        Ok(())
    }

    fn record(&self, message: &Message) -> Record {
        Record {
            key: Some(message.id.clone().into()),
            value: Some(message.body.to_vec()),
            headers: [("content-type".into(), CONTENT_TYPE.into())].into(),
            timestamp: DateTime::from_timestamp_millis(self.clock.now().as_millis())
                .unwrap_or_default(),
        }
    }

    fn located(&self, error: Error) -> Error {
        error
            .with("brokers", self.address.brokers.join(","))
            .with("topic", &self.address.topic)
    }
}

async fn bootstrap(address: &Address, broker: &str) -> Result<Client> {
    let mut builder = ClientBuilder::new(vec![broker.to_owned()])
        .client_id("nexus")
        .max_message_size(RESPONSE_BYTES_MAX)
        .backoff_config(BackoffConfig {
            deadline: Some(RETRIES_FOR),
            ..BackoffConfig::default()
        });
    if address.uses_tls {
        builder = builder.tls_config(Arc::new(nexus_outbound::tls_config()?));
    }
    if let Some(login) = &address.login {
        builder = builder.sasl_config(login.clone());
    }
    builder.build().await.map_err(failed)
}

#[compile_once]
async fn open(address: &Address) -> Result<PartitionClient> {
    // The client would try the brokers in turn, and wait for ever on one that is silent.
    let attempts = Vec::from_iter(
        address
            .brokers
            .iter()
            .map(|it| bootstrap(address, it).boxed()),
    );
    let client = select_ok(attempts).await?.0;
    // Asking for a misspelt topic by name could make the broker create it.
    let topics = client.list_topics().await.map_err(failed)?;
    if !topics
        .iter()
        .any(|it| it.name == address.topic && it.partitions.contains(&address.partition))
    {
        return Err(no_topic());
    }
    let partition = client.partition_client(
        address.topic.clone(),
        address.partition,
        UnknownTopicHandling::Error,
    );
    Box::pin(partition).await.map_err(failed)
}
