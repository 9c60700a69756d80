//! The commands for workspaces and forks: `workspaces`, `fork`, `update` and `merge`.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand};
use nexus_api::{ForkUpdate, MakeFork, ReviewMerge, SelectedEntry, UpdateFork, ask};
use nexus_client::{At, Client, MergeReport, MergeStrategy, NewWorkspace, Result, Workspace};

use crate::app::App;
use crate::exit::Exit;
use crate::format;
use crate::location::RemotePath;
use crate::points;
use crate::shared_args::DurabilityArgument;
use crate::style::{Paint, Style};

pub(super) mod review;

#[derive(Args, Debug)]
#[command(after_help = "\
A registration belongs to the directory, and follows the directory when it is moved. It does not
grant any access.

Examples:
  nexus workspaces register /proj --name website --tag web --meta owner=ada
  nexus workspaces register /scratch --ttl 7d
  nexus workspaces list
  nexus workspaces info /proj
  nexus workspaces forks /proj
  nexus workspaces unregister /proj")]
pub struct WorkspaceCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Register a directory as a workspace
    Register(Register),
    /// List the workspaces
    #[command(alias = "ls")]
    List,
    /// Show the registration of a workspace
    Info {
        /// The directory
        path: RemotePath,
    },
    /// Unregister a workspace; the directory itself is kept
    Unregister {
        /// The directory
        path: RemotePath,
    },
    /// List the forks of a directory, or all forks
    Forks {
        /// The directory
        path: Option<RemotePath>,
    },
}

#[derive(Args, Debug)]
struct Register {
    /// The directory
    path: RemotePath,
    /// A name for the workspace
    #[arg(long)]
    name: Option<String>,
    /// A description of the workspace
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Add a tag; may be given more than once
    #[arg(long = "tag", value_name = "TAG")]
    tags: Vec<String>,
    /// Add custom metadata; may be given more than once
    #[arg(long = "meta", value_name = "KEY=VALUE", value_parser = fact)]
    metadata: Vec<(String, String)>,
    /// The agent's session that the workspace belongs to
    #[arg(long = "for-session", value_name = "SESSION")]
    for_session: Option<String>,
    /// Unregister the workspace after this duration, up to 366d
    #[arg(long, value_name = "TIME", value_parser = points::length)]
    ttl: Option<Duration>,
}

#[derive(Args, Debug)]
#[command(after_help = "\
A fork copies no content, so its cost does not depend on the number of files. Changes that a mount
has not yet sent to the node are not included in the fork.

Examples:
  nexus fork /proj /tries/one        Create an independent copy of /proj
  nexus fork /proj /tries/two -p
  nexus fork /proj /old --at beta    Start from the snapshot beta
  nexus merge /tries/one             Merge the fork's changes back into /proj
  nexus rm -r /tries/two             Discard a fork")]
pub struct Fork {
    /// The directory to fork
    from: RemotePath,
    /// The path of the new fork
    to: RemotePath,
    /// Create missing parent directories
    #[arg(short, long)]
    parents: bool,
    /// Start from an earlier point: a snapshot, a revision, a time or a duration ago
    #[arg(long, value_name = "POINT")]
    at: Option<String>,
    #[command(flatten)]
    durability: DurabilityArgument,
}

#[derive(Args, Debug)]
#[command(after_help = "\
The fork gets what has changed in the original directory, and keeps its own changes. Where both
changed the same lines, the fork keeps its side, the exit status is 4, and a merge reports the
conflict until a strategy resolves it.

Examples:
  nexus update /tries/one
  nexus update /tries/one --strategy markers    Keep both sides, between conflict markers
  nexus update /tries/one --discard             Drop the fork's own changes")]
pub struct Update {
    /// The fork to update
    fork: RemotePath,
    /// How to handle conflicts: report, markers, ours (the original wins) or theirs (the fork wins)
    #[arg(long, value_name = "STRATEGY", default_value = "report")]
    strategy: MergeStrategy,
    /// Drop the fork's own changes, so that it equals the original directory
    #[arg(long, conflicts_with = "strategy")]
    discard: bool,
    /// Show the conflicts, without changing anything
    #[arg(short = 'n', long)]
    dry_run: bool,
    #[command(flatten)]
    durability: DurabilityArgument,
}

#[derive(Args, Debug)]
#[command(after_help = "\
The changes made in the fork since it was created, or since its last merge, are applied to the
original directory in one commit. If there is a conflict that the strategy does not resolve, nothing
is merged and the exit status is 4. The fork is kept, and can be merged again.

Examples:
  nexus merge /tries/one --dry-run             Show the changes and the conflicts
  nexus merge /tries/one --dry-run --diff      Show the resulting lines, and a token
  nexus merge /tries/one --reviewed TOKEN      Merge exactly what was shown, or nothing
  nexus merge /tries/one --only /proj/a.txt    Merge one file, and leave the rest for later
  nexus merge /tries/one
  nexus merge /tries/one --strategy markers    Keep both sides, between conflict markers
  nexus merge /tries/one --strategy theirs     Resolve conflicts in favour of the fork
  nexus merge /tries/one --into /tries/two     Merge into another fork of the same directory")]
