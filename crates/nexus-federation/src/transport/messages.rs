//! The calls with which a feature works across zones. Members of different versions exchange them, so
//! they must keep their form.

use std::collections::BTreeSet;

use nexus_api::{
    AskSql, Consistency, ErasePath, EraseReport, Merge, Operation, Quota, ReviewMerge, Role, Row,
    Snapshot, Verb,
};
use nexus_dispatch::Request;
use nexus_fs::Load;
use nexus_fs::{EraseScope, Traces};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::records::{MountRecord, PeerRecord, Reference, Target};
use crate::transport::claim::Claim;
use crate::transport::sent::{Proto, SentContext};

/// One zone's share of an erasure, including what its services have derived.
#[derive(Clone, Serialize, Deserialize)]
pub struct ErasePart {
    /// The files of the zone itself.
    pub scope: EraseScope,
    /// The inodes to leave out, because they live on in other zones.
    pub kept: BTreeSet<u64>,
    /// The paths of the erased files in zones below this one, which its workflows may have read.
    pub paths_below: Vec<String>,
    /// The creation time of the oldest of those files, in nanoseconds.
    pub since: i64,
    /// Whether to change nothing.
    pub dry_run: bool,
}

impl Operation for ErasePart {
    type Answer = EraseReport;
    const ROW: Row = Row::new(ErasePath::ROW.name, Verb::Post, "", "", "internal").for_admins();
    nexus_api::policy! { Operation: Zone; Stays }
}

impl Request for ErasePart {}

/// The steps of an erasure. All can be repeated.
#[derive(Serialize, Deserialize)]
pub(crate) enum EraseCall {
    /// Returns the `Neighbours` of a zone that is entered through this reference.
    Survey(Option<String>),
    Plan(EraseScope, BTreeSet<u64>),
    FindOrigins(Vec<Traces>),
    Erase(ErasePart),
    /// Says that a file was forgotten, and whether that was in the parent.
    Forget(nexus_fs::EraseNotice, bool),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct HookMessage {
    /// The reference of the mount between the two zones.
    pub reference: String,
    /// In a message from the parent, its name and who is acting.
    pub parent: Option<(String, Claim)>,
    pub body: Value,
}

/// What a zone and its subzone ask of each other for a fork.
#[derive(Serialize, Deserialize)]
pub(crate) enum ForkCall {
    /// Makes the subfork `id` of the directory that the reference `origin` leads to.
    Create {
        id: String,
        origin: String,
    },
    Merge(Box<SubforkMerge<Merge>>),
    Review(Box<SubforkMerge<ReviewMerge>>),
    /// Asks the parent for the fork that has this subfork.
    Whole(String),
    /// Asks the parent for the roles at the mount point of this subfork.
    RolesAbove(String),
    /// Asks a subzone whether it, or one of its own, has undone this merge from before its split.
    HasUndone(u64),
    /// Asks a subzone whether this subfork, with its own subforks, certainly has nothing to merge.
    IsUnchanged(String),
    /// Asks a subzone for the last merge of this subfork, and of each of its own subforks.
    LastMerges(String),
}

/// A merge between the directories of two references, or its review, by the guest that `claim` describes.
#[derive(Serialize, Deserialize)]
#[serde(bound = "R: nexus_proto::Wire + Clone")]
pub(crate) struct SubforkMerge<R> {
    pub fork: String,
    pub into: String,
    pub claim: Claim,
    pub who: SentContext,
    pub request: Proto<R>,
    /// Whether this dry run fails if it would remove an entry that has roles.
    #[serde(default)]
    pub keeps_roles: bool,
    /// Whether the guest reviews a fork that it cannot open.
    #[serde(default)]
    pub is_private: bool,
}

/// A call about the mount that holds a reference.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum QuotaCall {
    /// Asks the parent for at least this allowance, and returns the granted one.
    Ask(Load),
    /// Tells a subzone the lowest limits above it, and takes its allowance back. Returns what it holds.
    TakeBack(Quota),
    /// Returns what a subzone holds.
    Measure,
}

