//! The filter that selects the changes a feed delivers, by path, kind, actor and session.

use nexus_kernel::{Error, Result};
use nexus_service_api::check_actor;

use super::FeedQuery;
use crate::history::log::{Change, ChangeKind, Record};
use crate::session::Session;
use crate::text::pattern::PathPattern;
use crate::types::At;

/// The maximum number of patterns in one feed.
pub const FEED_PATTERNS_MAX: usize = 64;

/// The compiled conditions of a [`FeedQuery`].
pub(super) struct Filter {
    patterns: Vec<PathPattern>,
    kinds: Vec<ChangeKind>,
    actor: Option<String>,
    session: Option<String>,
}

impl Filter {
    pub(super) async fn new(session: &Session, query: &FeedQuery) -> Result<Self> {
        if query.patterns.len() > FEED_PATTERNS_MAX {
            return Err(
                Error::limit("too many patterns for one feed; combine them with {a,b}")
                    .with("patterns_max", FEED_PATTERNS_MAX),
            );
        }
        let mut patterns = Vec::with_capacity(query.patterns.len());
        for glob in &query.patterns {
            let pattern = session.pattern(glob, "/", PathPattern::new, &At::Latest);
            patterns.push(pattern.await?.with_trees());
        }
        query.actor.as_deref().map_or(Ok(()), check_actor)?;
        Ok(Self {
            patterns,
            kinds: query.kinds.clone(),
            actor: query.actor.clone(),
            session: query.session.clone(),
        })
    }

    /// Returns whether the filter accepts every change.
    pub(super) fn is_open(&self) -> bool {
        self.patterns.is_empty()
            && self.kinds.is_empty()
            && self.actor.is_none()
            && self.session.is_none()
    }

    /// Returns whether the commit's actor and session match.
    pub(super) fn accepts_author(&self, record: &Record) -> bool {
        let session = record.session.as_deref();
        self.actor.as_ref().is_none_or(|name| *name == record.actor)
            && self
                .session
                .as_deref()
                .is_none_or(|name| session == Some(name))
    }

    /// Returns whether the change's path matches.
    pub(super) fn accepts_path(&self, change: &Change) -> bool {
        self.patterns.is_empty() || self.patterns.iter().any(|glob| is_at(glob, change))
    }

    pub(super) fn accepts_kind(&self, change: &Change) -> bool {
        self.kinds.is_empty() || self.kinds.contains(&change.kind)
    }
}

/// Returns whether the change's new or old path matches. A change to a whole directory tree also
/// matches if the tree contains the pattern's base directory.
fn is_at(pattern: &PathPattern, change: &Change) -> bool {
    let paths = [Some(change.path.as_str()), change.old_path.as_deref()];
    let whole_tree = change.kind.is_of_a_tree();
    paths
        .into_iter()
        .flatten()
        .any(|path| pattern.matches(path) || (whole_tree && pattern.is_held_by(path)))
}
