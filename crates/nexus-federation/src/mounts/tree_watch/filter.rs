//! Selects the changes of a watch across zones. The zones' own feeds are not filtered, because the
//! watch must see every directory that may bring a mount.

use nexus_api::WatchTree;
use nexus_api::path::is_within;
use nexus_fs::{FEED_PATTERNS_MAX, PathPattern, normalize};
use nexus_kernel::{Error, Result};
use nexus_service_api::check_actor;
use nexus_types::{Change, ChangeKind, Record};

use crate::mounts::globs;

pub(super) struct Filter {
    /// The deepest path that contains everything that is watched.
    pub top: String,
    /// Each pattern, with the path at which it starts.
    patterns: Vec<(PathPattern, String)>,
    kinds: Vec<ChangeKind>,
    actor: Option<String>,
    session: Option<String>,
}

impl Filter {
    pub(super) fn new(request: &WatchTree) -> Result<Self> {
        if request.path.is_some() && !request.patterns.is_empty() {
            return Err(Error::invalid(
                "`path` and a pattern cannot be combined; send one",
            ));
        }
        if request.patterns.len() > FEED_PATTERNS_MAX {
            return Err(
                Error::limit("too many patterns for one watch; combine them with {a,b}")
                    .with("patterns_max", FEED_PATTERNS_MAX),
            );
        }
        request.actor.as_deref().map_or(Ok(()), check_actor)?;
        let mut patterns = Vec::new();
        if !request.patterns.iter().any(|glob| glob == "/") {
            for glob in &request.patterns {
                patterns.push((
                    PathPattern::new(glob, "/")?.with_trees(),
                    globs::start_of(glob),
                ));
            }
        }
        let first = patterns.first().map(|(_, start)| start.as_str());
        let mut top = normalize(request.path.as_deref().or(first).unwrap_or("/"))?.to_owned();
        while top != "/" && !patterns.iter().all(|(_, start)| is_within(start, &top)) {
            top.truncate(top.rfind('/').unwrap_or_default().max(1));
        }
        let kinds = request.kinds.iter().map(|kind| kind.parse());
        Ok(Self {
            top,
            patterns,
            kinds: kinds.collect::<Result<_>>()?,
            actor: request.actor.clone(),
            session: request.session.clone(),
        })
    }

    pub(super) fn select(&self, mut record: Record) -> Option<nexus_api::Record> {
        record.changes.retain(|change| self.accepts(change));
        let is_wanted = !record.changes.is_empty()
            && record.operation.as_deref() != Some(Record::SPLIT)
            && self.actor.as_ref().is_none_or(|it| *it == record.actor)
            && (self.session.is_none() || self.session == record.session);
        is_wanted.then(|| record.into())
    }

    fn accepts(&self, change: &Change) -> bool {
        let is_at = |path: &String| {
            self.patterns.iter().any(|(glob, start)| {
                glob.matches(path) || (change.kind.is_of_a_tree() && is_within(start, path))
            })
        };
        (self.kinds.is_empty() || self.kinds.contains(&change.kind))
            && (self.patterns.is_empty() || change.old_path.iter().chain([&change.path]).any(is_at))
    }
}
