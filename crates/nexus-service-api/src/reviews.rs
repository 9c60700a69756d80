//! The events of proposals. Each is stored in the row of its proposal's review, so the commits of
//! those rows order the events among the changes in the operation log.

use nexus_api::{ProposalState, ProposalVerdict};
use serde::{Deserialize, Serialize};

use crate::Service;

/// The service whose rows have a [`ProposalEvent`] in their field `event`, and a proposal's id as
/// their name. A commit that sets the field `is_silent` sends no event.
pub const REVIEWS: Service = Service {
    name: "reviews",
    secret: false,
};

/// A proposal has begun to wait, or was decided.
#[derive(Clone, Serialize, Deserialize)]
pub struct ProposalEvent {
    /// The principal that proposes.
    pub author: String,
    /// The principal that delegated the author's key.
    pub delegator: Option<String>,
    /// The title with which the proposal was submitted.
    pub title: Option<String>,
    /// The state after the event.
    pub state: ProposalState,
    /// The reviewer and the verdict, if the event is a decision.
    pub decision: Option<(String, ProposalVerdict)>,
    /// The paths that the event concerns.
    pub paths: Vec<ProposedPath>,
    /// If the event only adds paths to the previous one, the paths of that event. Their subscribers
    /// are not notified again.
    pub announced: Vec<ProposedPath>,
}

/// A path that a proposal changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ProposedPath {
    /// The path that subscriptions are matched against. Subscribers do not learn it.
    pub path: String,
    /// The path itself or, if the shared tree lacks it, the nearest directory above it. A subscriber
    /// must be allowed to read this path, and learns it.
    pub existing: String,
    /// Whether the change may concern anything below the path.
    pub is_tree: bool,
}
