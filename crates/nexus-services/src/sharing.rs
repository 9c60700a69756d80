//! Who may use which files, beyond what their keys allow.
//!
//! What may be done is the key, and the role, and the delegation, and the time, all at once. Relationships are
//! rows of the zone with an index in memory (`ledger`). The [`SharingAuthorizer`] asks that index and
//! remembers no answer, so a change holds for the next request. [`Shares`] changes and explains it: by
//! paths and names (`files`, `groups`), as tuples (`relations`), or as other protocols ask (`entities`).

mod authorizer;
mod barriers;
mod entities;
mod files;
mod groups;
mod hard_links;
mod ledger;
mod names;
mod namespaces;
mod new_readers;
mod personal;
mod relations;
mod run_forks;
mod shares;
mod standing;
mod table;
mod ways;

pub use authorizer::SharingAuthorizer;
#[doc(inline)]
pub use nexus_service_api::entities::{Entity, Namespace, Relationship};
pub use shares::Shares;
pub use table::TABLE;
