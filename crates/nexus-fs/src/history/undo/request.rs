//! The entry points of an atomic undo, and the request that they all become.

use nexus_api::Undo;
use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::check_actor;
use nexus_tree::Compiled;
use nexus_tree::mounts::Authors;

use super::attempts::Attempts;
use super::chosen::Scope;
use super::collect::Span;
use super::limits::Extent;
use super::work::Choices;
use super::{UndoOptions, UndoReport, UndoWhat};
use crate::session::Session;
use crate::types::At;

pub(super) struct Request {
    pub what: UndoWhat,
    /// Whether a single operation stands for the save that it ends.
    pub is_save: bool,
    /// If not empty, only the operations of these principals are selected.
    pub actors: Vec<String>,
    pub scope: Scope,
    pub choices: Choices,
    pub allows_job: bool,
}

impl Request {
    fn new(options: UndoOptions, paths: &[String], discard: &[String]) -> Result<Self> {
        Ok(Self {
            actors: match &options.what {
                UndoWhat::OfActor { actor, .. } => vec![actor.clone()],
                _ => Vec::new(),
            },
            what: options.what,
            is_save: false,
            scope: Scope::new(options.path_prefix.as_deref(), paths)?,
            choices: Choices {
                on_conflict: options.on_conflict,
                discard: super::discard::normalized(discard)?,
                dry_run: options.dry_run,
                diffs: None,
                restore_times: false,
                durability: options.durability,
            },
            allows_job: false,
        })
    }

    /// Returns whose later work in a selected fork is selected too.
    pub(super) fn authors(&self) -> Authors {
        let session = match &self.what {
            UndoWhat::OfSession(session) => Some(session.clone()),
            UndoWhat::OfActor { until: None, .. } => None,
            _ => return Authors::default(),
        };
        let actors = self.actors.clone();
        Authors { session, actors }
    }

    pub(super) fn of(undo: &Undo) -> Result<Self> {
        let options = UndoOptions {
            what: what(undo)?,
            dry_run: undo.dry_run,
            on_conflict: undo.on_conflict,
            path_prefix: undo.path_prefix.clone(),
            durability: undo.durability,
        };
        let mut request = Self::new(options, &undo.paths, &undo.discard)?;
        request.actors = undo.actor.iter().chain(&undo.sub_agents).cloned().collect();
        request
            .actors
            .iter()
            .try_for_each(|actor| check_actor(actor))?;
        request.is_save = undo.save.is_some();
        request.choices.restore_times = undo.restore_times;
        request.choices.diffs = undo.diff.then(Default::default);
        request.allows_job = undo.allow_job;
        Ok(request)
    }
}

fn what(undo: &Undo) -> Result<UndoWhat> {
    let is_bounded = undo.since.is_some() || undo.until.is_some();
    let is_plain = !is_bounded && (undo.actor.is_some() || undo.sub_agents.is_empty());
    let revisions = [undo.operation, undo.save, undo.from, undo.to].map(|it| it.map(Revision));
    match (revisions, &undo.session, &undo.actor) {
        ([Some(one), None, None, None] | [None, Some(one), None, None], None, None) if is_plain => {
            Ok(UndoWhat::Operation(one))
        }
        ([None, None, Some(from), Some(to)], None, None) if is_plain => {
            Ok(UndoWhat::Range { from, to })
        }
        ([None, None, None, None], Some(session), _) if is_plain => {
            Ok(UndoWhat::OfSession(session.clone()))
        }
        ([None, None, None, None], None, Some(actor)) => Ok(UndoWhat::OfActor {
            actor: actor.clone(),
            since: undo.since.as_ref().map(At::try_from).transpose()?,
            until: undo.until.as_ref().map(At::try_from).transpose()?,
        }),
        _ => Err(Error::invalid(
            "specify exactly one thing to undo: `operation`, `save`, `from` with `to`, `session` \
             with optional `actor`, or `actor` with optional `since` and `until`",
        )),
    }
}

#[compile_once]
impl Session {
    /// Reverts operations by committing a new one. Each file gets back the names, content,
    /// attributes and metadata that it had before those operations. A deleted file returns under
    /// its old inode number with its versions, and a restored content becomes a new version. An
    /// undo can itself be undone.
    ///
    /// # Errors
    ///
    /// - `AlreadyExists`, with `undone_by`, if the operation has already been undone.
    /// - `NotFound` if the operation does not exist, if there is nothing to undo, or (with
    ///   `oldest_readable`) if history does not reach back to all selected operations.
    /// - `Conflict`, with `conflicts`, if other operations have since changed the same files and
    ///   `on_conflict` is set to abort. A dry run lists the conflicts.
    /// - `PermissionDenied` if the caller could not make one of the changes directly.
    /// - `LimitExceeded` if there is too much to undo at once.
    pub async fn undo(&self, options: UndoOptions) -> Result<UndoReport> {
        self.undo_discarding(options, &[]).await
    }

