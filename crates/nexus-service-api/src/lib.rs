//! The protocols between the filesystem, the services and the doors.
//! This crate is meant for users who embed Nexus or write a driver.
//!
//! * [`Context`] and [`Principal`]: who asks, taken from a credential and nothing else;
//!   [`parse_actor`] reads the name of one. A [`Fence`] is the lease that a change stands on.
//! * [`Authorizer`]: the one place that decides whether they may.
//! * [`Places`]: where files are, for those who decide by inodes.
//! * [`Settings`]: small values kept with the zone they belong to.
//! * [`ServiceRows`]: what services keep there, with history and in the log.
//! * [`KeyService`]: the credentials callers come with.
//! * [`Embedder`] and [`LanguageModel`]: models that services ask.
//! * [`HttpClient`] and [`Brokers`]: what the node sends to others.
//! * [`Plugin`]: code of others inside the node.
//! * [`Clock`] and [`Entropy`]: time and randomness as parameters.
//! * [`wrong_json`]: what doors say of JSON that they cannot use.
#![deny(missing_docs)]

mod actor;
mod admission;
mod authorizer;
mod context;
#[doc(hidden)]
pub mod entities;
mod env;
mod fence;
#[doc(hidden)]
pub mod helpers;
mod keys;
mod models;
mod outbound;
mod places;
mod plugins;
mod prefixes;
mod provider;
mod rows;
mod settings;
pub mod wrong_json;

pub use actor::{ACTOR_BYTES_MAX, check_actor, parse_actor};
pub use admission::{Effect, PendingChange};
pub use authorizer::{Action, Authorizer, HIDDEN, Target};
pub use context::{Context, Principal, PrincipalKind, Revocation, Rights};
pub use env::{Clock, Entropy, SystemClock, SystemEntropy};
pub use fence::{FENCES_MAX, Fence};
pub use keys::{
    CreatedKey, Delegation, KeyInfo, KeyPage, KeyService, KeyUpdate, NewKey, RETRY_AFTER_MS, Rate,
};
pub use models::{Embedder, LanguageModel};
pub use outbound::{Brokers, HttpAnswer, HttpClient, HttpRequest, Message, Topic};
pub use places::{Place, Places, RunForkPath};
pub use plugins::{HookCall, Plugin, PluginEngine, PluginFiles, Verdict};
pub use prefixes::{join_prefixes, split_prefixes};
pub use provider::{IdentityProvider, SignInAttempt, Vouched};
pub use rows::{ROW_CHANGES_MAX, ROW_NAME_BYTES_MAX, RowChange, Service, ServiceRows};
pub use settings::{Expect, Setting, Settings};

/// The fact of the error that ends a search which had to leave out files: how many.
pub const NOT_SEARCHED: &str = "not_searched";
