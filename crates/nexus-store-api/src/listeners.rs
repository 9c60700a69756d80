//! The subscribers of cache channels in this process.

use std::collections::HashMap;

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use parking_lot::Mutex;
use tokio::sync::broadcast::{self, error::RecvError};

use crate::MessageStream;

/// The number of messages that a slow subscriber can fall behind before it misses some.
const BEHIND_MAX: usize = 256;

/// Delivers each message to all subscribers in this process. It is a helper for
/// [`CacheStore`](crate::CacheStore) drivers.
#[derive(Default)]
pub struct Listeners(Mutex<HashMap<String, broadcast::Sender<Bytes>>>);

impl Listeners {
    /// Adds a subscriber, which receives the messages that are sent to `channel` from now on.
    pub fn add(&self, channel: &str) -> MessageStream {
        let mut channels = self.0.lock();
        channels.retain(|_, listeners| listeners.receiver_count() > 0);
        let new = || broadcast::channel(BEHIND_MAX).0;
        let sender = channels.entry(channel.to_owned()).or_insert_with(new);
        stream::unfold(sender.subscribe(), next).boxed()
    }

    /// Sends a message to all subscribers of `channel`.
    pub fn tell(&self, channel: &str, message: Bytes) {
        if let Some(listeners) = self.0.lock().get(channel) {
            // Sending fails only if no subscriber is left.
            let _ = listeners.send(message);
        }
    }

    /// Returns the channels that have subscribers.
    #[must_use]
    pub fn channels(&self) -> Vec<String> {
        let channels = self.0.lock();
        let heard = channels.iter().filter(|(_, to)| to.receiver_count() > 0);
        heard.map(|(channel, _)| channel.clone()).collect()
    }
}

/// Returns the next message, skipping any that the subscriber missed.
async fn next(
    mut receiver: broadcast::Receiver<Bytes>,
) -> Option<(Bytes, broadcast::Receiver<Bytes>)> {
    loop {
        match receiver.recv().await {
            Ok(message) => return Some((message, receiver)),
            Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return None,
        }
    }
}
