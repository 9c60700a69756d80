//! The entries of a repair's report.

use nexus_kernel::Result;
use serde::{Serialize, Serializer};

/// Receives each finding as soon as it is known.
pub type Report<'a> = dyn Fn(Finding<'_>) -> Result<()> + 'a;

/// Something that a repair found or did.
#[derive(Debug, Serialize)]
pub struct Finding<'a> {
    /// The zone's name.
    pub zone: &'a str,
    /// What happened.
    pub kind: FindingKind,
    /// The file or directory that is affected, if there is one and its path is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<&'a str>,
    /// An explanation for the operator.
    pub detail: &'a str,
}

/// What happened to the subject of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingKind {
    /// It is gone.
    Lost,
    /// The file has an earlier content, because the newest is gone.
    Older,
    /// It is as a backup has it, and may have changed after that backup.
    FromBackup,
    /// It, or something below it, may be outdated or missing.
    Uncertain,
    /// It is in `/lost+found`.
    Orphan,
    /// Its content is current, but its owner, mode, times or custom metadata may not be.
    Attributes,
    /// A part of its history is gone.
    History,
    /// Access was withdrawn, or may be wider than it was.
    Access,
    /// Nothing was lost.
    Note,
}

impl FindingKind {
    /// Returns the name that reports use.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::Older => "older",
            Self::FromBackup => "from_backup",
            Self::Uncertain => "uncertain",
            Self::Orphan => "orphan",
            Self::Attributes => "attributes",
            Self::History => "history",
            Self::Access => "access",
            Self::Note => "note",
        }
    }
}

impl Serialize for FindingKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}
