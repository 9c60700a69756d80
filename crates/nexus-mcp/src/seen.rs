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

#[derive(Clone, Copy, Default)]
struct Known {
    /// None until the session has been shown all of one content.
    base: Option<Etag>,
    /// The session has been told to read it again.
    is_outdated: bool,
    /// A newer content, and how many lines of it were shown from its beginning on.
    newer: Option<(Etag, usize)>,
}

impl Known {
    fn new(base: Etag) -> Self {
        Self {
            base: Some(base),
            ..Self::default()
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
            .and_then(|known| known.base)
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
        let Some(etag) = etag else {
            return self.is(path, None);
        };
        let before = self.0.get(path).unwrap_or_default();
        let so_far = before
            .newer
            .filter(|(newer, _)| *newer == etag)
            .map_or(0, |(_, lines)| lines);
        let so_far = if lines.start <= so_far {
            so_far.max(lines.end)
        } else {
            so_far
        };
        let base = if so_far >= all {
            Some(etag)
        } else {
            before.base
        };
        self.0.insert(
            path.to_owned(),
            Known {
                base,
                is_outdated: false,
                newer: Some((etag, so_far)),
            },
        );
    }

    /// The session was shown some of it. This is for the profile whose `write_file` replaces unread files: even a
    /// partly read content is a base that protects later changes of others.
    pub(crate) fn glimpsed(&self, path: &str, etag: Option<Etag>) {
        match self.0.get(path) {
            Some(_) => self.shown(path, etag, 0..0, usize::MAX),
            None => self.is(path, etag),
        }
    }

    pub(crate) fn moved(&self, from: &str, to: &str) {
        match self.0.remove(from) {
            Some((_, known)) => self.0.insert(to.to_owned(), known),
            None => self.is(to, None),
        }
    }
}
