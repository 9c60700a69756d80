//! The connection to a Redis server. It reconnects in the background, and calls fail immediately
//! while it is down.

use std::time::Duration;

use fred::clients::Client;
use fred::error::Error;
use fred::interfaces::{ClientLike, EventInterface};
use fred::types::config::Server;
use parking_lot::Mutex;
use tokio::sync::broadcast::{Receiver, error::TryRecvError};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::error::{CallCounters, FailureKind, RedisStats};

/// After a timeout, further calls fail immediately for this long.
const BACKOFF_AFTER_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between reconnections while the URL still leads to a replica.
const SEEK_PRIMARY_EVERY: Duration = Duration::from_secs(5);

#[derive(nexus_macros::SendSync)]
pub(crate) struct Connection {
    client: Client,
    deadline: Duration,
    rests_until: Mutex<Option<Instant>>,
    sought_primary: Mutex<Option<Instant>>,
    failures: Mutex<Failures>,
    counters: CallCounters,
}

/// The most recent connection error. The client reports these errors only to subscribers; see
/// `reconnect_once` in fred's router.
struct Failures {
    told: Receiver<(Error, Option<Server>)>,
    last: Option<Error>,
}

impl Failures {
    fn last(&mut self) -> Option<Error> {
        loop {
            match self.told.try_recv() {
                Ok((error, _)) => self.last = Some(error),
                Err(TryRecvError::Lagged(_)) => {}
                Err(TryRecvError::Empty | TryRecvError::Closed) => return self.last.clone(),
            }
        }
    }
}

impl Connection {
    /// Starts connecting in the background, and retries indefinitely.
    pub(crate) fn new(client: Client, deadline: Duration) -> Self {
        let failures = Mutex::new(Failures {
            told: client.error_rx(),
            last: None,
        });
        tokio::spawn(keep(client.clone()));
        Self {
            client,
            deadline,
            rests_until: Mutex::default(),
            sought_primary: Mutex::default(),
            failures,
            counters: CallCounters::default(),
        }
    }

    /// Waits up to one second for the first connection.
    pub(crate) async fn wait_for_first_connection(&self) {
        const SETTLES_IN: Duration = Duration::from_secs(1);
        let connected = timeout(SETTLES_IN, self.client.wait_for_connect()).await;
        if !matches!(connected, Ok(Ok(()))) && !self.client.is_connected() {
            self.report_disconnected();
        }
    }

    /// Runs a call and returns its response, or `None` if it fails or exceeds the deadline.
    pub(crate) async fn ask<T, F>(&self, call: impl FnOnce(Client) -> F) -> Option<T>
    where
        F: Future<Output = Result<T, Error>>,
    {
        if !self.client.is_connected() {
            self.report_disconnected();
            return None;
        }
        let rests = { *self.rests_until.lock() }.is_some_and(|until| Instant::now() < until);
        if rests {
            self.counters.trouble(FailureKind::Unreachable, None);
            return None;
        }
        let end = Instant::now() + self.deadline;
        match timeout_at(end, call(self.client.clone())).await {
            Ok(Ok(answer)) => {
                self.counters.answered();
                return Some(answer);
            }
            Ok(Err(error)) => {
                let trouble = FailureKind::of(&error);
                self.counters.trouble(trouble, Some(&error));
                if trouble == FailureKind::Replica && self.takes_turn_to_seek_primary() {
                    // After a failover, the URL leads to another server. fred's router continues to
                    // connect even if this wait times out; see its `process_reconnect`.
                    let _ = timeout_at(end, self.client.force_reconnection()).await;
                }
            }
            Err(_) => {
                *self.rests_until.lock() = Some(Instant::now() + BACKOFF_AFTER_TIMEOUT);
                self.counters.trouble(FailureKind::Slow, None);
            }
        }
        None
    }

    fn report_disconnected(&self) {
        let cause = self.failures.lock().last();
        let trouble = match cause.as_ref().map(FailureKind::of) {
            Some(FailureKind::Denied) => FailureKind::Denied,
            _ => FailureKind::Unreachable,
        };
        self.counters.trouble(trouble, cause.as_ref());
    }

    fn takes_turn_to_seek_primary(&self) -> bool {
        let mut sought = self.sought_primary.lock();
        let is_due = sought.is_none_or(|at| at.elapsed() >= SEEK_PRIMARY_EVERY);
        if is_due {
            *sought = Some(Instant::now());
        }
        is_due
    }

    pub(crate) fn stats(&self) -> RedisStats {
        self.counters.stats(self.client.is_connected())
    }

    pub(crate) async fn close(&self) {
        // An unreachable server does not need to be notified.
        let _ = timeout(self.deadline, self.client.quit()).await;
    }
}

/// Keeps a client connected. The client reconnects by itself, but stops after what it considers a
/// configuration error. An operator can fix such an error on the server, so this function keeps
/// retrying.
pub(crate) async fn keep(client: Client) {
    const GIVEN_UP_FOR: Duration = Duration::from_secs(5);
    while let Ok(Err(error)) = client.connect().await {
        if error.is_canceled() {
            return;
        }
        tracing::warn!(%error, "cannot connect to the cache store; check its settings");
        sleep(GIVEN_UP_FOR).await;
    }
}
