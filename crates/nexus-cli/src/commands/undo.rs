//! `nexus undo` and `nexus restore`: revert operations, or return a path to an earlier state.

mod last;

use std::collections::HashSet;

use clap::{ArgGroup, Args};
use nexus_api::{ListLastChanges, ReadLog, Undo as UndoRequest, ask};
use nexus_client::{
    Client, Kind, OnConflict, Result, Revision, UndoConflict, UndoEffect, UndoKind, UndoLines,
    UndoReport,
};

use crate::app::App;
use crate::format::{printable, shell_word};
use crate::location::RemotePath;
use crate::mounts::note_left_out;
use crate::points;
use crate::report::{Verbosity, note, verbosity};
use crate::shared_args::DurabilityArgument;
use crate::style::{Paint, Style};

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("what").required(true).args(["revision", "session", "last", "actor", "delegation"]))]
#[command(after_help = "\
An undo is an ordinary operation in one commit, so it can itself be undone.

In a text file, an undo reverts only the affected lines, and keeps the lines that others have
written since. There is a conflict if others have changed the same lines, or made another change
that cannot be separated from the one being undone. By default, the conflicting files are listed and
nothing is undone. `--on-conflict skip` leaves those files alone, and `--on-conflict force` undoes
as much of them as it can without losing other people's work. Their work is discarded only at the
exact paths that you name with --discard; a dry run lists those paths.

--last reverts the most recent operation in which your user or agent changed files. It skips undos
and operations that are already undone, so repeating it goes further back, one operation at a time.
To redo a change, undo the revision that the undo printed. If NEXUS_SESSION, `nexus --session` or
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
  nexus undo --session task-17 --path /docs     Undo only the session's changes in /docs
  nexus undo --session task-17 --discard /a.txt Also discard later changes by others to /a.txt")]
pub struct Undo {
    /// The revision of the operation to undo
    #[arg(value_parser = points::revision)]
    revision: Option<Revision>,
    /// Also undo all later operations, up to and including this revision
    #[arg(long, value_name = "REVISION", requires = "revision", value_parser = points::revision)]
    to: Option<Revision>,
    /// Undo your most recent operation that changed files and is not undone yet
    #[arg(long, conflicts_with_all = ["to", "since", "until"])]
    last: bool,
    /// Undo all operations of this session
    #[arg(long)]
    session: Option<String>,
    /// Undo all operations of this principal: user:ID or agent:ID
    #[arg(long)]
    actor: Option<String>,
    /// Undo all operations made with a key from `nexus delegate`; give the key or its id
    #[arg(long, value_name = "KEY", value_parser = super::keys::key_id)]
    delegation: Option<String>,
    /// With --actor: undo only operations after this point
    #[arg(long, value_name = "POINT", requires = "actor")]
    since: Option<String>,
    /// With --actor: undo only operations up to this point
    #[arg(long, value_name = "POINT", requires = "actor")]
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
    /// Show what would change, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    durability: DurabilityArgument,
}

