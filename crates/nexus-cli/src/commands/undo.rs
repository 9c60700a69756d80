//! `nexus undo`: reverts operations.

pub(super) mod job;
mod last;
pub(super) mod show;

use clap::{ArgGroup, Args};
use nexus_api::{
    GetUndoJob, ListLastChanges, ListMounts, MountFilter, ReadLog, Undo as UndoRequest, ask,
};
use nexus_client::{Client, Error, Kind, OnConflict, Result, Revision};

use crate::app::App;
use crate::location::RemotePath;
use crate::points;
use crate::report::{Verbosity, note, verbosity};
use crate::shared_args::RevertArguments;
use show::Asked;

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("what").required(true).multiple(true).args(["revision", "session", "last", "actor", "delegation"]))]
#[command(after_help = "\
An undo is an ordinary operation in one commit, and prints the command that reverts it. If it is too
large for one commit, a job on the node makes it in several. The job continues if you interrupt the
command; repeat the command to follow it again.

If some of the selected work stays in effect, the undo says why, and exits with status 4 unless you
chose `--on-conflict skip` or `force`. Backups that others made when they saved a file are named,
and left unchanged.

In a text file, an undo reverts only the affected lines, and keeps the lines that others have
written since. There is a conflict if others have changed the same lines, or made another change
that cannot be separated from the one being undone. By default, the conflicting files are listed and
nothing is undone. `--on-conflict skip` leaves those files alone, and `--on-conflict force` undoes
as much of them as it can without losing other people's work. Their work is discarded only at the
exact paths that you name with --discard; a dry run lists those paths.

A dry run also shows the resulting text, as a diff from the present content, unless you add --quiet.

--last reverts the most recent save or other operation in which your user or agent changed files. It
skips undos and what is already undone, so repeating it goes further back, one step at a time.
To redo a change, run the command that the undo printed. If NEXUS_SESSION, `nexus --session` or
--as is set, --last considers only the operations of that session or for that principal; with
--path, only the operations at or below that path. Some commands, such as `cp -r`, record several
operations; give them a session to undo them together.

Examples:
  nexus undo --last                             Undo your most recent operation
  nexus undo 4711                               Undo one operation; `nexus log` shows revisions
  nexus undo 4711 --to 4720                     Undo a range of operations
  nexus undo --session task-17 --dry-run        Preview undoing an agent's session
  nexus undo --session task-17 --on-conflict skip
  nexus undo --actor agent:writer --since 2h
  nexus undo --session mount:/work --actor agent:writer
  nexus undo --session task-17 --path /docs     Undo only the session's changes in /docs
  nexus undo --session task-17 --discard /a.txt Also discard later changes by others to /a.txt")]
pub struct Undo {
    /// The revision of the operation to undo
    #[arg(value_parser = points::revision, conflicts_with_all = ["session", "actor", "delegation", "last"])]
    revision: Option<Revision>,
    /// Also undo all later operations, up to and including this revision
    #[arg(long, value_name = "REVISION", requires = "revision", conflicts_with_all = ["session", "actor", "delegation"], value_parser = points::revision)]
    to: Option<Revision>,
    /// Undo your most recent save or operation that changed files and is not undone yet
    #[arg(long, conflicts_with_all = ["to", "since", "until", "session", "actor", "delegation"])]
    last: bool,
    /// Undo all operations of this session
    #[arg(long)]
    session: Option<String>,
    /// Undo all operations of this principal (user:ID or agent:ID) and of its sub-agents; with
    /// --session, only those in that session
    #[arg(long)]
    actor: Option<String>,
    /// Undo all operations made with a key from `nexus delegate`; give the key or its id
    #[arg(long, value_name = "KEY", conflicts_with = "actor", value_parser = super::keys::key_id)]
    delegation: Option<String>,
    /// With --actor: undo only operations after this point
    #[arg(
        long,
        value_name = "POINT",
        requires = "actor",
        conflicts_with = "revision"
    )]
    since: Option<String>,
    /// With --actor: undo only operations up to this point
    #[arg(
        long,
        value_name = "POINT",
        requires = "actor",
        conflicts_with = "revision"
    )]
    until: Option<String>,
    /// Undo only the changes at or below this path
    #[arg(long)]
    path: Option<RemotePath>,
    /// Undo only the changes to this file or directory, following its renames; may be given more
    /// than once
    #[arg(long, value_name = "PATH", conflicts_with = "last")]
    only: Vec<RemotePath>,
    /// What to do with files that have conflicting later changes: abort, skip or force
    #[arg(long, value_name = "CHOICE", default_value = "abort")]
    on_conflict: OnConflict,
    /// Undo the changes to this path even if that discards other people's work; may be given more
    /// than once, and for a directory each path inside it must be named too
    #[arg(long, value_name = "PATH")]
    discard: Vec<RemotePath>,
    #[command(flatten)]
    how: RevertArguments,
}