pub struct Merge {
    /// The fork to merge
    fork: RemotePath,
    /// Merge into another fork of the same directory [default: the directory that was forked]
    #[arg(long, value_name = "PATH")]
    into: Option<RemotePath>,
    /// How to handle conflicts: report, markers, ours (the target wins) or theirs (the fork wins)
    #[arg(long, value_name = "STRATEGY", default_value = "report")]
    strategy: MergeStrategy,
    /// Show what would change, without changing anything
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// With --dry-run, show the result as a diff from the target's present state
    #[arg(long, requires = "dry_run", conflicts_with = "reviewed")]
    diff: bool,
    /// Merge only the changes at or below this path of the target; may be given more than once
    #[arg(long, value_name = "PATH")]
    only: Vec<RemotePath>,
    /// Merge only if the result is still the one for which --diff printed this token
    #[arg(long, value_name = "TOKEN")]
    reviewed: Option<String>,
    #[command(flatten)]
    durability: DurabilityArgument,
}

impl WorkspaceCommand {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let found = match self.action {
            Action::Register(register) => {
                let path = register.path.to_string();
                client
                    .register_workspace(&path, register.into_new())
                    .await?
            }
            Action::Info { path } => client.workspace(&path.to_string()).await?,
            Action::Unregister { path } => client.unregister_workspace(&path.to_string()).await?,
            Action::List => return app.out.show_stream(client.workspaces(), line).await,
            Action::Forks { path } => {
                let forks = client.forks(path.map(|path| path.to_string()));
                return app.out.show_stream(forks, fork_line).await;
            }
        };
        app.out.show_value(&found, |style| line(&found, style))
    }
}

impl Register {
    fn into_new(self) -> NewWorkspace {
        NewWorkspace {
            name: self.name,
            description: self.description,
            tags: self.tags,
            metadata: BTreeMap::from_iter(self.metadata),
            session: self.for_session,
            ttl: self.ttl,
        }
    }
}

fn line(workspace: &Workspace, style: Style) -> String {
    let mut line = style.paint(Paint::Strong, &format::printable(&workspace.path));
    for text in [&workspace.name, &workspace.description]
        .into_iter()
        .flatten()
    {
        line.push_str("  ");
        line.push_str(&format::printable(text));
    }
    for tag in &workspace.tags {
        line.push_str("  #");
        line.push_str(&format::printable(tag));
    }
    line
}

fn fork_line(fork: &nexus_client::Fork, style: Style) -> String {
    let of = fork.origin_path.as_deref().unwrap_or("a removed directory");
    format!(
        "{}  of {} at r{}  {}  {}",
        style.paint(Paint::Strong, &format::printable(&fork.path)),
        format::printable(of),
        fork.base,
        format::printable(&fork.created_by),
        style.time(fork.created)
    )
}

impl Fork {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let (from, to) = (self.from.to_string(), self.to.to_string());
        let at = match &self.at {
            Some(point) => points::at(point, app.now)?,
            None => At::latest(),
        };
        let request = ask!(MakeFork {
            from,
            to,
            at,
            parents: self.parents,
            durability: self.durability.into(),
        });
        let made = client.call(request).await?;
        crate::report::warn_all(&made.warnings);
        app.out.show_value(&made, |_| format!("r{}", made.revision))
    }
}

impl Update {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let request = ask!(UpdateFork {
            fork: self.fork.to_string(),
            strategy: self.strategy,
            discard: self.discard,
            dry_run: self.dry_run,
            durability: self.durability.into(),
        });
        let report = app.client().await?.call(request).await?;
        if report.conflicts.iter().any(|conflict| !conflict.resolved) {
            app.exit = Exit::Conflict;
        }
        app.out
            .show_value(&report, |style| updated(&report, style, self.dry_run))
    }
}

fn updated(report: &ForkUpdate, style: Style, is_dry_run: bool) -> String {
    let mut lines = Vec::new();
    for conflict in &report.conflicts {
        let remark = match conflict.resolved {
            true => "decided",
            false => "the fork keeps its side; resolve it with --strategy",
        };
        let path = style.paint(Paint::Strong, &format::printable(&conflict.path));
        lines.push(format!("conflict    {path}: {} ({remark})", conflict.kind));
    }
    for path in &report.left_out {
        let path = format::printable(path);
        lines.push(format!(
            "left out    {path}: it is or came from a later fork"
        ));
    }
    let fork = format::printable(&report.fork);
    lines.push(match report.revision {
        Some(revision) => format!("updated {fork} in r{revision}"),
        None if is_dry_run => format!("dry run: {fork} was not changed"),
        None => format!("{fork} is up to date"),
    });
    lines.join("\n")
}