impl Undo {
    pub(crate) async fn run(mut self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        if let Some(key_id) = &self.delegation {
            self.actor = Some(super::delegate::actor_of(&client, key_id).await?);
        }
        if self.last {
            let path = self.path.as_ref().map(ToString::to_string);
            let (record, path) = last::find(app, path).await?;
            self.path = path.and_then(|path| path.parse().ok());
            last::announce(app, &record)?;
            self.revision = Some(record.revision);
        }
        let mut request = self.request(app)?;
        // A node or peer from before `--only` would ignore it and undo every file. It refuses this.
        for path in &request.paths {
            client
                .call(ask!(ListLastChanges {
                    paths: vec![path.clone()]
                }))
                .await?;
        }
        match client.call(request.clone()).await {
            Err(error) if error.kind() == Kind::Conflict && !self.dry_run => {
                request.dry_run = true;
                let told = client.call(request).await?;
                show_conflicts(app, &told)?;
                Err(error)
            }
            done => {
                let report = done?;
                note_other_parts(&client, &request).await;
                show(app, &report, self.dry_run)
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
            dry_run: self.dry_run,
            on_conflict: self.on_conflict,
            path_prefix: self.path.as_ref().map(text),
            paths: self.only.iter().map(text).collect(),
            discard: self.discard.iter().map(text).collect(),
            durability: self.durability.into(),
        });
        match (self.revision, self.to, &self.session) {
            (Some(from), Some(to), _) => (request.from, request.to) = (Some(from.0), Some(to.0)),
            (Some(revision), None, _) => request.operation = Some(revision.0),
            (None, _, Some(session)) => request.session = Some(session.clone()),
            (None, _, None) => {
                request.actor.clone_from(&self.actor);
                (request.since, request.until) = (since.transpose()?, until.transpose()?);
            }
        }
        Ok(request)
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Files that were added since the point are removed, deleted files are restored, and moved files get
their old names back. The restore is one operation, which `nexus undo` can revert.

Examples:
  nexus restore /work --to 2h                  Restore the state of two hours ago
  nexus restore /work --to before-migration    Restore the state of a snapshot
  nexus restore /work --to r4711^ --path src --path Cargo.toml
  nexus restore /notes.txt --to 4711 --dry-run")]
pub struct Restore {
    /// The directory or file to restore
    path: RemotePath,
    /// The point to restore to: a revision, a time, a duration ago, an operation or a snapshot
    #[arg(long, value_name = "POINT")]
    to: String,
    /// Restore only this path inside the directory; may be given more than once
    #[arg(long = "path", value_name = "PATH")]
    paths: Vec<String>,
    /// Show what would change, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    durability: DurabilityArgument,
}

impl Restore {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let at = points::at(&self.to, app.now)?;
        let options = nexus_client::RestoreOptions {
            dry_run: self.dry_run,
            paths: self.paths,
            durability: self.durability.into(),
        };
        let report = client.restore(self.path.as_str(), at, options).await?;
        note_left_out(&client, self.path.as_str(), "restore each by its own path").await;
        show(app, &report, self.dry_run)
    }
}

/// Says so if the undone operation is one zone's part of a change across zones.
async fn note_other_parts(client: &Client, undo: &UndoRequest) {
    let Some(revision) = undo.operation else {
        return;
    };
    let log = ask!(ReadLog {
        path_prefix: undo.path_prefix.clone(),
        since: Some(revision.saturating_sub(1).to_string().into()),
        limit: Some(1),
        in_parts: true,
    });
    let records = client
        .call(log)
        .await
        .map(|page| page.records)
        .unwrap_or_default();
    if records
        .iter()
        .any(|it| it.revision.0 == revision && it.operation.as_deref() == Some("transaction"))
    {
        note(
            "this is only one zone's part of a change across zones, so a moved file may be in both \
             zones or in neither until you undo every part; `nexus undo --last` takes one part at a time",
        );
    }
}

pub(super) fn show(app: &mut App, report: &UndoReport, dry_run: bool) -> Result<()> {
    app.out.show_value(report, |style| match verbosity() {
        Verbosity::Quiet if !dry_run => conflict_lines(report, style).join("\n"),
        _ => text(report, dry_run, style),
    })
}

/// Prints the conflicts that prevented an undo.
fn show_conflicts(app: &mut App, report: &UndoReport) -> Result<()> {
    let lines = |style| conflict_lines(report, style).join("\n");
    app.out.show_value(report, lines)
}

fn text(report: &UndoReport, dry_run: bool, style: Style) -> String {
    let merged: HashSet<&str> = report.merged.iter().map(|text| &text.path[..]).collect();
    let effects = report.effects.iter();
    let effects =
        effects.map(|effect| effect_line(effect, merged.contains(&effect.path[..]), style));
    let mut lines: Vec<String> = effects.collect();
    lines.extend(conflict_lines(report, style));
    let changed = report
        .mounts
        .iter()
        .filter_map(|it| Some((it, it.revisions.last()?)));
    let in_mounts: Vec<String> = changed
        .map(|(mount, revision)| {
            let path = shell_word(&mount.path);
            format!(
                "revision {revision} of {path}; `nexus undo {revision} --path {path}` reverts it"
            )
        })
        .collect();
    if report.revisions.is_empty() && !in_mounts.is_empty() {
        return [lines, in_mounts].concat().join("\n");
    }
    lines.extend(in_mounts);
    lines.push(match report.revisions.last() {
        Some(revision) => format!("revision {revision}; `nexus undo {revision}` reverts it"),
        None if dry_run => "nothing was changed; this is what would happen".to_owned(),
        None => "nothing had to be changed".to_owned(),
    });
    lines.join("\n")
}

/// Formats the conflicts, and the `--discard` options that would override them.
fn conflict_lines(report: &UndoReport, style: Style) -> Vec<String> {
    let conflicts = report.conflicts.iter();
    let mut lines: Vec<String> = conflicts.map(|it| conflict_line(it, style)).collect();
    for text in &report.merged {
        let odds = text
            .odds
            .iter()
            .map(|odds| line_conflict(&text.path, *odds));
        lines.extend(odds.map(|line| style.paint(Paint::Strong, &line)));
    }
    if !report.kept.is_empty() {
        let named = report.kept.iter();
        let named = named.map(|path| format!(" --discard {}", shell_word(path)));
        let named: String = named.collect();
        lines.push(format!(
            "other people's work at these paths is kept unless you add{named}"
        ));
    }
    lines
}

fn line_conflict(path: &str, lines: UndoLines) -> String {
    let (path, first) = (printable(path), lines.first);
    match lines.count {
        0 => format!("! {path}: others have deleted the changed lines before line {first}"),
        1 => format!("! {path}: others have changed line {first} too"),
        count => {
            let last = first + count - 1;
            format!("! {path}: others have changed lines {first} to {last} too")
        }
    }
}

fn effect_line(effect: &UndoEffect, is_merged: bool, style: Style) -> String {
    let path = printable(&effect.path);
    match effect.kind {
        UndoKind::Remove => style.paint(Paint::Removed, &format!("- {path}")),
        UndoKind::BringBack => style.paint(Paint::Added, &format!("+ {path}")),
        UndoKind::RenameBack => {
            let from = printable(effect.from.as_deref().unwrap_or_default());
            format!("> {from} -> {path}")
        }
        UndoKind::RestoreContent if is_merged => {
            format!("~ {path}: content, except for lines that others wrote")
        }
        UndoKind::RestoreContent => format!("~ {path}: content"),
        UndoKind::Attributes => format!("~ {path}: attributes"),
        UndoKind::Metadata => format!("~ {path}: metadata"),
        UndoKind::Unknown => format!("? {path}"),
    }
}

fn conflict_line(conflict: &UndoConflict, style: Style) -> String {
    let path = printable(&conflict.path);
    if conflict.collected {
        let line = format!("! {path}: its earlier state has been deleted from the history");
        return style.paint(Paint::Strong, &line);
    }
    let by = match (&conflict.revision, &conflict.actor) {
        (Some(revision), Some(actor)) => format!("revision {revision} by {}", printable(actor)),
        (Some(revision), None) => format!("revision {revision}"),
        _ => "later work".to_owned(),
    };
    let force = match conflict.can_force {
        true => "",
        false => "; cannot be forced",
    };
    let line = format!("! {path}: {by} depends on it{force}");
    style.paint(Paint::Strong, &line)
}