impl Undo {
    pub(crate) async fn run(mut self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        if let Some(key_id) = &self.delegation {
            self.actor = Some(super::delegate::actor_of(&client, key_id).await?);
        }
        let mut request = self.request(app)?;
        let again = match self.last {
            true => last::select(app, &mut request).await?,
            false => job::REPEAT.to_owned(),
        };
        let top = request.path_prefix.as_deref().unwrap_or("/");
        if request.restore_times {
            check_supported(&client, top, "--restore-times").await?;
        }
        if request.session.is_some() && request.actor.is_some() {
            check_supported(&client, top, "--session with --actor").await?;
        }
        // A node or peer from before `--only` would ignore it and undo every file. It refuses this.
        for path in &request.paths {
            client
                .call(ask!(ListLastChanges {
                    paths: vec![path.clone()]
                }))
                .await?;
        }
        match client.call(request.clone()).await {
            Err(error) if error.kind() == Kind::Conflict && !self.how.dry_run => {
                request.dry_run = true;
                let told = client.call(request).await?;
                let told = job::follow(app, told, &again).await?;
                show::conflicts(app, &told.report)?;
                Err(error)
            }
            done => {
                let outcome = job::follow(app, done?, &again).await?;
                note_other_parts(&client, &request).await;
                let asked = Asked {
                    verb: "undone",
                    path: request.path_prefix.as_deref().unwrap_or("/"),
                    actor: request.actor.as_deref(),
                    dry_run: request.dry_run,
                    accepts_part: request.on_conflict != OnConflict::Abort,
                };
                show::outcome(app, outcome, &asked)
            }
        }
    }

    fn request(&self, app: &App) -> Result<UndoRequest> {
        let since = self.since.as_deref();
        let since = since.map(|text| points::since(text, app.now));
        let until = self.until.as_deref();
        let until = until.map(|text| points::at(text, app.now));
        let text = |path: &RemotePath| path.as_str().to_owned();
        let mut request = ask!(UndoRequest {
            dry_run: self.how.dry_run,
            diff: self.how.dry_run && verbosity() != Verbosity::Quiet,
            restore_times: self.how.restore_times,
            allow_job: true,
            on_conflict: self.on_conflict,
            path_prefix: self.path.as_ref().map(text),
            paths: self.only.iter().map(text).collect(),
            discard: self.discard.iter().map(text).collect(),
            durability: self.how.durability.into(),
        });
        match (self.revision, self.to) {
            (Some(from), Some(to)) => (request.from, request.to) = (Some(from.0), Some(to.0)),
            (Some(revision), None) => request.operation = Some(revision.0),
            (None, _) => {
                request.session.clone_from(&self.session);
                request.actor.clone_from(&self.actor);
                (request.since, request.until) = (since.transpose()?, until.transpose()?);
            }
        }
        Ok(request)
    }
}

/// Fails if `path` leads to a node or peer from before an option that came with undo jobs.
pub(super) async fn check_supported(client: &Client, path: &str, option: &str) -> Result<()> {
    match client
        .call(ask!(GetUndoJob {
            path: path.to_owned()
        }))
        .await
    {
        Err(error) if error.kind() == Kind::Unsupported => Err(Error::unsupported(format!(
            "the node that has these files is too old for {option}; upgrade it"
        ))),
        _ => Ok(()),
    }
}

/// Says so if the undone operation is one zone's part of a change across a border.
async fn note_other_parts(client: &Client, undo: &UndoRequest) {
    let Some(revision) = undo.operation.or(undo.save) else {
        return;
    };
    let log = ask!(ReadLog {
        path_prefix: undo.path_prefix.clone(),
        since: Some(revision.saturating_sub(1).to_string().into()),
        limit: Some(1),
        in_parts: true,
    });
    let records = client
        .clone()
        .noting_left_out(nexus_client::LeftOut::default())
        .call(log)
        .await
        .map(|page| page.records)
        .unwrap_or_default();
    if records
        .iter()
        .any(|it| it.revision.0 == revision && it.operation.as_deref() == Some("transaction"))
        // Between subzones, the node undoes or names the other parts itself.
        && (has_mounts(client, MountFilter::Borders).await || !has_mounts(client, MountFilter::Subzones).await)
    {
        note(
            "this is only one zone's part of a change across zones, so a moved file may be in both \
             zones or in neither until you undo every part; `nexus undo --last` takes one part at a time",
        );
    }
}

async fn has_mounts(client: &Client, only: MountFilter) -> bool {
    let mounts = client.call(ask!(ListMounts { only })).await;
    mounts.is_ok_and(|mounts| !mounts.is_empty())
}
