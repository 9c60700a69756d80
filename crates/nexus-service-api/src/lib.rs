//! The interfaces between the filesystem, the services and the front ends. This crate is meant for
//! users who embed Nexus or write a driver.
//!
//! * [`Context`] and [`Principal`] identify the caller, based only on its credential.
//!   [`parse_actor`] parses a principal's name. A [`Fence`] makes a change conditional on a lease.
//! * [`Guest`] describes a caller that came from another zone through a mount.
//! * [`Authorizer`] makes every access control decision.
//! * [`Places`] maps between paths and inodes, for services that track files by inode.
//! * [`Settings`] stores small values in a zone.
//! * [`ServiceRows`] stores a service's data in a zone, with history and entries in the operation
//!   log.
//! * [`KeyService`] manages API keys.
//! * [`Embedder`], [`Reranker`] and [`LanguageModel`] are the models that services call.
//! * [`HttpClient`] and [`Brokers`] send the node's outbound requests and messages.
//! * [`Plugin`] is third-party code that runs inside the node.
//! * [`Clock`] and [`Entropy`] supply time and randomness.
//! * [`wrong_json`] rewords JSON parsing errors for API clients.
#![deny(missing_docs)]

mod actor;
mod admission;
mod authorizer;
mod context;
mod detached;
#[doc(hidden)]
pub mod entities;
mod env;
mod fence;
pub mod guest;
#[doc(hidden)]
pub mod helpers;
mod home;
mod keys;
mod models;
mod outbound;
mod places;
mod plugins;
mod prefixes;
mod proposing;
mod provider;
#[doc(hidden)]
pub mod reviews;
mod rows;
mod settings;
#[doc(hidden)]
pub mod skills;
pub mod wrong_json;

pub use actor::{ACTOR_BYTES_MAX, check_actor, parse_actor};
pub use admission::{Effect, PendingChange};
pub use authorizer::{Action, Authorizer, HIDDEN, Target};
pub use context::{Context, Principal, PrincipalKind, Revocation, Rights};
#[doc(hidden)]
pub use detached::{DetachedHttp, detached_copy};
pub use env::{Clock, Entropy, SystemClock, SystemEntropy};
pub use fence::{FENCES_MAX, Fence};
pub use guest::Guest;
pub use keys::{
    CreatedKey, Delegation, KeyInfo, KeyPage, KeyService, KeyUpdate, NewKey, RETRY_AFTER_MS, Rate,
};
pub use models::{Embedder, LanguageModel, Reranker};
pub use outbound::{Brokers, HttpAnswer, HttpClient, HttpRequest, Message, Topic};
pub use places::{Place, Places, RunForkPath};
#[doc(hidden)]
pub use plugins::PluginHost as PluginFiles;
pub use plugins::{HookCall, Plugin, PluginEngine, PluginHost, Verdict};
pub use prefixes::{join_prefixes, split_prefixes};
#[doc(hidden)]
pub use provider::VerifiedIdentity as Vouched;
pub use provider::{IdentityProvider, SignInAttempt, VerifiedIdentity};
pub use rows::{
    ApplyRows, ROW_CHANGES_MAX, ROW_NAME_BYTES_MAX, RowChange, RowFollower, Service, ServiceRows,
};
pub use settings::{Expect, Setting, Settings};

/// The name of the error context entry that gives the number of files that an incomplete search
/// skipped.
pub const NOT_SEARCHED: &str = "not_searched";