impl Merge {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let (fork, into) = (
            self.fork.to_string(),
            self.into.map(|path| path.to_string()),
        );
        let paths: Vec<String> = self.only.iter().map(ToString::to_string).collect();
        let strategy = self.strategy;
        if self.diff {
            let request = ask!(ReviewMerge {
                fork,
                into,
                strategy,
                paths,
                diffs: true
            });
            return review::show(app, request).await;
        }
        let only = paths
            .into_iter()
            .map(|path| SelectedEntry { path, digest: None });
        let request = {
            use nexus_api::Merge;
            ask!(Merge {
                fork,
                into,
                strategy,
                reviewed: self.reviewed,
                only: Some(Vec::from_iter(only)).filter(|it| !it.is_empty()),
                dry_run: self.dry_run,
                durability: self.durability.into(),
            })
        };
        let flags = ["--strategy ours", "--strategy theirs"];
        merge_and_show(app, &client, request, flags).await?;
        Ok(())
    }
}

/// Merges, prints the report, and sets the exit status if conflicts remain. Returns whether the target
/// has changed.
pub(super) async fn merge_and_show(
    app: &mut App,
    client: &Client,
    mut request: nexus_api::Merge,
    flags: [&str; 2],
) -> Result<bool> {
    let report: MergeReport = client.call(request.clone()).await?;
    let mut can_win = true;
    if is_stuck(&report) {
        app.exit = Exit::Conflict;
        // The kind of a conflict does not tell whether the fork can win it.
        (request.strategy, request.reviewed, request.dry_run) = (MergeStrategy::Theirs, None, true);
        can_win = client.call(request).await.is_ok_and(|it| !is_stuck(&it));
    }
    app.out
        .show_value(&report, |style| whole(&report, style, flags, can_win))?;
    Ok(report.revision.is_some() || (report.applied && !report.changes.is_empty()))
}

fn is_stuck(report: &MergeReport) -> bool {
    report.conflicts.iter().any(|conflict| !conflict.resolved)
}

/// Says what the two sides did in a kind of conflict.
fn explanation(kind: &str) -> &'static str {
    match kind {
        "removed" => "the fork changed it, but the target removed it or its directory",
        "changed" => "the fork removed it, but the target changed it",
        "added" => "both sides created it, with different contents",
        "renamed" => {
            "the fork moved it, but the target moved or removed it or its new directory, or uses its new name; \
             or the fork removed it, but the target moved it to another zone"
        }
        "kind" => "the two sides have different types of file here",
        _ => "both sides changed it",
    }
}

/// Formats what a merge does beyond its listed changes.
fn side_effects(copied_links: &[String], new_readers: &[nexus_api::NewReaders]) -> Vec<String> {
    let copied = copied_links.iter().map(|link| {
        let path = format::printable(link);
        format!("copy        {path}: a hard link in the fork, but a separate file in the target")
    });
    let opened = new_readers.iter().map(|it| {
        let path = format::printable(&it.path);
        let readers = format::printable(&it.readers.join(", "));
        format!("warning     the merge makes {path} readable by {readers}, unlike its original")
    });
    copied.chain(opened).collect()
}

/// Formats a merge report. `ours` and `theirs` are the options that choose a side, for the hint,
/// and `can_win` is whether `theirs` would resolve every conflict.
fn whole(report: &MergeReport, style: Style, [ours, theirs]: [&str; 2], can_win: bool) -> String {
    let mut lines = Vec::new();
    for change in &report.changes {
        let from = change.old_path.as_deref().map(format::printable);
        let from = from.map_or(String::new(), |from| format!(" from {from}"));
        let path = format::printable(&change.path);
        lines.push(format!("{:10}  {path}{from}", change.kind));
    }
    for conflict in &report.conflicts {
        let remark = match conflict.resolved {
            true => "decided",
            false => explanation(&conflict.kind),
        };
        let path = style.paint(Paint::Strong, &format::printable(&conflict.path));
        lines.push(format!("conflict    {path}: {} ({remark})", conflict.kind));
    }
    for backup in &report.backups {
        let path = format::printable(backup);
        lines.push(format!(
            "backup      {path}: left unchanged; the newly saved file has the change"
        ));
    }
    lines.extend(side_effects(&report.copied_links, &report.new_readers));
    let into = format::printable(&report.into);
    if report.other_route {
        let fork = format::printable(&report.fork);
        lines.push(format!(
            "warning     other merges also connect {fork} and {into}, so this one can miss a deletion \
             or a revert, or bring back what was deleted; check `nexus diff {into} {fork}`"
        ));
    }
    lines.push(match (report.revision, report.applied) {
        (Some(revision), _) => format!("merged into {into} in r{revision}"),
        (None, true) if !report.changes.is_empty() => format!("merged into {into}"),
        (None, true) => format!("{into} is already up to date with what changed in the fork after r{}", report.base),
        (None, false) if !can_win => format!(
            "nothing was merged; the fork cannot win all of these conflicts, so change \
             one side, or keep the target's side of every conflict with {ours}"
        ),
        (None, false) if is_stuck(report) => {
            format!("nothing was merged; resolve the conflicts with {ours} or {theirs}, or change one side")
        }
        (None, false) => "nothing was merged yet: this was a dry run".to_owned(),
    });
    lines.join("\n")
}

fn fact(text: &str) -> std::result::Result<(String, String), String> {
    let fact = text.split_once('=');
    let (key, value) = fact.ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}
