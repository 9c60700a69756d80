//! The `nexus zones` commands that build one tree out of several zones.

use clap::Subcommand;
use nexus_api::{
    AdoptZone, JoinReplica, ListMounts, ListRoots, MountZone, ReconcileMounts, Reconciled,
    SplitZone, UnmountZone, ZoneMount, ask,
};
use nexus_client::Result;

use crate::app::App;
use crate::commands::keys::show_secret;
use crate::exit::Exit;
use crate::format;
use crate::location::RemotePath;
use crate::report::{note, warn_all};

#[derive(Debug, Subcommand)]
pub(super) enum Mounts {
    /// Mount a directory of another zone or of a peer
    #[command(after_help = "\
Visitors enter as guests, with no rights until the directory's owner grants them a role.

Examples:
  nexus zones mount design:/public /company/design --read-only
  nexus zones mount bob:/team/plans /partners/plans     What the peer bob has offered
  nexus zones mount eng:/src /code --for agent:coder    Compose the root of one agent")]
    Mount {
        /// What to mount: ZONE, ZONE:/DIRECTORY or PEER:/DIRECTORY
        source: String,
        /// The mount point, which must not exist yet
        path: RemotePath,
        /// Refuse all changes through the mount
        #[arg(long)]
        read_only: bool,
        /// Mount in the root of this user:NAME or agent:NAME, who then sees only such mounts
        #[arg(long = "for", value_name = "PRINCIPAL")]
        root_of: Option<String>,
        /// Keep a full copy at this site, as an equal; SOURCE is PEER:/DIRECTORY or an invitation
        #[arg(long, conflicts_with_all = ["read_only", "root_of"])]
        replica: bool,
    },
    /// Remove a mount point; the mounted files are not affected
    #[command(alias = "umount")]
    Unmount {
        /// The mount point
        path: RemotePath,
        /// Remove it from the root of this user:NAME or agent:NAME
        #[arg(long = "for", value_name = "PRINCIPAL")]
        root_of: Option<String>,
    },
    /// List the mounts, including those inside mounted zones
    #[command(name = "mounts")]
    List {
        /// List only the mounts at or below this path
        path: Option<RemotePath>,
        /// List the composed roots of users and agents instead
        #[arg(long, conflicts_with = "path")]
        roots: bool,
    },
    /// Turn a directory into a zone that is mounted in its place, and print the zone's first key
    Split {
        /// The directory, which stays in use
        path: RemotePath,
        /// The name of the new zone [default: the directory's name]
        #[arg(long)]
        name: Option<String>,
        /// Make a zone for another owner, which follows no roles or other rules above it
        #[arg(long)]
        independent: bool,
    },
    /// Make a zone that was split off follow the roles and other rules above it
    Adopt {
        /// The mount point
        path: RemotePath,
    },
    /// Remove leftover references, and report zones that nothing mounts and mounts that are broken
    #[command(alias = "reconcile")]
    Check,
}

impl Mounts {
    pub(super) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        match self {
            Self::Mount {
                source,
                path,
                replica: true,
                ..
            } => mount_replica(app, source, path.to_string()).await,
            Self::Mount {
                source,
                path,
                read_only,
                root_of,
                ..
            } => {
                let path = path.to_string();
                mount(
                    app,
                    ask!(MountZone {
                        source,
                        path,
                        read_only,
                        root_of
                    }),
                )
                .await
            }
            Self::Unmount { path, root_of } => {
                let path = path.to_string();
                let gone = client.call(ask!(UnmountZone { path, root_of })).await?;
                app.out
                    .show_each(&[gone], |it, _| match (&it.root_of, &*it.source) {
                        (Some(who), "") => format!("{who} sees the zone's own tree again"),
                        (_, source) => format!("unmounted {source} from {}", it.path),
                    })
            }
            Self::List { path, roots } => {
                let path = path.map(|path| path.to_string());
                let all = match roots {
                    true => client.call(ListRoots::default()).await?,
                    false => client.call(ask!(ListMounts { path })).await?,
                };
                let width = all.iter().map(|it| it.path.chars().count()).max();
                app.out
                    .show_each(&all, |it, _| line(it, width.unwrap_or(0)))
            }
            Self::Split {
                path,
                name,
                independent,
            } => {
                let path = path.to_string();
                split(
                    app,
                    ask!(SplitZone {
                        path,
                        name,
                        independent
                    }),
                )
                .await
            }
            Self::Adopt { path } => adopt(app, path.to_string()).await,
            Self::Check => check(app).await,
        }
    }
}

async fn check(app: &mut App) -> Result<()> {
    let found = app.client().await?.call(ReconcileMounts::default()).await?;
    if !found.problems.is_empty() {
        app.exit = Exit::Failure;
    }
    app.out.show_value(&found, |_| findings(&found))
}

/// Joins a zone as an equal site, and mounts it.
pub(in crate::commands) async fn mount_replica(
    app: &mut App,
    invitation: String,
    path: String,
) -> Result<()> {
    let path = Some(path);
    super::sites::join(app, ask!(JoinReplica { invitation, path })).await
}

/// Mounts a zone, and prints the mount.
pub(in crate::commands) async fn mount(app: &mut App, request: MountZone) -> Result<()> {
    let made = app.client().await?.call(request).await?;
    show_mounted(app, made)
}

pub(super) fn show_mounted(app: &mut App, made: ZoneMount) -> Result<()> {
    app.out.show_each(&[made], |it, _| {
        format!("mounted {} at {}", it.source, it.path)
    })
}

fn line(mount: &ZoneMount, width: usize) -> String {
    let mut words = vec![format!("{:<width$}", mount.path), mount.source.clone()];
    words.extend(mount.read_only.then(|| "read-only".to_owned()));
    words.extend(mount.root_of.iter().map(|who| format!("for {who}")));
    words.extend(mount.problem.iter().map(|problem| format!("({problem})")));
    words.join("  ")
}

fn findings(found: &Reconciled) -> String {
    let mut lines = vec![format!(
        "removed {}",
        format::count(found.removed, "leftover reference")
    )];
    lines.extend(
        found
            .orphans
            .iter()
            .map(|zone| format!("not mounted anywhere: {zone}")),
    );
    lines.extend(
        found
            .problems
            .iter()
            .map(|problem| format!("problem: {problem}")),
    );
    format::printable_lines(lines)
}

async fn split(app: &mut App, request: SplitZone) -> Result<()> {
    let split = app.client().await?.call(request).await?;
    if app.out.is_json() {
        return app.out.show_value(&split, |_| String::new());
    }
    warn_all(&split.warnings);
    let (mount, entries) = (&split.mount, split.entries);
    note(&format!(
        "{} is now {}; entries moved: {entries}",
        mount.path, mount.source
    ));
    show_secret(app, &split.key)
}

async fn adopt(app: &mut App, path: String) -> Result<()> {
    let mount = app.client().await?.call(ask!(AdoptZone { path })).await?;
    app.out.show_each(&[mount], |it, _| {
        let path = crate::format::shell_word(&it.path);
        format!(
            "{path} now follows the rules above it; check its own roles with `nexus who {path}`"
        )
    })
}
