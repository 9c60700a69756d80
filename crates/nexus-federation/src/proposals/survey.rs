//! Finds out what a proposal changes, and whether a caller may review it.

use std::sync::Arc;

use nexus_api::path::parent;
use nexus_api::proposal_paths::fork_path;
use nexus_api::{FileKind, MergeEntry, MergeReview, MergeStrategy, ReviewMerge, Rights, ask};
use nexus_dispatch::requests::Inspect;
use nexus_fs::At;
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::{Action, Context, PrincipalKind};

use super::review::ChangedPath;
use crate::mounts::router::Router;
use crate::site::Site;

/// The changes of a proposal, as one caller sees them.
#[derive(Clone, Default)]
pub(super) struct Survey {
    pub files: u64,
    pub hidden: u64,
    /// A hash of the changes that the caller may read.
    pub version: String,
    pub paths: Vec<ChangedPath>,
    /// The paths of the entries that have conflicts.
    pub in_conflict: Vec<String>,
}

impl Survey {
    pub(super) fn is_empty(&self) -> bool {
        self.files == 0 && self.hidden == 0
    }

    fn add(&mut self, entry: MergeEntry) {
        self.files += 1;
        if !entry.conflicts.is_empty() {
            self.in_conflict.push(entry.path.clone());
        }
        let is_directory = entry.after.is_some_and(|it| it.kind == FileKind::Directory);
        let is_tree = is_directory && entry.old_path.is_some();
        let paths = entry.old_path.into_iter().chain([entry.path]);
        self.paths.extend(paths.map(|path| (path, is_tree)));
    }
}

impl Site {
    /// Returns one page of what accepting a proposal would change, as far as the caller may read it.
    pub(super) async fn review_page(
        &self,
        who: &Context,
        id: &str,
        mut request: ReviewMerge,
    ) -> Result<MergeReview> {
        request.fork = fork_path(id);
        let who = Self::entering(who, id);
        Box::pin(self.review_with_subzones(&who, request, true)).await
    }

    pub(super) async fn survey(&self, who: &Context, id: &str) -> Result<Survey> {
        let (mut survey, mut hash, mut cursor) = (Survey::default(), blake3::Hasher::new(), None);
        if self.state.proposals.records.get(id).is_none()
            || Box::pin(self.is_unchanged(&fork_path(id))).await?
        {
            return Ok(survey);
        }
        loop {
            // Only this strategy makes the digests cover the proposal's side of a conflict.
            let request = ask!(ReviewMerge {
                strategy: MergeStrategy::Theirs,
                limit: Some(ReviewMerge::LIMIT_MAX),
                cursor
            });
            let page = self.review_page(who, id, request).await?;
            for entry in page.entries {
                hash.update(format!("{}\0{}\0", entry.path, entry.digest).as_bytes());
                survey.add(entry);
            }
            (survey.hidden, cursor) = (page.hidden, page.next);
            if cursor.is_none() {
                survey.version = hash.finalize().to_hex()[..32].to_owned();
                return Ok(survey);
            }
        }
    }

    /// Returns all changes of a proposal, given those that a caller has just seen.
    pub(super) async fn with_hidden(&self, id: &str, seen: &Survey) -> Result<Survey> {
        match seen.hidden {
            0 => Ok(seen.clone()),
            _ => Box::pin(self.survey(&Context::system(), id)).await,
        }
    }

    /// Checks that the caller is a person who works in this zone's tree, with a key that may write.
    pub(super) fn check_reviewer(&self, who: &Context) -> Result<()> {
        let problem = if who.principal.kind == PrincipalKind::Agent {
            "only a person can review proposals; ask one to use the console or `nexus proposals`"
        } else if who.principal.rights == Rights::ReadOnly {
            "a review needs a key that may write; use another key"
        } else if self.state.root_of(who).is_some() {
            "a caller with a composed root cannot review proposals; ask somebody who sees the whole zone"
        } else {
            return Ok(());
        };
        Err(Error::denied(problem))
    }

    /// Checks that the caller may write an existing path of the shared tree, in whichever zone it is.
    pub(super) async fn check_may_write(&self, who: &Context, path: &str) -> Result<()> {
        let files = self.state.files(who);
        if files.mount_on(path, At::Latest, true).await?.is_none() {
            return files.check_may(Action::Write, path).await;
        }
        let router = Router::new(Arc::new(self.clone()));
        router.call(who, Inspect::may_write(path)).await.map(drop)
    }

    /// Returns whether the caller may make a change that they may read. The nearest directory decides
    /// for a path that the shared tree lacks.
    async fn may_change(&self, who: &Context, mut path: &str) -> Result<bool> {
        loop {
            let Err(error) = self.check_may_write(who, path).await else {
                return Ok(true);
            };
            match error.kind() {
                Kind::Unavailable | Kind::Corrupt | Kind::Unauthenticated => return Err(error),
                kind if kind == Kind::PermissionDenied || path == "/" => return Ok(false),
                _ => path = parent(path),
            }
        }
    }

    /// Returns the first path of a survey that the caller may change or, without `allowed`, may not.
    pub(super) async fn first_path(
        &self,
        who: &Context,
        survey: &Survey,
        allowed: bool,
    ) -> Result<Option<String>> {
        for (path, _) in &survey.paths {
            if self.may_change(who, path).await? == allowed {
                return Ok(Some(path.clone()));
            }
        }
        Ok(None)
    }
}
