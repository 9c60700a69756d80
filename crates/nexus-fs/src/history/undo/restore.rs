//! Restore: returns a directory, selected paths in it, or a file to its state at a point in
//! history.
//!
//! A restore is an undo of every change to those paths since that point, whoever made it, so a
//! restore can be undone too.

use std::collections::BTreeSet;

use nexus_api::Restore;
pub use nexus_api::RestoreOptions;
use nexus_kernel::{Error, Result, Revision};
use nexus_tree::Compiled;

use super::attempts::Attempts;
use super::comparison::Comparison;
use super::limits::Extent;
use super::meanwhile::Meanwhile;
use super::selection::{Selection, check_restorable};
use super::work::Choices;
use super::{OnConflict, UndoReport};
use crate::path;
use crate::session::Session;
use crate::types::At;

/// The maximum number of paths that one restore can select.
const PATHS_MAX: usize = 10_000;

impl Session {
    /// Restores a file, or a directory and everything below it, to its state at a point in history.
    /// Entries added since are removed, deleted entries return, and moved entries get their old
    /// names back, even if they were moved into or out of the directory. Contents are shared, not
    /// copied. The restore is one commit and can be undone.
    ///
    /// # Errors
    ///
    /// - `NotFound` if the path exists neither at that point nor now, or history does not reach
    ///   back to the point.
    /// - `InvalidArgument` if a selected path is not below `path`.
    /// - `Conflict` if a directory above the path has moved, a file has taken its name, or a fork
    ///   has been updated since the point.
    /// - `PermissionDenied` if the caller could not make one of the changes directly.
    /// - `LimitExceeded` if the changes do not fit in one commit.
    pub fn restore<'a>(
        &'a self,
        path: &'a str,
        at: At,
        options: RestoreOptions,
    ) -> Compiled<'a, UndoReport> {
        Box::pin(async move { Restoration::new(path, &options)?.run(self, &at).await })
    }

    /// Works like [`restore`](Self::restore), with all the options of the API.
    ///
    /// # Errors
    ///
    /// Fails as `restore` does. A `LimitExceeded` error has the fact [`NEEDS_JOB`](nexus_api::NEEDS_JOB)
    /// if [`restore_in_parts`](Self::restore_in_parts) has no such limit.
    pub fn restore_request<'a>(&'a self, restore: &'a Restore) -> Compiled<'a, UndoReport> {
        Box::pin(async move {
            Restoration::of(restore)?
                .run(self, &At::try_from(&restore.at)?)
                .await
        })
    }
}

/// What a caller wants to restore.
pub(super) struct Restoration {
    pub path: String,
    seeds: Vec<String>,
    pub only_deleted: bool,
    kept_mounts: Vec<u64>,
    allows_job: bool,
    pub choices: Choices,
}

impl Restoration {
    fn new(path: &str, options: &RestoreOptions) -> Result<Self> {
        let path = path::normalize(path)?;
        Ok(Self {
            path: path.to_owned(),
            seeds: seeds(path, &options.paths)?,
            only_deleted: false,
            kept_mounts: Vec::new(),
            allows_job: false,
            choices: Choices {
                on_conflict: OnConflict::Force,
                discard: Vec::new(),
                dry_run: options.dry_run,
                diffs: None,
                restore_times: false,
                durability: options.durability,
            },
        })
    }

    pub(super) fn of(restore: &Restore) -> Result<Self> {
        let options = RestoreOptions {
            dry_run: restore.dry_run,
            paths: restore.paths.clone(),
            durability: restore.durability,
        };
        let mut request = Self::new(&restore.path, &options)?;
        (request.only_deleted, request.allows_job) = (restore.only_deleted, restore.allow_job);
        request.choices.restore_times = restore.restore_times;
        request.kept_mounts.clone_from(&restore.kept_mounts);
        Ok(request)
    }

    async fn run(&self, session: &Session, at: &At) -> Result<UndoReport> {
        let (point, mut attempts) = (session.point(at).await?, Attempts::default());
        loop {
            let started = session.zone.revision().await?;
            let mut selection = self
                .select(session, point, Extent::Commit(&attempts.parents.deleted()))
                .await?;
            if self.allows_job {
                session.check_may_fit(&selection)?;
            }
            if self.only_deleted {
                selection.meanwhile = Meanwhile::since(started);
            }
            if let Some(outcome) = attempts
                .next(session, &selection.whole(), &self.choices, &BTreeSet::new())
                .await?
            {
                return Ok(selection.complete(outcome.report));
            }
        }
    }

    #[nexus_macros::compile_once]
    pub(super) async fn select(
        &self,
        session: &Session,
        point: Revision,
        extent: Extent<'_>,
    ) -> Result<Selection> {
        let mut comparison = Comparison::new(session, point, extent, &self.kept_mounts);
        for seed in &self.seeds {
            let above = |other: &String| other != seed && path::is_within(seed, other);
            comparison
                .add_seed(self, seed, self.seeds.iter().any(above))
                .await?;
        }
        let selection = comparison.walk().await?;
        check_restorable(session, point, &selection.touches).await?;
        Ok(selection)
    }
}

/// Returns the absolute paths to restore.
fn seeds(path: &str, paths: &[String]) -> Result<Vec<String>> {
    if paths.len() > PATHS_MAX {
        return Err(Error::limit(
            "at most 10000 paths can be restored at once; restore their parent directory \
             instead",
        )
        .with("paths", paths.len()));
    }
    if paths.is_empty() {
        return Ok(vec![path.to_owned()]);
    }
    let within = |named: &String| {
        let whole = match named.starts_with('/') {
            true => named.clone(),
            false => path::join(path, named),
        };
        let normal = path::normalize(&whole)?;
        if path::is_within(normal, path) {
            return Ok(normal.to_owned());
        }
        Err(
            Error::invalid("each path to restore must be inside the given directory")
                .with("path", path::shown(named))
                .with("directory", path),
        )
    };
    paths.iter().map(within).collect()
}
