//! A [`CacheStore`](nexus_store_api::CacheStore) on a server that implements the Redis protocol,
//! such as Redis, Valkey or Dragonfly. It supports single servers, sentinels and clusters, with or
//! without TLS. This crate is meant for users who embed Nexus.
//!
//! | module | contents |
//! | --- | --- |
//! | `config` | the server's URL and the timeout |
//! | `driver` | [`RedisCacheStore`], whose calls each take one round trip |
//! | `connection` | a connection that fails fast while the server is unreachable |
//! | `channels` | subscriptions, on a separate connection |
//! | `error` | classification, counting and logging of failures |
#![deny(missing_docs)]

mod channels;
mod config;
mod connection;
mod driver;
mod error;
mod managed;

pub use config::RedisConfig;
pub use driver::RedisCacheStore;
pub use error::RedisStats;

#[cfg(test)]
mod tests;
