//! Test support for Nexus drivers: contract test suites for the kernel's storage traits, stores and
//! an HTTP proxy that inject faults, and a simulated disk that loses power. This crate is meant for
//! users who write a driver.

pub mod authorizer;
pub mod cache_store;
mod contract;
pub mod derived_store;
pub mod external_store;
pub mod faults;
mod injector;
pub mod metastore;
pub mod object_store;
pub mod oidc_server;
pub mod postgres_server;
pub mod power_loss;
pub mod redis_server;
pub mod slow_line;

/// Returns the number of seeds that a randomised test should try: `seeds` multiplied by the
/// `NEXUS_WIDE` environment variable, if that is set. `cargo xtask wide` sets the variable.
#[must_use]
#[expect(
    clippy::disallowed_methods,
    reason = "a developer requests more seeds through the environment"
)]
pub fn widened(seeds: u64) -> u64 {
    let times = std::env::var("NEXUS_WIDE");
    seeds
        * times.map_or(1, |times| {
            times.parse().expect("NEXUS_WIDE should be a number")
        })
}
