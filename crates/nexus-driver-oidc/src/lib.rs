//! [`IdentityProvider`](nexus_service_api::IdentityProvider) on any provider of OpenID Connect: browsers sign
//! in by the code flow with PKCE, and programs send the provider's JWTs. This crate is meant for users who embed Nexus.
//!
//! | file | what |
//! | --- | --- |
//! | `config` | which provider, and who this node is to it |
//! | `driver` | [`OidcProvider`]: the steps of signing in |
//! | `discovery` | what the provider publishes: its addresses and keys |
//! | `cache` | when that is read again |
//! | `keys` | which key may have signed a token, and whether it has |
//! | `crypto` | ring, for `jsonwebtoken` |
//! | `claims` | whether what a token says is for this node, now |
//! | `http` | calls that are bounded in time and size |
//! | `error` | why a token or a code is refused |
#![deny(missing_docs)]

mod cache;
mod claims;
mod config;
mod crypto;
mod discovery;
mod driver;
mod error;
mod http;
mod keys;

pub use config::OidcConfig;
pub use driver::OidcProvider;

#[cfg(test)]
mod tests;
