//! What a session has read: so that a whole file is never written over what its writer does not know.
//!
//! An agent that rewrites a file does so from the copy in its context. If others have changed the file
//! since, that copy is stale, and writing it would take their work away without a word. So the content
//! that a session read last of a path is what its next write stands on. A look at some lines of a newer
//! content, or an edit of it, does not renew that copy.

use std::ops::Range;

use nexus_fs::Etag;
use quick_cache::sync::Cache;

/// Most paths that are remembered. One that was forgotten has to be read again.
const PATHS_MAX: usize = 10_000;

/// The content that a session knows of each path.
pub(crate) struct Seen(Cache<String, Known>);

#[derive(Clone, Copy)]
struct Known {
    base: Etag,
    /// The session has been told to read it again.
    is_outdated: bool,
    /// A newer content, and how many lines of it were shown from its beginning on.
    newer: Option<(Etag, usize)>,
}

impl Known {
    fn new(base: Etag) -> Self {
        Self {
            base,
            is_outdated: false,
            newer: None,
        }
    }
}

impl Default for Seen {
    fn default() -> Self {
        Self(Cache::new(PATHS_MAX))
    }
}

impl Seen {
    /// What a write stands on; none if the file has to be read first.
    pub(crate) fn of(&self, path: &str) -> Option<Etag> {
        self.0
            .get(path)
            .filter(|known| !known.is_outdated)
            .map(|known| known.base)
    }

    /// The session knows all of this content. None if the file is no longer what it knows.
    pub(crate) fn is(&self, path: &str, etag: Option<Etag>) {
        let outdated = || {
            self.0.get(path).map(|known| Known {
                is_outdated: true,
                ..known
            })
        };
        if let Some(known) = etag.map(Known::new).or_else(outdated) {
            self.0.insert(path.to_owned(), known);
        }
    }

    /// The session was shown these of `all` lines, counted from 0.
    pub(crate) fn shown(&self, path: &str, etag: Option<Etag>, lines: Range<usize>, all: usize) {
        let (Some(etag), Some(before)) = (etag, self.0.get(path)) else {
            return self.is(path, etag);
        };
        let so_far = before
            .newer
            .filter(|(newer, _)| *newer == etag)
            .map_or(0, |(_, lines)| lines);
        let so_far = if lines.start <= so_far {
            so_far.max(lines.end)
        } else {
            so_far
        };
        let base = if so_far >= all { etag } else { before.base };
        self.0.insert(
            path.to_owned(),
            Known {
                newer: Some((etag, so_far)),
                ..Known::new(base)
            },
        );
    }

    /// The session was shown some of it.
    pub(crate) fn glimpsed(&self, path: &str, etag: Option<Etag>) {
        self.shown(path, etag, 0..0, usize::MAX);
    }

    pub(crate) fn moved(&self, from: &str, to: &str) {
        match self.0.remove(from) {
            Some((_, known)) => self.0.insert(to.to_owned(), known),
            None => self.is(to, None),
        }
    }
}