    /// Works like [`undo`](Self::undo), but also discards the work of other operations at the paths
    /// in `discard`. A file at such a path is reverted or removed. To discard a directory, list
    /// every path inside it too. A dry run reports the candidate paths in [`UndoReport::kept`].
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if one of the paths does not exist, `PermissionDenied` if the caller may
    /// not delete it, and `LimitExceeded` for more than
    /// [`UNDO_DISCARD_MAX`](crate::UNDO_DISCARD_MAX) paths. Otherwise fails as `undo` does.
    pub fn undo_discarding<'a>(
        &'a self,
        options: UndoOptions,
        discard: &'a [String],
    ) -> Compiled<'a, UndoReport> {
        self.undo_paths(options, &[], discard)
    }

    /// Works like [`undo_discarding`](Self::undo_discarding), but undoes only the changes at or
    /// below `paths`, unless that list is empty. A file that was moved to or from one of the paths
    /// is included under its other names too.
    ///
    /// # Errors
    ///
    /// Fails as `undo_discarding` and [`check_undo_paths`](crate::check_undo_paths) do.
    pub fn undo_paths<'a>(
        &'a self,
        options: UndoOptions,
        paths: &'a [String],
        discard: &'a [String],
    ) -> Compiled<'a, UndoReport> {
        Box::pin(async move {
            self.undo_atomically(Request::new(options, paths, discard)?)
                .await
        })
    }

    /// Works like [`undo_paths`](Self::undo_paths), with all the options of the API.
    ///
    /// # Errors
    ///
    /// Fails as `undo_paths` does. A `LimitExceeded` error has the fact [`NEEDS_JOB`](nexus_api::NEEDS_JOB)
    /// if [`undo_in_parts`](Self::undo_in_parts) has no such limit.
    pub async fn undo_request(&self, undo: &Undo) -> Result<UndoReport> {
        self.undo_atomically(Request::of(undo)?).await
    }

    /// Returns the error for an empty selection. It names those of `names` whose work the caller could undo.
    async fn explain_nothing(&self, mut request: Request, span: Span, names: Vec<String>) -> Error {
        let mut with_work = Vec::new();
        for name in names {
            request.actors = vec![name.clone()];
            let selected = self.select(&request, span, Extent::Job).await;
            if selected.is_ok_and(|it| !it.operations.is_empty()) {
                with_work.push(name);
            }
        }
        if with_work.is_empty() {
            return nothing_to_undo();
        }
        Error::not_found(
            "there is nothing to undo under this name, because each delegated key works under a name \
             of its own; give one of these full names as the actor",
        )
        .with("actors", with_work.join(", "))
    }

    async fn undo_atomically(&self, mut request: Request) -> Result<UndoReport> {
        request.scope.widen_for_file(self).await;
        let (mut attempts, choices) = (Attempts::default(), &request.choices);
        loop {
            let span = self.span(&request.what).await?;
            let selection = self
                .select(&request, span, Extent::Commit(&attempts.parents.deleted()))
                .await?;
            if selection.operations.is_empty() && selection.remaining.is_empty() {
                let explained = self.explain_nothing(request, span, selection.namesakes);
                return Err(Box::pin(explained).await);
            }
            let discarded = self.inodes_to_discard(&choices.discard).await?;
            let whole = selection.whole();
            let Some(outcome) = attempts.next(self, &whole, choices, &discarded).await? else {
                continue;
            };
            let report = selection.complete(outcome.report);
            let is_idle = report.revisions.is_empty()
                && report.conflicts.is_empty()
                && report.remaining.is_empty()
                && report.backups.is_empty();
            if request.is_save
                && is_idle
                && report.effects.is_empty()
                && report.operations.len() > 1
            {
                return Err(Error::already_exists(
                    "this save has changed nothing that is still in effect",
                ));
            }
            return match is_idle && !choices.dry_run {
                true => Err(nothing_to_undo()),
                false => Ok(report),
            };
        }
    }
}

fn nothing_to_undo() -> Error {
    Error::not_found(
        "there is nothing to undo: none of the selected operations that you can see is \
         still in effect",
    )
}
