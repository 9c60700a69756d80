//! Subscriptions to Redis channels. A subscribed connection cannot send other commands, so
//! subscriptions share a separate connection, which is opened on first use.

use std::sync::Arc;
use std::time::Duration;

use fred::clients::Client;
use fred::interfaces::{ClientLike, EventInterface, FredResult, PubsubInterface};
use fred::types::{ClusterHash, CustomCommand, Value};
use fred::util::redis_keyslot;
use nexus_store_api::{Listeners, MessageStream};
use tokio::sync::OnceCell;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::timeout;

use crate::connection::keep;

pub(crate) struct Channels {
    client: Client,
    deadline: Duration,
    listeners: Arc<Listeners>,
    started: OnceCell<()>,
}

impl Channels {
    pub(crate) fn new(client: Client, deadline: Duration) -> Self {
        Self {
            client,
            deadline,
            listeners: Arc::default(),
            started: OnceCell::new(),
        }
    }

    /// Subscribes to a channel. Returns when the server confirms the subscription or the deadline
    /// passes. In the latter case, the subscription starts when the server is reachable again.
    pub(crate) async fn subscribe(&self, channel: String) -> MessageStream {
        self.started.get_or_init(|| self.start()).await;
        let heard = self.listeners.add(&channel);
        // A failed subscription is repeated after the next reconnection.
        let _ = timeout(self.deadline, self.subscribe_confirmed(channel)).await;
        heard
    }

    /// fred's `subscribe` returns as soon as the command is sent, and discards the confirmation.
    /// The reply to a later command on the same connection shows that the server has processed it.
    async fn subscribe_confirmed(&self, channel: String) -> FredResult<()> {
        self.client.subscribe(channel).await?;
        // In a cluster, fred sends all subscriptions to the server that has this slot.
        let slot = redis_keyslot(self.client.id().as_bytes());
        let ping = CustomCommand::new_static("PING", ClusterHash::Custom(slot), false);
        self.client.custom(ping, Vec::<Value>::new()).await
    }

    /// Connects, and starts a task that delivers messages and subscribes again after each
    /// reconnection. The server drops all subscriptions when a connection breaks.
    async fn start(&self) {
        let (listeners, client) = (Arc::clone(&self.listeners), self.client.clone());
        let (mut messages, mut connections) = (client.message_rx(), client.reconnect_rx());
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    message = messages.recv() => match message {
                        Ok(message) => {
                            let bytes = message.value.into_bytes().unwrap_or_default();
                            listeners.tell(&message.channel, bytes);
                        }
                        Err(RecvError::Lagged(_)) => {}
                        Err(RecvError::Closed) => return,
                    },
                    connected = connections.recv() => match connected {
                        Ok(_) | Err(RecvError::Lagged(_)) => resubscribe(&client, &listeners),
                        Err(RecvError::Closed) => return,
                    },
                }
            }
        });
        tokio::spawn(keep(self.client.clone()));
        let _ = timeout(self.deadline, self.client.wait_for_connect()).await;
    }

    pub(crate) async fn close(&self) {
        if self.started.initialized() {
            // An unreachable server does not need to be notified.
            let _ = timeout(self.deadline, self.client.quit()).await;
        }
    }
}

fn resubscribe(client: &Client, listeners: &Listeners) {
    let channels = listeners.channels();
    let client = client.clone();
    if !channels.is_empty() {
        // If the connection breaks again, the next reconnection repeats this.
        tokio::spawn(async move { client.subscribe(channels).await });
    }
}
