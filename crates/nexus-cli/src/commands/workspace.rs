//! The commands for workspaces and forks: `workspaces`, `fork` and `merge`.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand};
use nexus_client::{
    ForkOptions, MergeOptions, MergeReport, MergeStrategy, NewWorkspace, Result, Workspace,
};

use crate::app::App;
use crate::exit::Exit;
use crate::format;
use crate::location::RemotePath;
use crate::points;
use crate::shared_args::DurabilityArgument;
use crate::style::{Paint, Style};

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
        let options = ForkOptions {
            parents: self.parents,
            durability: self.durability.into(),
        };
        let (from, to) = (self.from.to_string(), self.to.to_string());
        let made = client.fork(&from, &to, options).await?;
        crate::report::warn_all(&made.warnings);
        app.out.show_value(&made, |_| format!("r{}", made.revision))
    }
}

impl Merge {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let options = MergeOptions {
            into: self.into.map(|path| path.to_string()),
            strategy: self.strategy,
            dry_run: self.dry_run,
            durability: self.durability.into(),
        };
        let report = client.merge(&self.fork.to_string(), options).await?;
        show_merge(app, &report, ["--strategy ours", "--strategy theirs"])
    }
}

/// Prints the report, and sets the exit status if conflicts remain.
pub(super) fn show_merge(app: &mut App, report: &MergeReport, flags: [&str; 2]) -> Result<()> {
    if report.conflicts.iter().any(|conflict| !conflict.resolved) {
        app.exit = Exit::Conflict;
    }
    app.out
        .show_value(report, |style| whole(report, style, flags))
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

/// Formats a merge report. `ours` and `theirs` are the options that choose a side, for the hint.
fn whole(report: &MergeReport, style: Style, [ours, theirs]: [&str; 2]) -> String {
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
    let into = format::printable(&report.into);
    let stuck = report.conflicts.iter().any(|conflict| !conflict.resolved);
    let needs_target = report
        .conflicts
        .iter()
        .any(|conflict| !conflict.resolved && matches!(&*conflict.kind, "renamed" | "kind"));
    lines.push(match (report.revision, report.applied) {
        (Some(revision), _) => format!("merged into {into} in r{revision}"),
        (None, true) if !report.changes.is_empty() => format!("merged into {into}"),
        (None, true) => format!("{into} is already up to date with what changed in the fork after r{}", report.base),
        (None, false) if needs_target => format!(
            "nothing was merged; the fork cannot win a conflict of names or file types, so change \
             one side, or keep the target's side of every conflict with {ours}"
        ),
        (None, false) if stuck => {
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
