//! Summarises the operation log by session and by file. Nothing is stored: each response is
//! computed from the log records that the caller may see.

use std::collections::BTreeMap;

use nexus_api::{ActivityPage, LastChange, ListActivity, ReviewSession, SessionReview};
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::check_actor;

use crate::history::identity::before as previous;
use crate::history::log::{Change, ChangeKind, Heads, Record};
use crate::path;
use crate::session::Session;
use crate::types::At;

mod accepted;
mod effect;
mod listing;
mod own_diff;
mod reader;
mod summary;

use reader::Reader;

const LAST_CHANGES_MAX: usize = 200;

#[compile_once]
impl Session {
    /// Lists the sessions that changed files, most recently active first.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for an invalid cursor, path or actor, and `LimitExceeded` if the limit is
    /// too large.
    pub async fn list_activity(&self, query: ListActivity) -> Result<ActivityPage> {
        listing::page(self, &query).await
    }

    /// Returns the net effect of a session, or of an actor's work without a session.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for an invalid selection, and `NotFound` if it has no visible change.
    pub async fn review_session(&self, query: ReviewSession) -> Result<SessionReview> {
        let mut reader = Reader::new(self, query.path_prefix.as_deref()).await?;
        let work = match (&query.session, &query.actor, query.from, query.to) {
            (Some(name), None, None, None) => reader.of_session(name).await?,
            (None, Some(actor), Some(from), Some(to)) if from <= to => {
                check_actor(actor)?;
                reader.of_actor(actor, Revision(from), Revision(to)).await?
            }
            _ => {
                return Err(Error::invalid(
                    "specify either `session`, or `actor` with revisions `from` <= `to`",
                ));
            }
        };
        if let Some(review) = summary::review(self, &work, true).await? {
            return Ok(review);
        }
        let accepted = match &query.session {
            Some(name) => accepted::first_merge(self, reader, name).await?,
            None => None,
        };
        let place = match query.path_prefix.as_deref() {
            None | Some("/") => "",
            Some(_) => " at or below this path",
        };
        Err(Error::not_found(match accepted {
            Some(revision) => format!(
                "this session worked in a proposal, and accepted work is logged as a merge, first in \
                 revision {revision}; `nexus log --actor` with the agent's name lists the merges, and \
                 `nexus undo --session NAME --dry-run` shows the session's part in reverse"
            ),
            None => format!(
                "this session changed no file that you can see{place}; `nexus log` lists the \
                 operations, and an accepted proposal as a merge of its agent's work"
            ),
        }))
    }

    /// Returns the commit that last changed each path. A path is left out if it is missing or
    /// hidden, or if the caller cannot see that commit in the log.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for an invalid path or point, and `LimitExceeded` for more than 200 paths.
    pub async fn last_changes(&self, paths: &[String], at: At) -> Result<Vec<LastChange>> {
        if paths.len() > LAST_CHANGES_MAX {
            return Err(
                Error::limit("a request takes at most 200 paths; send several requests")
                    .with("paths", paths.len()),
            );
        }
        // An unknown point is an error, unlike a missing path.
        self.point(&at).await?;
        let mut commits: BTreeMap<Revision, Option<Record>> = BTreeMap::new();
        let mut changes = Vec::new();
        for path in paths {
            let path = path::normalize(path)?;
            let revision = match self.lstat(path, at.clone()).await {
                Ok(stat) => stat.revision,
                Err(error) => match error.kind() {
                    Kind::NotFound | Kind::PermissionDenied | Kind::WrongType => continue,
                    _ => return Err(error),
                },
            };
            let commit = match commits.remove(&revision) {
                Some(known) => known,
                None => visible_commit(self, revision).await?,
            };
            changes.extend(commit.clone().map(|record| LastChange {
                path: path.to_owned(),
                revision,
                time: record.time,
                actor: record.actor,
                on_behalf_of: record.on_behalf_of,
                session: record.session,
            }));
            commits.insert(revision, commit);
        }
        Ok(changes)
    }
}

/// Returns a record without its changes, if the caller may see one of them.
async fn visible_commit(files: &Session, revision: Revision) -> Result<Option<Record>> {
    let mut heads = Heads::oldest_first(previous(revision), revision);
    let Some(head) = heads.read(files).await? else {
        return Ok(None);
    };
    let Some(whole) = head.whole(&*files.zone.metastore).await? else {
        return Ok(None);
    };
    for change in &whole.record.changes {
        if files.may_know(change, &change.path, revision).await? {
            return Ok(Some(whole.record.with_changes(Vec::new())));
        }
    }
    Ok(None)
}

/// Returns the source of a move. The source of a copy or hard link is not changed, so it is omitted.
pub(crate) fn moved_from(change: &Change) -> Option<&str> {
    let is_move = matches!(change.kind, ChangeKind::FileRename | ChangeKind::DirRename);
    change.old_path.as_deref().filter(|_| is_move)
}
