//! What a session has read: so that a whole file is never written over what its writer does not know.
//!
//! An agent that rewrites a file does so from the copy in its context. If others have changed the file
//! since, that copy is stale, and writing it would take their work away without a word. So the content
//! that a session read last of a path is what its next write stands on. A look at some lines of a newer
//! content, or an edit of it, does not renew that copy.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use nexus_types::Etag;
use quick_cache::sync::Cache;

/// Most paths that are remembered. One that was forgotten has to be read again.
const PATHS_MAX: usize = 10_000;

/// The content that a session knows of each path.
pub(crate) struct Seen {
    paths: Cache<String, Known>,
    /// The session may have been given an etag without its content.
    distrusts_etags: AtomicBool,
}

#[derive(Clone, Copy, Default)]
struct Known {
    /// None until the session has been shown all of one content.
    base: Option<Etag>,
    /// Whether `base` was really shown, which in the filesystem profile it need not be.
    view: View,
    /// The session has been told to read it again.
    is_outdated: bool,
    /// A newer content, and how many lines of it were shown from its beginning on.
    newer: Option<(Etag, usize)>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum View {
    #[default]
    Nothing,
    /// Only the first or last lines, which a model may take for the whole file.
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

impl Default for Seen {
    fn default() -> Self {
        Self {
            paths: Cache::new(PATHS_MAX),
            distrusts_etags: AtomicBool::new(false),
        }
    }
}

impl Seen {
    /// What a write stands on; none if the file has to be read first.
    pub(crate) fn of(&self, path: &str) -> Option<Etag> {
        self.paths
            .get(path)
            .filter(|known| !known.is_outdated)
            .and_then(|known| known.base)
    }

    /// Whether a write may stand on an etag that it names. A session that has handed out no etag without its content
    /// takes any: it comes from a read in an earlier session, as after a restart, or with a client that starts a new
    /// session for each call.
    pub(crate) fn accepts(&self, path: &str, etag: Etag) -> bool {
        !self.distrusts_etags.load(Ordering::Relaxed)
            || self
                .paths
                .get(path)
                .is_some_and(|known| known.base == Some(etag))
    }

    /// From now on a write may name only the etag of what this session has read.
    pub(crate) fn distrust_etags(&self) {
        self.distrusts_etags.store(true, Ordering::Relaxed);
    }

    /// The session knows all of this content. None if the file is no longer what it knows.
    pub(crate) fn is(&self, path: &str, etag: Option<Etag>) {
        if let Some(etag) = etag {
            self.paths.insert(path.to_owned(), Known::new(etag));
        } else if self.paths.contains_key(path) {
            self.update(path, |known| known.is_outdated = true);
        }
    }

    /// The session was shown these of `all` lines, counted from 0.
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

    /// As [`shown`](Self::shown), for the `head` or `tail` of the filesystem profile.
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

    /// Makes this content the base, without the session having been shown any more of the file.
    pub(crate) fn rebase(&self, path: &str, etag: Option<Etag>) {
        match etag {
            Some(_) => self.update(path, |known| known.base = etag),
            None => self.is(path, None),
        }
    }

    /// The session was shown some of it. This is for the profile whose `write_file` replaces unread files: even a
    /// partly read content is a base that protects later changes of others.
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