/// A call to the zone that has a reference. The calling zone has checked the user's rights.
#[derive(Serialize, Deserialize)]
pub(crate) enum SqlCall {
    /// Returns the path of the mounted directory, and the zone's mounts.
    Describe,
    /// Runs a query on the zone's own rows.
    Query(Proto<AskSql>),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum SnapshotCall {
    /// Returns the `Coverage` of a mounted directory.
    Cover {
        reference: String,
        /// Absent if the mount point is hidden from the caller.
        guest: Option<(SentContext, Box<Claim>)>,
        is_border: bool,
        cross_mounts: bool,
    },
    Add {
        cut: String,
        whole: Proto<Snapshot>,
        zone: String,
        covered: Covered,
    },
    Change(Proto<Snapshot>, PartChange),
    IsNameTaken(String),
}

/// What a snapshot includes of one zone.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Covered {
    pub directories: BTreeSet<String>,
    pub mounts: BTreeSet<u64>,
}

/// What happens to a part, and to those below it.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum PartChange {
    /// Only checks that their zones answer.
    Probe,
    Update,
    Delete,
}

/// A call about the removal of the mount point that holds a reference.
#[derive(Serialize, Deserialize)]
pub(crate) enum RemovalCall {
    /// Asks a subzone whether it has no files.
    IsEmpty,
    /// Fails unless a subzone lets this guest remove all its files.
    Permit(SentContext, Box<Claim>),
    /// Asks whether a subfork has unmerged changes, apart from those of this session and these actors.
    HasWork(Option<String>, Vec<String>),
    /// Asks the parent whether the mount point has been removed. If so, `unmounts` makes that final.
    IsRemoved { unmounts: bool },
}

/// A call about the files that move between zones. All can be repeated.
#[derive(Serialize, Deserialize)]
pub(crate) enum MoveCall {
    Describe(Vec<u64>),
    /// Checks that the first inode, which has the others below it, can leave the zone.
    CheckDirectory(Vec<u64>),
    /// Finds an entry at or below an inode that is in use, other than by the mount with this request id.
    FindInUse(u64, Option<String>),
    /// Returns whether anything at or below a path, in subzones too, is restricted or has a denial.
    HasBarriers(String),
    /// Describes the roles on a path in a fork. With `true`, a symbolic link at its end is followed.
    RolesInFork(String, bool),
    /// Returns this many unused inode numbers.
    Reserve(usize),
    SetRoles(Vec<(u64, Vec<String>)>),
    /// Gives the roles that an inode has in the named zone to the copies of its past that splits have made.
    MirrorRoles(String, u64, Vec<String>),
    /// Returns the inodes that the transactions among these operations have changed.
    Changed(Vec<u64>),
    /// Returns the last moment of a revision.
    EndOf(u64),
    /// Describes what has moved to or from a path since a time.
    Since(String, i64),
    /// Returns the path that an inode had in its zone at a time.
    PathAt(u64, i64),
    /// Returns the moves that have removed an inode, even those that were undone.
    Departures(u64),
    Versions {
        ino: u64,
        at: u64,
        below: u64,
        limit: usize,
    },
}

/// The calls that follow the restore of one zone.
#[derive(Serialize, Deserialize)]
pub(crate) enum RestoreCall {
    /// Gives the restored zone the mode and the mounts of the replaced one. Returns what is lost.
    TakeOver {
        replaced: Option<Replaced>,
        has_sites: bool,
    },
    /// Returns a description of each mount of the named zone that leads nowhere.
    BrokenMounts(String),
    HasReference(String),
    /// Sends the rules again to the subzone that has this reference.
    HandDown(String),
}

/// The mode and the mounts that a zone had when a restore replaced it.
#[derive(Default, Serialize, Deserialize)]
pub struct Replaced {
    pub(crate) mode: Consistency,
    pub(crate) references: Vec<ReplacedReference>,
    pub(crate) mounts: Vec<ReplacedMount>,
    /// The rules of its own audited directories, with their paths at that time.
    pub(crate) read_audits: Vec<nexus_fs::ReadAuditRule>,
    pub(crate) had_recorded_reads: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ReplacedReference {
    pub reference: Reference,
    pub path: String,
    /// When the directory was created, because a restore makes inode numbers available again.
    pub created: i64,
    /// The roles that came with the mount.
    pub roles: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ReplacedMount {
    pub mount: MountRecord,
    pub path: String,
    pub peer: Option<PeerRecord>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct NewMount {
    pub target: Target,
    pub directory: String,
    pub read_only: bool,
    /// The role that comes with the mount of a zone.
    pub role: Role,
}

/// What a site asks of the zone's leader. Neither call reaches beyond the zone.
#[derive(Serialize, Deserialize)]
pub(crate) enum MountPointCall {
    /// Creates a row and its mount point, and returns the row.
    Make {
        who: SentContext,
        path: String,
        reference: String,
        new: NewMount,
    },
    Remove {
        who: SentContext,
        ino: u64,
    },
}
