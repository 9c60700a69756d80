//! `nexus snapshots`: creates, lists, compares, restores and deletes snapshots.

use clap::{Args, Subcommand};
use nexus_api::{
    CreateSnapshot, DeleteSnapshot, GetSnapshot, Restore as RestoreRequest, UpdateSnapshot, ask,
};
use nexus_client::{Error, Result, SnapshotQuery};

use crate::app::App;
use crate::commands::diff::Diff;
use crate::commands::{restore, undo};
use crate::format;
use crate::location::RemotePath;
use crate::shared_args::RevertArguments;
use crate::style::{Paint, Style};

#[derive(Args, Debug)]
#[command(after_help = "\
A snapshot gives a name to the state of a directory. It copies nothing, so its cost does not depend
on the number of files. Retention does not delete history that a snapshot needs. You can use a
snapshot's name wherever a command accepts a point in time.

Examples:
  nexus snapshots create /project before-refactoring --tag release -m 'all tests green'
  nexus cat /project/main.rs@{before-refactoring}
  nexus snapshots list /project
  nexus snapshots diff before-refactoring
  nexus snapshots restore before-refactoring --dry-run
  nexus snapshots pin before-refactoring
  nexus snapshots create /project nightly --expires 7d
  nexus snapshots delete nightly")]
pub struct Snapshot {
    #[command(subcommand)]
    action: Action,
    /// The directory of the named snapshot, if its name alone does not find it
    #[arg(long = "in", value_name = "PATH", global = true)]
    within: Option<RemotePath>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a snapshot of a directory
    Create(Create),
    /// List snapshots
    #[command(alias = "ls")]
    List(List),
    /// Show a snapshot
    Show {
        /// The snapshot's name
        name: String,
    },
    /// Show the changes since a snapshot, or between two snapshots
    Diff {
        /// The snapshot to compare from
        name: String,
        /// Another snapshot or any other point to compare to [default: the current state]
        to: Option<String>,
    },
    /// Restore the directory, or some paths in it, to their state in a snapshot
    Restore(Restore),
    /// Change the description, tags or expiry of a snapshot
    Update(Update),
    /// Protect a snapshot from deletion and expiry
    Pin {
        /// The snapshot's name
        name: String,
    },
    /// Allow a pinned snapshot to be deleted or to expire
    Unpin {
        /// The snapshot's name
        name: String,
    },
    /// Delete snapshots; a pinned snapshot must be unpinned first
    #[command(alias = "rm")]
    Delete {
        /// The names of the snapshots
        #[arg(required = true)]
        names: Vec<String>,
    },
}

#[derive(Args, Debug)]
struct Create {
    /// The directory
    path: RemotePath,
    /// The snapshot's name, which must begin with a letter [default: a generated name]
    name: Option<String>,
    /// A description of the snapshot
    #[arg(short = 'm', long, default_value = "")]
    description: String,
    /// Add a tag; may be given more than once
    #[arg(long = "tag", value_name = "TAG")]
    tags: Vec<String>,
    /// Protect the snapshot from deletion and expiry
    #[arg(long)]
    pin: bool,
    /// When the snapshot expires: a time, or a duration such as 12h or 30d
    #[arg(long, value_name = "WHEN")]
    expires: Option<String>,
    /// Also include the independent zones that are mounted below the directory
    #[arg(long)]
    cross_mounts: bool,
}

#[derive(Args, Debug)]
struct List {
    /// List only snapshots of the directory that has this path now, or had it when they were
    /// created
    path: Option<RemotePath>,
    /// List only snapshots with this tag
    #[arg(long)]
    tag: Option<String>,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Files that were added since the snapshot are removed, deleted files are restored, and moved files
get their old names back. The same applies to the directory itself. The restore is one operation,
or a job if it is large, and prints the command that reverts it. The snapshot is kept.

Examples:
  nexus snapshots restore before-refactoring                   Restore the whole directory
  nexus snapshots restore before-refactoring src Cargo.toml    Restore only these paths
  nexus snapshots restore before-refactoring --dry-run         Show what would change")]
struct Restore {
    /// The snapshot's name
    name: String,
    /// Restore only these paths, which are absolute or relative to the snapshot's directory
    paths: Vec<String>,
    /// Also restore the independent zones that are mounted below the directory
    #[arg(long)]
    cross_mounts: bool,
    #[command(flatten)]
    how: RevertArguments,
}

#[derive(Args, Debug)]
#[group(id = "change", required = true, multiple = true, args = ["description", "tags", "no_tags", "expires", "never_expires"])]
struct Update {
    /// The snapshot's name
    name: String,
    /// The new description
    #[arg(short = 'm', long)]
    description: Option<String>,
    /// Replace all tags with these; may be given more than once
    #[arg(long = "tag", value_name = "TAG")]
    tags: Vec<String>,
    /// Remove all tags
    #[arg(long, conflicts_with = "tags")]
    no_tags: bool,
    /// When the snapshot expires: a time, or a duration such as 12h or 30d
    #[arg(long, value_name = "WHEN")]
    expires: Option<String>,
    /// Remove the snapshot's expiry time
    #[arg(long, conflicts_with = "expires")]
    never_expires: bool,
}

impl Snapshot {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let path = self.within.as_ref().map(ToString::to_string);
        match self.action {
            Action::Create(_) | Action::List(_) if path.is_some() => Err(Error::invalid(
                "--in applies only to the name of an existing snapshot; give the directory as an argument",
            )),
            Action::Create(create) => create.run(app).await,
            Action::List(list) => list.run(app).await,
            Action::Show { name } => {
                let snapshot = find(app, &name, path).await?;
                show(app, &snapshot)
            }
            Action::Diff { name, to } => {
                let from = find(app, &name, path).await?;
                Diff::between(&from.path, name, to).run(app).await
            }
            Action::Restore(restore) => restore.run(app, path).await,
            Action::Update(update) => update.run(app, path).await,
            Action::Pin { name } => pin(app, name, path, true).await,
            Action::Unpin { name } => pin(app, name, path, false).await,
            Action::Delete { names } => {
                for name in names {
                    let delete = ask!(DeleteSnapshot {
                        name,
                        path: path.clone()
                    });
                    let gone = app.client().await?.call(delete).await?;
                    app.out.show_value(&gone, |_| {
                        crate::report::confirmation(format!(
                            "deleted {}, r{} of {}",
                            gone.name, gone.revision, gone.path
                        ))
                    })?;
                }
                Ok(())
            }
        }
    }
}

