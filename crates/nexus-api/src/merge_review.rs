//! The review of a merge, which shows what its commit would change.

use nexus_kernel::{Error, Result};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::{FileKind, MergeConflict, MergeResolution, MergeStrategy};

crate::outward! {
    MergeReview { path fork, path into, part entries, path backups, path copied_links,
        part new_readers, private new_readers }
    NewReaders { path path }
    MergeEntry { path path, path old_path, name author, part conflicts, path needs, path carries }
}

/// Show what a merge would change, without changing anything.
///
/// Pass the `token`, or the `digest` of each chosen entry, to the merge. It then commits exactly what was
/// shown, or nothing.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReviewMerge {
    /// The path of the fork.
    pub fork: String,
    /// The target of the merge, if it is another fork of the same directory. Defaults to the
    /// directory that was forked.
    pub into: Option<String>,
    /// How the merge handles conflicts. The target's side is shown for those that stay unresolved.
    #[serde(default)]
    pub strategy: MergeStrategy,
    /// How the merge resolves the conflicts at individual paths.
    #[serde(default)]
    pub resolutions: Vec<MergeResolution>,
    /// Only list the entries at or below these paths of the target, before or after the merge.
    #[serde(default)]
    pub paths: Vec<String>,
    /// Include the diff of each content that changes.
    #[serde(default)]
    pub diffs: bool,
    /// The maximum number of entries to return: 100 by default, and at most 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. It fails with `conflict` if the result has changed.
    pub cursor: Option<String>,
}

impl ReviewMerge {
    /// A page ends early once its entries have this many bytes.
    pub const PAGE_BYTES: usize = 1 << 20;
    /// The largest `limit`.
    pub const LIMIT_MAX: usize = 1_000;

    /// Returns the maximum number of entries in the page.
    #[doc(hidden)]
    pub fn page_size(&self) -> Result<usize> {
        match self.limit {
            None | Some(0) => Ok(100),
            Some(limit @ ..=Self::LIMIT_MAX) => Ok(limit),
            Some(limit) => Err(Error::limit(
                "a page has at most 1000 entries; request several smaller pages",
            )
            .with("limit", limit)),
        }
    }

    /// Returns the number of entries on earlier pages, and the token of those pages.
    #[doc(hidden)]
    pub fn position(&self) -> Result<(usize, Option<&str>)> {
        let Some(cursor) = &self.cursor else {
            return Ok((0, None));
        };
        let parts = cursor.split_once('~');
        let position =
            parts.and_then(|(skipped, token)| Some((skipped.parse().ok()?, Some(token))));
        position.ok_or_else(|| {
            Error::invalid("unknown cursor; use the `next` value of a page of this review")
        })
    }

    /// Reverses [`position`](Self::position).
    #[doc(hidden)]
    #[must_use]
    pub fn cursor_at(skipped: usize, token: &str) -> String {
        format!("{skipped}~{token}")
    }
}

impl MergeReview {
    /// Sets `next` in a page that follows `skipped` entries.
    #[doc(hidden)]
    pub fn set_next(&mut self, skipped: usize) {
        let end = skipped.saturating_add(self.entries.len());
        self.next = (self.total > end as u64).then(|| ReviewMerge::cursor_at(end, &self.token));
    }
}

impl MergeEntry {
    /// Returns about how much of a page the entry fills.
    #[doc(hidden)]
    #[must_use]
    pub fn bytes(&self) -> usize {
        let values = self
            .metadata
            .iter()
            .flat_map(|it| it.before.iter().chain(&it.after));
        let paths = self.needs.iter().chain(&self.carries).chain(&self.old_path);
        let texts = values.chain(paths).chain(&self.diff).chain([&self.path]);
        texts.map(String::len).sum()
    }
}

/// One page of what a merge would change.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct MergeReview {
    /// The path of the fork.
    pub fork: String,
    /// The path of the target directory.
    pub into: String,
    /// Identifies the whole result, on all pages. Pass it to the merge as `reviewed`.
    pub token: String,
    /// The entries, ordered by path within each zone.
    pub entries: Vec<MergeEntry>,
    /// The number of entries on all pages.
    pub total: u64,
    /// The number of entries that the caller may not read. They are not listed, and cannot be merged.
    pub hidden: u64,
    /// The number of unresolved conflicts, in all entries that the caller may read.
    pub unresolved: u64,
    /// Backups that the merge leaves unchanged, because it applies the change to the newly saved file.
    pub backups: Vec<String>,
    /// Files that are hard links in the fork, and become separate copies in the target.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copied_links: Vec<String>,
    /// The moved or copied entries that more people can read after the merge than could read their originals.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub new_readers: Vec<NewReaders>,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// An entry that a merge makes readable by more people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct NewReaders {
    /// The path in the target. Its directories have the names that they had before the merge.
    pub path: String,
    /// The subjects that gain read access, or `everyone with a key`.
    pub readers: Vec<String>,
}

/// A file, link or directory that a merge would change, or that has a conflict.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct MergeEntry {
    /// The path after the merge or, if the entry is removed, its present path.
    pub path: String,
    /// The present path, if it differs from `path`.
    pub old_path: Option<String>,
    /// `added`, `removed`, `modified`, `moved` (and perhaps modified), or `unchanged` for a conflict
    /// that keeps the target as it is.
    pub kind: String,
    /// Identifies the change. Pass it to the merge in `only`.
    pub digest: String,
    /// The present state. Absent if the entry is added or unchanged.
    pub before: Option<EntryState>,
    /// The state after the merge. Absent if the entry is removed or unchanged.
    pub after: Option<EntryState>,
    /// The custom metadata values and tags that change.
    pub metadata: Vec<ChangedValue>,
    /// The principal that wrote the new content, as `kind:id`.
    pub author: Option<String>,
    /// The entry's conflicts, with the paths that resolutions take.
    pub conflicts: Vec<MergeConflict>,
    /// The entries without which this one cannot be merged. They may need others in turn.
    pub needs: Vec<String>,
    /// For a moved directory, the new paths of up to 100 unchanged entries that move with it.
    pub carries: Vec<String>,
    /// Whether the directory has more entries than were examined for `carries`.
    pub carries_more: bool,
    /// The hunks of a unified diff from the present content to the resulting one.
    pub diff: Option<String>,
    /// Sentences that say what `diff` compares, such as the text of a document. Always show them.
    pub notes: Vec<String>,
    /// Why a content that changes has no `diff`, although diffs were requested.
    pub not_shown: Option<String>,
}

/// The state of an entry before or after a merge.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct EntryState {
    /// The type of the entry.
    pub kind: FileKind,
    /// The size of the content, in bytes.
    pub size: u64,
    /// The hash of the content. Absent for a directory.
    pub etag: Option<String>,
    /// The POSIX mode. It includes the type bits only for a named pipe or a socket.
    pub mode: u32,
    /// The POSIX owner.
    pub uid: u32,
    /// The POSIX group.
    pub gid: u32,
    /// The number of hard links. A change of the content shows under all of them.
    pub links: u32,
    /// The target of a symbolic link.
    pub link: Option<String>,
}

/// A custom metadata value that a merge changes. A value that is not UTF-8 is `0x` and hexadecimal digits.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ChangedValue {
    /// The key.
    pub key: String,
    /// The present value, if there is one.
    pub before: Option<String>,
    /// The value after the merge, if there is one.
    pub after: Option<String>,
}

/// Chooses entries of a review for a merge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SelectedEntry {
    /// The `path` of an entry. Without `digest`, all entries at or below it are chosen.
    pub path: String,
    /// Fail with `conflict` unless the entry still has this digest.
    pub digest: Option<String>,
}
