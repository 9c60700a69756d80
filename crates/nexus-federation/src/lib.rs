//! One tree out of many zones. This crate is internal to Nexus.
//!
//! A zone stays what it is: one writer, one revision counter and one commit for each operation.
//! This crate is a layer above the zones. A [`Site`] is the dispatcher of one zone. It serves a
//! request in that zone, or sends it through a mount to another `Site`, in this cluster or on a peer.
//!
//! | modules | purpose |
//! | --- | --- |
//! | `mounts` | Zones that appear in the trees of other zones |
//! | `sites` | Consistency modes, and zones that have copies at several sites |
//! | `transactions` | Batches and renames that are atomic across zones |
//! | `proposals` | The private forks of keys that can only propose changes |
//! | `departures` | Ending a person's access in all zones |
//! | `transport` | Calls to other members and clusters, for all of these |
//! | `incarnations`, `restoring` | Telling a node from its restored or copied twins |
//! | `records`, `state`, `site`, `serving` | What a zone stores about them, and where its requests enter |
#![deny(missing_docs)]

mod departures;
mod incarnations;
#[cfg(test)]
mod model;
mod mounts;
mod proposals;
mod records;
mod restoring;
mod serving;
mod site;
mod sites;
mod state;
mod transactions;
mod transport;

pub use departures::{Extent, valid_shares};
pub use incarnations::INCARNATION_HEADER;
pub use mounts::hooks::HookSender;
pub use mounts::itinerary::Itinerary;
pub use mounts::links::LinkedTree;
pub use mounts::router::{ROUTED_OPERATIONS, upload_state};
pub use mounts::rules::{Parent, Subzone};
pub use mounts::sub_agents::add_sub_agents;
pub use mounts::tree_watch::watch_tree;
pub use restoring::prepare_restored;
pub use site::{
    Feature, InheritableRules, Located, Node, ROOT_ADMINISTRATOR_SUFFIX, Site, WeakSite,
    is_root_administrator,
};
pub use sites::homes::is_lock_or_task;
pub use sites::is_site_credential;
pub use sites::mechanisms;
pub use sites::runtime::ASYNC;
pub use state::{Federation, NewRouter, keep_revocations, session};
pub use transactions::BatchPart;
pub use transactions::backup::BackupCut;
pub use transport::claim::GUEST_HEADER;
pub use transport::invitation::is_peer_credential;
pub use transport::member::{MEMBER_CALLER_HEADER, member_caller};
pub use transport::messages::{ErasePart, Replaced};
pub use transport::sent::SentPrincipal;
