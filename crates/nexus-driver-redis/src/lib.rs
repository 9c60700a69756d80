//! [`CacheStore`](nexus_store_api::CacheStore) on a server that speaks the protocol of Redis: Redis itself,
//! Valkey, Dragonfly; one, several behind sentinels, or a cluster; with TLS or without.
//! This crate is meant for users who embed Nexus.
//!
//! | file | what |
//! | --- | --- |
//! | `config` | which server |
//! | `driver` | [`RedisCacheStore`]: its calls, each one round trip |
//! | `link` | a connection that is there or not, and never waited for |
//! | `channels` | who listens to what, on a connection of its own |
//! | `error` | why a call got no answer |
#![deny(missing_docs)]

mod channels;
mod config;
mod driver;
mod error;
mod link;
mod managed;

pub use config::RedisConfig;
pub use driver::RedisCacheStore;
pub use error::RedisStats;

#[cfg(test)]
mod tests;
