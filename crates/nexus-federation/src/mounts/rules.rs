//! The rules that a subzone inherits, and what it and its parent keep of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use nexus_kernel::{Error, Result, Revision};
use nexus_service_api::{Service, Settings};
use nexus_services::register::{Register, Registered};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The name of the row in which a subzone keeps its rules.
pub(crate) const ROW: &str = "parent";

/// The fact with which a subzone refuses a request whose rules it lacks.
pub(crate) const OUTDATED_RULES: &str = "outdated_rules";

/// A subzone, as its parent sees it.
pub struct Subzone {
    /// The name of the zone.
    pub zone: String,
    /// The path of its mount point in the parent.
    pub path: String,
    /// The inodes from the parent's root to the mount point.
    pub chain: Vec<u64>,
}

/// The zone whose rules a subzone follows.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parent {
    /// The name of the zone.
    pub zone: String,
    /// The path of the mount point in that zone.
    pub path: String,
    /// The path of the mount point in the nearest zone above that is not a subzone.
    pub full_path: String,
    /// The id of the mount's reference.
    pub reference: String,
}

/// What is in force at the mount point of a subzone.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Rules {
    pub parent: Parent,
    /// The roles, sorted, with the names that their subjects have in the subzone.
    pub roles: Vec<String>,
    pub others: BTreeMap<String, Value>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Version {
    /// A revision that the parent had reached when it read the rules.
    pub revision: u64,
    /// A hash of the roles. A follower of the parent knows no other rules, and needs none to read.
    pub digest: u64,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Inherited {
    pub rules: Rules,
    pub version: Version,
    /// While the rules are being put in force, the roles that may still be there from earlier ones.
    pub replaces: Option<Vec<String>>,
}

impl Registered for Inherited {
    const SERVICE: Service = Service {
        name: "inheritance",
        secret: false,
    };
    const NOUN: &'static str = "inheritance";
    const BYTES_MAX: usize = 512 << 10;
}

/// Changes whenever the rules at a mount point may have: with a role, a moved directory or another rule.
pub(crate) type Stamp = (Revision, Option<u64>, u64);

/// A subzone, at any depth, in which some of the rules above it are not in force.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Gap {
    /// The first mount point on the way to it.
    pub point: u64,
    pub path: String,
    /// Whether it follows the roles, as a zone that spans sites does. Otherwise a hand-down has failed.
    pub has_roles: bool,
}

impl Gap {
    /// Describes a whole zone, as it sees itself.
    pub(crate) fn whole(has_roles: bool) -> Self {
        Self {
            point: 0,
            path: "/".to_owned(),
            has_roles,
        }
    }
}

/// A subzone's reply to its rules: the grants below its root, whose holders must be able to see the mount
/// point, and the gaps in it.
pub(crate) type Receipt = (Vec<Vec<String>>, Vec<Gap>);

/// What a parent knows of the rules that one subzone has.
#[derive(Default)]
pub(crate) struct HandedDown {
    pub checked: Mutex<Option<(Stamp, Version)>>,
    pub sent: tokio::sync::Mutex<Option<Inherited>>,
    /// On a follower, the revision of the rules that the leader is known to have handed down.
    pub confirmed: tokio::sync::Mutex<Option<u64>>,
    /// The gaps in the subzone's last reply.
    pub gaps: Mutex<Vec<Gap>>,
}

impl HandedDown {
    /// Returns the gaps in the subzone. A failure is returned once, because the subzone repairs it unseen.
    pub(crate) fn take_gaps(&self) -> Vec<Gap> {
        let mut known = self.gaps.lock();
        let gaps = known.clone();
        known.retain(|it| it.has_roles);
        gaps
    }

    /// Makes the next request hand the rules down again.
    pub(crate) async fn forget(&self) {
        let mut sent = self.sent.lock().await;
        (*sent, *self.checked.lock()) = (None, None);
    }
}

/// Who has a role below the root of a subzone.
pub(crate) struct Grants {
    /// The revision of the subzone's roles.
    pub revision: Revision,
    pub roles: Vec<Vec<String>>,
    /// The roles stay the same while these chains of inodes are in the tree.
    pub chains: Vec<Vec<u64>>,
}

/// The state of a zone as a subzone, and as a parent.
pub(crate) struct Inheritance {
    pub row: Register<Inherited>,
    pub receiving: tokio::sync::Mutex<()>,
    /// Whether the parent has shown, since this zone was opened, that the stored rules are its present ones.
    pub is_confirmed: AtomicBool,
    /// The grants that the parent knows of.
    pub reported: tokio::sync::Mutex<Option<Arc<Grants>>>,
    /// Counts the changes of rules other than roles.
    pub changes: AtomicU64,
    /// Counts the times that the parent may have found this subzone empty.
    pub found_empty: AtomicU64,
    /// How many of those are known to have left its mount point in place.
    pub survived: AtomicU64,
}

impl Inheritance {
    /// The journal entry that makes `found_empty` outlast a change of leader.
    pub(crate) const FOUND_EMPTY: &str = "split/found-empty";

    pub(crate) async fn open(zone: &nexus_fs::Zone, settings: &dyn Settings) -> Result<Self> {
        let found_empty = zone.journal().get(Self::FOUND_EMPTY).await?.is_some();
        Ok(Self {
            row: Register::open(settings).await?,
            receiving: tokio::sync::Mutex::default(),
            is_confirmed: AtomicBool::new(false),
            reported: tokio::sync::Mutex::default(),
            changes: AtomicU64::new(0),
            found_empty: AtomicU64::new(found_empty.into()),
            survived: AtomicU64::new(0),
        })
    }

    /// Notes that a rule other than a role may have changed.
    pub(crate) fn note_change(&self) {
        self.changes.fetch_add(1, Ordering::AcqRel);
    }

    /// Refuses a request unless this subzone has the rules under which it was sent, or later ones.
    pub(crate) async fn check(&self, sent: Version) -> Result<()> {
        let is_current = || {
            let stored = self.row.get(ROW).filter(|it| it.replaces.is_none());
            let is_current = stored.is_some_and(|it| {
                it.version.digest == sent.digest || it.version.revision > sent.revision
            });
            if is_current && !self.is_confirmed.load(Ordering::Acquire) {
                self.is_confirmed.store(true, Ordering::Release);
            }
            is_current
        };
        if is_current() {
            return Ok(());
        }
        let _received = self.receiving.lock().await;
        if is_current() {
            return Ok(());
        }
        let message = "the subzone has not yet received the roles above it; try again";
        Err(Error::unavailable(message).with(OUTDATED_RULES, true))
    }
}
