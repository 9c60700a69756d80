//! The implementation of `CacheStore` on Redis. Each call is one round trip.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use fred::interfaces::{KeysInterface, LuaInterface, PubsubInterface};
use fred::types::{Expiration, Value};
use nexus_kernel::{Error, Result};
use nexus_store_api::{CacheStore, MessageStream, cache_fits, lifetime_ms};

use crate::channels::Channels;
use crate::config::RedisConfig;
use crate::connection::Connection;
use crate::error::RedisStats;

/// The prefix of all keys and channel names, so that other applications can share the server.
const PREFIX: &str = "nexus/";

/// A script that sets a value if the current value is the expected one. A missing value is `false`
/// in Lua.
const COMPARE_AND_SET: &str = "\
    if redis.call('GET', KEYS[1]) ~= (ARGV[1] == 'is' and ARGV[2]) then return 0 end \
    redis.call('SET', KEYS[1], ARGV[3], 'PX', ARGV[4]) return 1";

/// A script that increments a counter and atomically sets its expiry. It returns a string, because
/// Lua numbers have only 53 bits of precision.
const ADD: &str = "\
    redis.call('INCRBY', KEYS[1], ARGV[1]) redis.call('PEXPIRE', KEYS[1], ARGV[2]) \
    return redis.call('GET', KEYS[1])";

/// A cache on a Redis server. If the server is unreachable or slow, lookups miss and writes are
/// dropped.
pub struct RedisCacheStore {
    link: Connection,
    channels: Channels,
}

#[nexus_macros::compile_once]
impl RedisCacheStore {
    /// Connects to the server. If the server is not reachable yet, connection attempts continue in
    /// the background.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the URL is invalid.
    pub async fn open(config: &RedisConfig) -> Result<Arc<Self>> {
        let client = config.client()?.build().map_err(|why| {
            Error::invalid("cannot create a client for the cache store; check its URL").because(why)
        })?;
        let store = Self {
            channels: Channels::new(client.clone_new(), config.deadline),
            link: Connection::new(client, config.deadline),
        };
        store.link.wait_for_first_connection().await;
        Ok(Arc::new(store))
    }

    /// Returns the connection state and the number of calls with each outcome.
    #[must_use]
    pub fn stats(&self) -> RedisStats {
        self.link.stats()
    }

    /// Closes the connections.
    pub async fn close(&self) {
        self.link.close().await;
        self.channels.close().await;
    }
}

#[async_trait]
impl CacheStore for RedisCacheStore {
    async fn get(&self, key: &str) -> Option<Bytes> {
        let get = |client| async move { KeysInterface::get(&client, named(key)).await };
        self.link.ask::<Option<Bytes>, _>(get).await.flatten()
    }

    async fn set(&self, key: &str, value: Bytes, time_to_live: Duration) -> bool {
        if !cache_fits(key, &value) {
            return false;
        }
        let end = Expiration::PX(millis(time_to_live));
        let set = |client| async move {
            KeysInterface::set::<(), _, _>(&client, named(key), value, Some(end), None, false).await
        };
        self.link.ask(set).await.is_some()
    }

    async fn delete(&self, key: &str) -> bool {
        let delete =
            |client| async move { KeysInterface::del::<u64, _>(&client, named(key)).await };
        self.link.ask(delete).await.is_some()
    }

    async fn compare_and_set(
        &self,
        key: &str,
        expected: Option<&[u8]>,
        value: Bytes,
        time_to_live: Duration,
    ) -> bool {
        if !cache_fits(key, &value) {
            return false;
        }
        let arguments: [Value; 4] = [
            expected.map_or("none", |_| "is").into(),
            Bytes::copy_from_slice(expected.unwrap_or_default()).into(),
            value.into(),
            millis(time_to_live).into(),
        ];
        let script = |client| async move {
            let arguments = arguments.to_vec();
            LuaInterface::eval::<u64, _, _, _>(&client, COMPARE_AND_SET, named(key), arguments)
                .await
        };
        self.link.ask(script).await == Some(1)
    }

    async fn add(&self, key: &str, amount: u64, time_to_live: Duration) -> Option<u64> {
        let amount = i64::try_from(amount).ok()?;
        if !cache_fits(key, &[]) {
            return None;
        }
        let arguments: [Value; 2] = [amount.into(), millis(time_to_live).into()];
        let script = |client| async move {
            let arguments = arguments.to_vec();
            LuaInterface::eval::<String, _, _, _>(&client, ADD, named(key), arguments).await
        };
        self.link.ask(script).await?.parse().ok()
    }

    async fn publish(&self, channel: &str, message: Bytes) {
        if cache_fits(channel, &message) {
            let publish = |client| async move {
                PubsubInterface::publish::<u64, _, _>(&client, named(channel), message).await
            };
            self.link.ask(publish).await;
        }
    }

    async fn subscribe(&self, channel: &str) -> MessageStream {
        self.channels.subscribe(named(channel)).await
    }
}

fn named(name: &str) -> String {
    format!("{PREFIX}{name}")
}

fn millis(time_to_live: Duration) -> i64 {
    i64::try_from(lifetime_ms(time_to_live)).unwrap_or(i64::MAX)
}
