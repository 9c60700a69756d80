//! [`Task`]: the work that a job does, with its parameters.

use nexus_api::{JobKind, StartJob};
use nexus_fs::PATH_BYTES_MAX;
use nexus_kernel::{Error, Result};
use serde::{Deserialize, Serialize};

use super::import::Import;
use super::undo::UndoTask;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Task {
    Gc { dry_run: bool },
    Verify,
    Scrub,
    Compact,
    RebuildRecords,
    SyncStore { path: String },
    Import(Import),
    Undo(Box<UndoTask>),
}

impl Task {
    /// Returns the name of the task, and the closest kind that all clients know.
    pub(super) fn name_and_kind(&self) -> (&'static str, JobKind) {
        match self {
            Self::Gc { .. } => ("gc", JobKind::Gc),
            Self::Verify => ("verify", JobKind::Verify),
            Self::Scrub => ("scrub", JobKind::Verify),
            Self::Compact => ("compact", JobKind::Gc),
            Self::RebuildRecords => ("rebuild_records", JobKind::RebuildRecords),
            Self::SyncStore { .. } => ("sync_store", JobKind::SyncStore),
            Self::Import(_) => ("import", JobKind::SyncStore),
            Self::Undo(undo) if undo.is_restore => ("restore", JobKind::SyncStore),
            Self::Undo(_) => ("undo", JobKind::SyncStore),
        }
    }

    pub(super) fn as_undo(&self) -> Option<&UndoTask> {
        match self {
            Self::Undo(undo) => Some(undo),
            _ => None,
        }
    }

    /// Returns whether somebody who is not an administrator asked for this work.
    pub(super) fn is_unprivileged(&self) -> bool {
        self.as_undo().is_some_and(|undo| !undo.by_administrator)
    }

    pub(super) fn is_same_work(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Import(one), Self::Import(other)) => one.zone == other.zone,
            (Self::Undo(one), Self::Undo(other)) => {
                one.dry_run == other.dry_run && one.has_request_of(other)
            }
            _ => self == other,
        }
    }
}

impl TryFrom<StartJob> for Task {
    type Error = Error;

    fn try_from(request: StartJob) -> Result<Self> {
        let wrong = |why| Err(Error::invalid(why).with("kind", request.kind.as_str()));
        match (request.kind, request.path, request.dry_run) {
            (JobKind::Gc, None, dry_run) => Ok(Self::Gc { dry_run }),
            (kind, _, true) if kind != JobKind::Gc => wrong("only gc jobs support a dry run"),
            (JobKind::Verify, None, _) => Ok(Self::Verify),
            (JobKind::RebuildRecords, None, _) => Ok(Self::RebuildRecords),
            (JobKind::SyncStore, None, _) => {
                wrong("this job needs a path: the directory of an attached store")
            }
            (JobKind::SyncStore, Some(path), _) if path.len() > PATH_BYTES_MAX => {
                wrong("the path is longer than 4096 bytes")
            }
            (JobKind::SyncStore, Some(path), _) => Ok(Self::SyncStore { path }),
            (_, Some(_), _) => wrong("this kind of job applies to the whole zone; omit the path"),
        }
    }
}
