//! One tree out of many zones. This crate is internal to Nexus.
//!
//! A zone stays what it is: one writer, one revision counter and one commit for each operation.
//! This crate is a layer above the zones. A [`Site`] is the dispatcher of one zone. It serves a
//! request in that zone, or sends it through a mount to another `Site`, in this cluster or on a peer.
//!
//! | modules | purpose |
//! | --- | --- |
//! | `records`, `state`, `site` | What a zone stores about its mounts, and its link to the node |
//! | `serving`, `router` | The path of a request, and the operations that span several zones |
//! | `space`, `zone_space`, `root_space` | Where the mounts of a tree are |
//! | `rules`, `mapping`, `answers`, `names`, `globs`, `feeds` | What is rewritten at a mount |
//! | `claim`, `entrance` | How a caller becomes a guest, and what a guest may ask |
//! | `mounting`, `reconciling`, `splitting`, `trash` | The life cycle of mounts |
//! | `calls`, `managing`, `topology`, `lease` | What zones ask of each other to manage mounts |
//! | `member`, `sent`, `idempotency` | Mounts of zones that another node of the cluster serves |
//! | `invitation`, `sharing`, `joining`, `peer` | Mounts between clusters |
//! | `two_phase` | Batches and renames that are atomic across zones |
//! | `replica` | A zone whose Raft group spans sites: its isolation, and forwarding to its leader |
//! | `sites`, `mechanisms` | Consistency modes, and zones that have copies at several sites |
//! | `sub_agents` | The agents whose work an undo of their delegator includes, in every zone |
//! | `tree_watch` | The change feeds of several zones as one stream |
#![deny(missing_docs)]

mod answers;
mod calls;
mod claim;
mod entrance;
mod feeds;
mod globs;
mod idempotency;
mod invitation;
mod joining;
mod lease;
mod managing;
mod mapping;
pub mod mechanisms;
mod member;
#[cfg(test)]
mod model;
mod mounting;
mod names;
mod peer;
mod reconciling;
mod records;
mod replica;
mod root_space;
mod router;
mod rules;
mod sent;
mod serving;
mod sharing;
mod site;
mod sites;
mod space;
mod splitting;
mod state;
mod sub_agents;
mod topology;
mod trash;
mod tree_watch;
mod two_phase;
mod zone_space;

pub use claim::GUEST_HEADER;
pub use invitation::is_peer_credential;
pub use member::{MEMBER_CALLER_HEADER, member_caller};
pub use router::upload_state;
pub use sent::SentPrincipal;
pub use site::{Located, Node, ROOT_ADMINISTRATOR_SUFFIX, Site, WeakSite, is_root_administrator};
pub use sites::is_site_credential;
pub use state::{Federation, NewRouter, keep_revocations, session};
pub use sub_agents::add_sub_agents;
pub use tree_watch::watch_tree;
pub use two_phase::BatchPart;
