//! The application layer shared by all protocols: the operation table, jobs, sandboxes, and the
//! life cycle of zones.
//!
//! This crate is internal to Nexus. Programs that embed a server use the types here through `nexus-server`.
//!
//! A [`ServedZone`] is a zone with its services. Its [dispatcher](ServedZone::dispatcher) runs each
//! request with the handler registered in the `operations` module. [`encoded`] lists the operations
//! for protocols that route requests by name.
#![deny(missing_docs)]

mod app;
pub mod audit;
mod backups;
pub mod encoded;
mod gate;
mod handles;
mod jobs;
mod local;
mod operations;
mod paging;
mod sandboxes;
mod served_zone;
mod system_files;
mod tls;
mod watching;
mod zones;

pub use app::{App, Limits, Services};
pub use backups::{Backups, ServedZones};
pub use gate::{Gate, Passage};
pub use jobs::Jobs;
pub use local::Local;
pub use nexus_services::identity::{csrf_token, zone_of_key};
pub use paging::page_limit;
pub use sandboxes::{Runner, Sandboxes};
pub use served_zone::{ServedZone, ZoneState};
pub use system_files::SystemFiles;
pub use tls::Tls;
pub use watching::{Figure, Gauges, Sample, Tracer, Watching};
pub use zones::{OpenZone, VISITOR, ZoneHost, Zones, is_visitor};
