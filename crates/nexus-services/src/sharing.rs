//! Sharing: roles on files and directories, which control access in addition to API keys.
//!
//! A request is allowed only if the key, the role and any delegation all allow it at that time.
//! Relationships are stored as rows of the zone, with an index in memory (`relation_store`). The
//! [`SharingAuthorizer`] queries that index and caches no decisions, so a change takes effect for
//! the next request. [`Shares`] changes and explains permissions by paths and names (`files`,
//! `groups`), as tuples (`relations`), or as the entities of other protocols (`entities`).

mod authorizer;
mod barriers;
mod copies;
mod effective_access;
mod entities;
mod files;
mod grant_ancestors;
mod groups;
mod guests;
mod handover;
mod hard_links;
mod link_targets;
mod mount_points;
mod names;
mod namespaces;
mod new_readers;
mod personal;
mod placement;
mod proposals;
mod provisioned;
mod relation_store;
mod relations;
mod run_forks;
mod sentences;
mod shares;
mod splitting;
mod subzones;
mod table;

pub use authorizer::SharingAuthorizer;
pub use copies::is_role_text;
pub use guests::OPERATORS;
#[doc(inline)]
pub use nexus_service_api::entities::{Entity, Namespace, Relationship};
pub(crate) use relation_store::RELATIONS;
pub use shares::Shares;
#[doc(hidden)]
pub use shares::Surroundings;
pub use splitting::SplitRoles;
pub use table::TABLE;
