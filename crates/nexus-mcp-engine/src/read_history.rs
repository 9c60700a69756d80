//! Tracks which files an MCP client has read, so that it never overwrites content that it has not
//! seen.
//!
//! An agent rewrites a file from the copy in its context. If others have changed the file since,
//! that copy is stale, and writing it would silently discard their work. The next write to a path
//! is therefore based on the content that the client last read in full. Reading some lines of a
//! newer version, or editing that version, does not refresh the agent's copy.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use nexus_types::Etag;
use quick_cache::sync::Cache;

/// The maximum number of tracked paths. A file that was evicted must be read again.
const PATHS_MAX: usize = 10_000;

/// The read history of one client: the content that it knows at each path.
pub(crate) struct ReadHistory {
    paths: Cache<String, Known>,
    /// Whether the client may have received an etag without the matching content.
    distrusts_etags: AtomicBool,
}

#[derive(Clone, Copy, Default)]
struct Known {
    /// The content on which the next write is based. It is `None` until the client has been shown
    /// one version in full.
    base: Option<Etag>,
    /// How much of `base` was actually shown. In the filesystem profile, this can be less than all
    /// of it.
    view: View,
    /// Whether the client has been asked to read the file again.
    is_outdated: bool,
    /// A newer version, and how many of its lines have been shown without gaps from the start.
    newer: Option<(Etag, usize)>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum View {
    #[default]
    Nothing,
    /// Only the first or last lines, which a model may mistake for the whole file.
    Excerpt,
    Whole,
}

impl Known {
    fn new(base: Etag) -> Self {
        Self {
            base: Some(base),
            view: View::Whole,
            ..Self::default()
        }
    }
}

impl Default for ReadHistory {
    fn default() -> Self {
        Self {
            paths: Cache::new(PATHS_MAX),
            distrusts_etags: AtomicBool::new(false),
        }
    }
}

impl ReadHistory {
    /// Returns the etag on which a write is based, or `None` if the file must be read first.
    pub(crate) fn of(&self, path: &str) -> Option<Etag> {
        self.paths
            .get(path)
            .filter(|known| !known.is_outdated)
            .and_then(|known| known.base)
    }

    /// Returns whether a write may be based on the etag that it supplies. Any etag is accepted
    /// unless this client was given an etag without its content. An unknown etag then comes from a
    /// read in an earlier MCP connection, as after a restart or with a client that reconnects for
    /// each call.
    pub(crate) fn accepts(&self, path: &str, etag: Etag) -> bool {
        !self.distrusts_etags.load(Ordering::Relaxed)
            || self
                .paths
                .get(path)
                .is_some_and(|known| known.base == Some(etag))
    }

    /// From now on, accepts only the etags of content that this client has read.
    pub(crate) fn distrust_etags(&self) {
        self.distrusts_etags.store(true, Ordering::Relaxed);
    }

    /// Records that the client knows the whole content with this etag. `None` records that its copy
    /// is out of date.
    pub(crate) fn is(&self, path: &str, etag: Option<Etag>) {
        if let Some(etag) = etag {
            self.paths.insert(path.to_owned(), Known::new(etag));
        } else if self.paths.contains_key(path) {
            self.update(path, |known| known.is_outdated = true);
        }
    }

    /// Records that the client was shown `lines`, counted from 0, of a file that has `all` lines.
    pub(crate) fn shown(&self, path: &str, etag: Option<Etag>, lines: Range<usize>, all: usize) {
        let Some(etag) = etag else {
            return self.is(path, None);
        };
        self.update(path, |known| {
            let same = known.newer.filter(|(newer, _)| *newer == etag);
            let mut so_far = same.map_or(0, |(_, lines)| lines);
            if lines.start <= so_far {
                so_far = so_far.max(lines.end);
            }
            if so_far >= all {
                *known = Known::new(etag);
            }
            known.is_outdated = false;
            known.newer = Some((etag, so_far));
        });
    }

    /// Like [`shown`](Self::shown), but for `head` or `tail` in the filesystem profile.
    pub(crate) fn shown_excerpt(
        &self,
        path: &str,
        etag: Option<Etag>,
        lines: Range<usize>,
        all: usize,
    ) {
        self.shown(path, etag, lines, all);
        let known = self.paths.get(path);
        if known.is_some_and(|known| known.view == View::Nothing) {
            self.update(path, |known| known.view = View::Excerpt);
        }
    }

    pub(crate) fn has_only_an_excerpt(&self, path: &str) -> bool {
        self.paths
            .get(path)
            .is_some_and(|known| known.view == View::Excerpt && !known.is_outdated)
    }

    /// Makes this content the base of the next write, without recording that more of the file was
    /// shown.
    pub(crate) fn rebase(&self, path: &str, etag: Option<Etag>) {
        match etag {
            Some(_) => self.update(path, |known| known.base = etag),
            None => self.is(path, None),
        }
    }

    /// Records that the client was shown part of a file. This serves the filesystem profile, whose
    /// `write_file` replaces unread files: even a partly read version is a base that protects later
    /// changes by others.
    pub(crate) fn glimpsed(&self, path: &str, etag: Option<Etag>) {
        match self.paths.get(path) {
            Some(_) => self.shown(path, etag, 0..0, usize::MAX),
            None => self.rebase(path, etag),
        }
    }

    pub(crate) fn moved(&self, from: &str, to: &str) {
        match self.paths.remove(from) {
            Some((_, known)) => self.paths.insert(to.to_owned(), known),
            None => self.is(to, None),
        }
    }

    fn update(&self, path: &str, change: impl FnOnce(&mut Known)) {
        let mut known = self.paths.get(path).unwrap_or_default();
        change(&mut known);
        self.paths.insert(path.to_owned(), known);
    }
}