impl Create {
    async fn run(self, app: &mut App) -> Result<()> {
        let expires = app.optional_moment(self.expires.as_deref()).await?;
        let new = ask!(CreateSnapshot {
            path: self.path.to_string(),
            cross_mounts: self.cross_mounts,
            name: self.name,
            description: self.description,
            tags: self.tags,
            pinned: self.pin,
            expires,
        });
        let client = app.client().await?;
        let made = client.call(new).await?;
        show(app, &made)
    }
}

impl List {
    async fn run(self, app: &mut App) -> Result<()> {
        let query = SnapshotQuery {
            path: self.path.as_ref().map(ToString::to_string),
            tag: self.tag,
        };
        let snapshots = app.client().await?.snapshots(query);
        app.out.show_stream(snapshots, line).await
    }
}

impl Restore {
    async fn run(self, app: &mut App, path: Option<String>) -> Result<()> {
        let snapshot = find(app, &self.name, path).await?;
        let request = ask!(RestoreRequest {
            path: snapshot.path,
            at: self.name.into(),
            paths: self.paths,
            cross_mounts: self.cross_mounts,
            restore_times: self.how.restore_times,
            dry_run: self.how.dry_run,
            durability: self.how.durability.into(),
        });
        restore::send(app, request, undo::job::REPEAT).await
    }
}

impl Update {
    async fn run(self, app: &mut App, path: Option<String>) -> Result<()> {
        let expires = match self.expires {
            Some(when) => Some(Some(app.moment(&when).await?)),
            None => self.never_expires.then_some(None),
        };
        let update = ask!(UpdateSnapshot {
            name: self.name,
            path,
            description: self.description,
            tags: (self.no_tags || !self.tags.is_empty()).then_some(self.tags),
            expires,
        });
        let client = app.client().await?;
        let changed = client.call(update).await?;
        show(app, &changed)
    }
}

async fn find(app: &mut App, name: &str, path: Option<String>) -> Result<nexus_client::Snapshot> {
    let name = name.to_owned();
    app.client()
        .await?
        .call(ask!(GetSnapshot { name, path }))
        .await
}

async fn pin(app: &mut App, name: String, path: Option<String>, pinned: bool) -> Result<()> {
    let update = ask!(UpdateSnapshot {
        name,
        path,
        pinned: Some(pinned)
    });
    let changed = app.client().await?.call(update).await?;
    show(app, &changed)
}

fn show(app: &mut App, snapshot: &nexus_client::Snapshot) -> Result<()> {
    app.out.show_value(snapshot, |style| whole(snapshot, style))
}

fn line(snapshot: &nexus_client::Snapshot, style: Style) -> String {
    let revision = style.paint(Paint::Faint, &format!("r{}", snapshot.revision));
    let mut text = format!(
        "{}  {revision}  {}  {}",
        style.time(snapshot.time),
        style.paint(Paint::Strong, &snapshot.name),
        format::printable(&snapshot.path),
    );
    if snapshot.pinned {
        text += "  pinned";
    }
    if !snapshot.tags.is_empty() {
        text += &format!("  [{}]", snapshot.tags.join(", "));
    }
    if let Some(first) = snapshot.description.lines().next() {
        text += &format!("  {}", format::printable(first));
    }
    text
}

fn whole(snapshot: &nexus_client::Snapshot, style: Style) -> String {
    let mut text = line(snapshot, style);
    text += &format!("\n  number   {}", snapshot.number);
    text += &format!("\n  actor    {}", snapshot.actor);
    if let Some(expires) = snapshot.expires {
        text += &format!("\n  expires  {}", style.time(expires));
    }
    text
}
