//! What zones tell each other when a person leaves.

use std::collections::BTreeSet;

use nexus_api::Offboarding;
use nexus_services::identity::{Identity, Standing};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) enum DepartureCall {
    /// Returns a [`Reply`].
    Apply(Order),
    /// Returns whether a user of the called zone is disabled or deleted.
    IsLockedOut(String),
    /// Stores a departure in the root zone.
    Record(Departure),
    /// Returns a page of the stored departures from the zone `home`, ordered by user.
    List { home: String, after: Option<String> },
}

/// The latest state of a user who has been locked out at some time.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Departure {
    /// The zone that has the account.
    pub home: String,
    pub user: String,
    /// In nanoseconds since the Unix epoch.
    pub time: i64,
    pub standing: Standing,
    /// Present if the person's accounts in other zones end too.
    pub identity: Option<Identity>,
}

/// Asks one zone to end what a person has there.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Order {
    pub departure: Departure,
    /// Who asked for it, for the log.
    pub by: String,
    /// The user, their agents and their delegates, as the home zone names them.
    pub actors: BTreeSet<String>,
    pub was_admin: bool,
    /// Whether the zone is the home zone, or one of its subzones at any depth.
    pub is_in_tree: bool,
    /// The site of the home zone, if that site joined this zone as a replica.
    pub site: Option<String>,
    pub lists_owned: bool,
    pub successor: Option<String>,
    pub dry_run: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Reply {
    pub report: Offboarding,
    pub subzones: Vec<String>,
    /// The other zones that the person could reach from this one.
    pub neighbours: Vec<String>,
}
