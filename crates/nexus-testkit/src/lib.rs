//! What every driver is tested with: a contract suite for each trait of the kernel, stores and
//! links that fail on purpose, and a disk that loses its power. This crate is meant for users who write a driver.

pub mod authorizer;
pub mod cache_store;
pub mod external_store;
pub mod faults;
pub mod metastore;
pub mod object_store;
pub mod oidc_server;
pub mod postgres_server;
pub mod power_loss;
pub mod redis_server;
pub mod slow_line;

/// So many seeds in `ci`, and a multiple by `cargo xtask wide`.
#[must_use]
#[expect(clippy::disallowed_methods, reason = "a wide run is asked for by hand")]
pub fn widened(seeds: u64) -> u64 {
    let times = std::env::var("NEXUS_WIDE");
    seeds * times.map_or(1, |times| times.parse().expect("NEXUS_WIDE is a number"))
}
