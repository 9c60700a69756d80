//! What administrators can audit: denied requests, and the reads of chosen directories.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::Rfc3339;
use crate::operation::operations;

operations! { "audit":
    ListRefusals => Vec<Refusal>:
        "list_refusals", Get "/api/v2/refusals", "Audit/ListRefusals", for_admins [Zone; Stays];
    SetReadAudit => ReadAudit:
        "set_read_audit", Put "/api/v2/audit/directories", "Audit/SetReadAudit", for_admins [Path(path); FansOut];
    ListReadAudits => Vec<ReadAudit>:
        "list_read_audits", Get "/api/v2/audit/directories", "Audit/ListReadAudits", for_admins
        [Path(path); FansOut as searches];
    ListReads => ReadPage:
        "list_reads", Get "/api/v2/audit/reads", "Audit/ListReads", for_admins
        [Path(path); FansOut as searches, names(actor)];
}

crate::outward! {
    ReadAudit { path path }
    ReadPage { part reads }
    RecordedRead { path path, inside other_path, name actor, name on_behalf_of }
}

/// A request that was denied because authentication or a permission check failed.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Refusal {
    /// When the request was denied.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// The caller, as `kind:id`. Absent if the credential was not valid.
    pub actor: Option<String>,
    /// The public id of the API key that the caller used.
    pub key_id: Option<String>,
    /// The id of the request.
    pub request_id: Option<String>,
    /// The operation that was requested.
    pub operation: String,
    /// Why the request was denied, including the path if there is one.
    pub reason: String,
}

/// List denied requests, newest first.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListRefusals {
    /// Only list the requests of this `user:ID` or `agent:ID`.
    pub actor: Option<String>,
    /// The maximum number of entries to return. Defaults to 1,000.
    pub limit: Option<usize>,
}

/// Start, change or stop the record of reads of a directory and everything below it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetReadAudit {
    /// The directory.
    pub path: String,
    /// How long a read is kept, from one second to 100 years. It is required at first, and a change
    /// also applies to earlier reads.
    pub keep_ms: Option<u64>,
    /// The size at which the record is full, and reads are refused. It is 1 GiB at first.
    pub max_bytes: Option<u64>,
    /// Whether to record no more reads. Those already recorded stay until they expire.
    #[serde(default)]
    pub stop: bool,
}

/// List the directories that have a record of reads.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListReadAudits {
    /// Only list the directories at, above and below this path.
    pub path: Option<String>,
}

/// A directory that has a record of reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ReadAudit {
    /// The path of the directory, or its last path if it was removed or split off.
    pub path: String,
    /// How long a read is kept, in milliseconds.
    pub keep_ms: u64,
    /// The size of the record.
    pub bytes: u64,
    /// The size at which the record is full.
    pub max_bytes: u64,
    /// Whether reads are no longer recorded.
    pub stopped: bool,
    /// Whether this is a subzone's part of the record of a directory above it.
    pub inherited: bool,
}

/// List recorded reads, newest first.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListReads {
    /// Only list the reads of what is or was at or below this path, and of whole directories above it.
    pub path: Option<String>,
    /// Only list the reads by, or on behalf of, this `user:ID` or `agent:ID`.
    pub actor: Option<String>,
    /// Only list the reads of this session. That of a public link is `link-ID`.
    pub session: Option<String>,
    /// The number of reads in a page, at most 1,000. Defaults to 100.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

impl ListReads {
    /// Returns the number of reads in a page.
    #[must_use]
    pub fn page_size(&self) -> usize {
        self.limit.unwrap_or(100)
    }
}

/// One page of recorded reads.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ReadPage {
    /// The reads, newest first.
    pub reads: Vec<RecordedRead>,
    /// The cursor for the next page. Absent on the last page.
    pub next: Option<String>,
}

impl ReadPage {
    /// Adds the page of another record, and keeps the newest `limit` reads. The cursor is a time, so
    /// reads with the same time stay on one page.
    #[doc(hidden)]
    pub fn merge(&mut self, other: Self, limit: usize) {
        self.reads.extend(other.reads);
        self.reads.sort_by_key(|read| std::cmp::Reverse(read.time));
        let Some(oldest) = self.reads.get(limit.saturating_sub(1)).map(|it| it.time) else {
            return;
        };
        let all = self.reads.len();
        self.reads.retain(|read| read.time >= oldest);
        let has_more = self.reads.len() < all || self.next.is_some() || other.next.is_some();
        self.next = has_more.then(|| oldest.0.to_string());
    }
}

/// One access to the content of a file, or of all files in a directory.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RecordedRead {
    /// When the read began.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// How the content was read: `read`, `open`, `diff`, `grep`, `search`, `export`, `copy`, `fork`,
    /// `merge`, `move` or `hard-link`. `gap` means that a crash may have lost the reads just after `time`.
    pub action: String,
    /// The path in the audited directory at that time.
    pub path: String,
    /// Where the content went, or the path outside the directory by which it was read.
    pub other_path: Option<String>,
    /// The version of the file. Absent for a directory.
    pub version: Option<u64>,
    /// The reader, as `kind:id`.
    pub actor: String,
    /// The principal for whom the reader acted.
    pub on_behalf_of: Option<String>,
    /// The public id of the reader's API key.
    pub key_id: Option<String>,
    /// The reader's session.
    pub session: Option<String>,
    /// The name that the reader's program reported.
    pub program: Option<String>,
}
