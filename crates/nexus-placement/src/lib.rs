//! Decides which nodes of a cluster store and lead each zone, and moves zones between them. This
//! crate is internal to Nexus, and is the same for Raft and for a shared database.
//!
//! The leader of the root zone runs the [`Coordinator`]. It keeps the placement [`Table`] in the root
//! zone, and sends the changes to every node, which responds with a [`Report`]. The table only
//! routes requests and directs work. A stale table cannot give a zone two writers, because the
//! stores themselves fence a deposed leader.
//!
//! | module | contents |
//! | --- | --- |
//! | `table` | the assignment of each zone, and the updates that keep a node's copy current |
//! | `rows` | the stored form of the assignments |
//! | `nodes` | what the coordinator needs from the cluster, and its messages to the nodes |
//! | `planner` | the policy: a pure function from the present state to the next steps |
//! | `coordinator` | heartbeats, carrying out the steps, and the requests of administrators |
#![deny(missing_docs)]

mod coordinator;
mod nodes;
mod planner;
mod rows;
mod table;
#[cfg(test)]
mod tests;

pub use coordinator::{Coordinator, Counts, Term};
pub use nodes::{BUCKET_SETTING, Member, NodeId, Nodes, Order, Profile, Report, Usage, shown};
pub use planner::{Policy, Replicas};
pub use table::{Assignment, Closed, Entry, RootFacts, Table, Update, Version};
