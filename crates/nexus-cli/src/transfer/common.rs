//! The parts that all transfers share: the summary, the size threshold and the choice of revision.

use nexus_client::{At, Client, Error, ListOptions, Result};
use serde_json::{Value, json};

use super::progress::Progress;
use crate::format;
use crate::location::if_found;
use crate::mounts;

/// A file of up to this size is sent in one piece. A larger file is streamed.
pub(crate) const SMALL_BYTES_MAX: u64 = 1 << 20;
/// The number of entries that one request lists.
const PAGE: u32 = 1000;

/// The totals of a transfer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    /// The number of files that were copied.
    pub(crate) files: u64,
    /// The total size of the copied files.
    pub(crate) bytes: u64,
    /// The number of files that already had the same content at the destination.
    pub(crate) unchanged: u64,
    pub(crate) directories: u64,
    /// Symbolic and hard links.
    pub(crate) links: u64,
    /// The number of entries that were skipped because the destination cannot store them.
    pub(crate) left_out: u64,
}

impl Summary {
    pub(super) fn add(&mut self, other: Self) {
        self.files += other.files;
        self.bytes += other.bytes;
        self.unchanged += other.unchanged;
        self.directories += other.directories;
        self.links += other.links;
        self.left_out += other.left_out;
    }

    pub(crate) fn json(&self) -> Value {
        json!({
            "files": self.files,
            "bytes": self.bytes,
            "unchanged": self.unchanged,
            "directories": self.directories,
            "links": self.links,
            "left_out": self.left_out,
        })
    }

    pub(crate) fn text(&self) -> String {
        let mut parts = vec![format!(
            "copied {}, {}",
            format::count(self.files, "file"),
            format::size(self.bytes)
        )];
        for (number, what) in [
            (self.directories, "in %"),
            (self.links, "with %"),
            (self.unchanged, "% unchanged"),
            (self.left_out, "% left out"),
        ] {
            let noun = match what {
                "in %" => format::count(number, "directory"),
                "with %" => format::count(number, "link"),
                _ => number.to_string(),
            };
            if number > 0 {
                parts.push(what.replace('%', &noun));
            }
        }
        parts.join(", ")
    }
}

/// Returns a fixed point for the whole transfer to read: `at`, or the current revision if `at` is
/// the latest state. A tree that spans several zones has no one revision, so its latest state is read.
pub(super) async fn pin(client: &Client, path: &str, at: At) -> Result<At> {
    if at == At::latest() {
        // A revision includes only the parts of an attached store that were listed before it, so
        // walk the tree first. `NotFound` is ignored, because the path may be a dangling link.
        if_found(client.usage(path, at).await)?;
        if !mounts::below(client, path).await?.is_empty() {
            return Ok(At::latest());
        }
        let revision = mounts::revision_at(client, path).await?;
        Ok(revision.map_or_else(At::latest, At::revision))
    } else {
        Ok(at)
    }
}

/// Returns the progress bar for reading a tree. The tree is measured only if `watch` is set.
pub(super) async fn progress_of(
    client: &Client,
    path: &str,
    at: &At,
    watch: bool,
) -> Result<Progress> {
    let bytes = match watch {
        true => client.usage(path, at.clone()).await?.bytes,
        false => 0,
    };
    Ok(Progress::bar(watch, bytes))
}

/// Returns the options that list everything below a directory, with attributes.
pub(super) fn whole_tree(at: At) -> ListOptions {
    ListOptions {
        at,
        recursive: true,
        details: true,
        limit: PAGE,
        cursor: None,
    }
}

pub(crate) fn no_attributes() -> Error {
    Error::unsupported(
        "the node's listing has no file attributes; use a client of the same version as the node",
    )
}

/// Returns whether `directory` is the parent of `path`. Both are relative to the same top.
pub(super) fn holds(directory: &str, path: &str) -> bool {
    match path.rsplit_once('/') {
        Some((parent, _)) => parent == directory,
        None => directory.is_empty() && !path.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_holds_its_own_entries_only() {
        assert!(holds("", "a"));
        assert!(holds("a", "a/b"));
        assert!(!holds("", "a/b"));
        assert!(!holds("a", "ab/c"));
        assert!(!holds("", ""));
    }

    #[test]
    fn a_summary_tells_what_there_is_to_tell() {
        let summary = Summary {
            files: 1,
            bytes: 5,
            directories: 2,
            left_out: 1,
            ..Summary::default()
        };
        assert_eq!(
            summary.text(),
            "copied 1 file, 5 B, in 2 directories, 1 left out"
        );
        assert_eq!(Summary::default().text(), "copied 0 files, 0 B");
    }
}
