//! Requests that list and resolve the conflicts between the sites of an eventual zone.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::history::CurrentRevision;
use crate::json::Rfc3339;
use crate::operation::operations;

operations! { "conflicts":
    ListConflicts => ConflictPage:
        "list_conflicts", Get "/api/v2/conflicts", "Conflicts/List" [Path(path); CrossesAndNames];
    ResolveConflict => CurrentRevision:
        "resolve_conflict", Post "/api/v2/conflicts/resolve", "Conflicts/Resolve"
        [Path(path); Crosses as entries, entries(restore_to)];
}

/// List the versions that lost against a concurrent change at another site.
///
/// The list covers the zone that the path leads to, and only the files that the caller may read. It
/// is empty unless that zone is in eventual mode.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListConflicts {
    /// Only list the conflicts at or below this path.
    pub path: String,
    /// The maximum number of paths in the page. Defaults to 1,000.
    pub limit: Option<usize>,
    /// The field `next` of the previous page.
    pub cursor: Option<String>,
}

/// One page of conflicts, in no particular order.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ConflictPage {
    /// The conflicts.
    pub conflicts: Vec<SiteConflict>,
    /// The cursor of the next page. Absent on the last page.
    pub next: Option<String>,
}

/// A version of a file that lost against a concurrent change.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SiteConflict {
    /// The path of the file.
    pub path: String,
    /// The etag of the losing content, which is the same at all sites.
    pub etag: String,
    /// The size of the losing content in bytes.
    pub size: u64,
    /// The number of the losing version at this site. Absent if it is not among the versions of the
    /// path, as when a directory has taken the name.
    pub version: Option<u64>,
    /// When the losing version was written, by the clock of its site.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// The author of the losing version, as `kind:id`.
    pub author: String,
    /// The site at which the losing version was written.
    pub site: String,
    /// The author of what is at the path now.
    pub winner_author: String,
    /// The site of that author.
    pub winner_site: String,
    /// Whether a directory has taken the name.
    pub winner_is_directory: bool,
}

/// Remove a conflict from the list at all sites, and optionally bring the losing content back.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ResolveConflict {
    /// The path of the conflict.
    pub path: String,
    /// The etag of the losing content. It is required if the path has several conflicts.
    pub etag: Option<String>,
    /// Write the losing content to this path: either `path` itself, or an unused path in its zone.
    pub restore_to: Option<String>,
}
