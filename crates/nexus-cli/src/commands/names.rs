//! The commands that change directory entries and permissions: `mv`, `rm`, `mkdir`, `ln` and
//! `chmod`.

use clap::Args;
use nexus_api::{ONE_TREE, ZONE_MOUNT};
use nexus_client::{
    At, Client, Kind, MkdirOptions, MoveOptions, RemoveOptions, Replace, Result, SetAttributes,
};

use crate::app::App;
use crate::location::{RemotePath, if_found, join};
use crate::modes::Mode;
use crate::report::done;
use crate::shared_args::{self, DurabilityArgument};

mod between_zones;

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  nexus mv /a.txt /b.txt           Rename a file
  nexus mv /a.txt /docs/           Move a file into a directory
  nexus mv /live /staged --exchange

A directory of any size is moved in one commit. A file of up to 32 MiB also moves atomically between
the strong zones of a cluster. Anything else is copied to the other zone before the source is removed;
if that is interrupted, run the same command again.")]
pub struct Mv {
    /// The file or directory to move
    from: RemotePath,
    /// The destination; the source is moved into it if it is an existing directory or ends in /
    to: String,
    /// Fail if the destination exists
    #[arg(short, long, conflicts_with = "exchange")]
    no_clobber: bool,
    /// Swap the two paths atomically
    #[arg(long)]
    exchange: bool,
    /// Create missing parent directories
    #[arg(short, long)]
    parents: bool,
    #[command(flatten)]
    durability: DurabilityArgument,
}

impl Mv {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let to = match self.exchange {
            true => remote(&self.to),
            false => destination(&client, &self.from, &self.to).await?,
        };
        let replace = match (self.no_clobber, self.exchange) {
            (true, _) => Replace::Refuse,
            (_, true) => Replace::Exchange,
            _ => Replace::Allow,
        };
        let options = MoveOptions {
            replace,
            parents: self.parents,
            durability: self.durability.into(),
        };
        let from = self.from.as_str();
        let (to, changed) = match client.rename(from, to.as_str(), options).await {
            Err(error) if error.fact(ZONE_MOUNT).is_some() && !self.exchange => {
                // An interrupted move has already created the directory that it is moving to.
                let named = remote(&self.to);
                let resumes = between_zones::is_unfinished(&client, from, named.as_str()).await?;
                let to = if resumes { named } else { to };
                let mut moved =
                    between_zones::move_path(&client, from, to.as_str(), options).await?;
                if error.fact(ONE_TREE).is_some() {
                    let why = error.message().split(';').next().unwrap_or_default();
                    moved.warnings.push(format!(
                        "{from} was copied and removed, because {why}; you own the copy, and it has \
                         none of the original's versions, roles or hard links"
                    ));
                }
                (to, moved)
            }
            renamed => (to, renamed?),
        };
        done(app, to.as_str(), &changed)
    }
}

fn remote(text: &str) -> RemotePath {
    let Ok(path) = text.parse();
    path
}

/// Returns the destination of a move or copy: a path inside `to` if `to` is a directory, and
/// otherwise `to` itself.
pub(crate) async fn destination(
    client: &Client,
    from: &RemotePath,
    to: &str,
) -> Result<RemotePath> {
    let path = remote(to);
    let into = to.ends_with('/') || is_directory(client, path.as_str()).await?;
    match from.name() {
        Some(name) if into => Ok(remote(&join(path.as_str(), name))),
        _ => Ok(path),
    }
}

/// Returns whether `path` is currently a directory.
pub(crate) async fn is_directory(client: &Client, path: &str) -> Result<bool> {
    let stat = if_found(client.stat(path, At::latest()).await)?;
    Ok(stat.is_some_and(|stat| stat.is_dir()))
}

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  nexus rm /a.txt /b.txt
  nexus rm -r /old               Remove a directory of any size in one commit

A removed file stays in the history. To read it, use `nexus cat PATH --at REVISION`.")]
pub struct Rm {
    /// The files, links or empty directories to remove
    #[arg(required = true)]
    paths: Vec<RemotePath>,
    /// Remove directories and their contents recursively
    #[arg(short, long)]
    recursive: bool,
    /// Ignore paths that do not exist
    #[arg(short, long)]
    force: bool,
    /// Fail unless the file has this etag
    #[arg(long, value_name = "ETAG", conflicts_with = "recursive")]
    if_match: Option<String>,
    #[command(flatten)]
    durability: DurabilityArgument,
}

impl Rm {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let options = RemoveOptions {
            recursive: self.recursive,
            if_match: self.if_match,
            durability: self.durability.into(),
        };
        for path in &self.paths {
            match client.remove(path.as_str(), options.clone()).await {
                Ok(changed) => done(app, path.as_str(), &changed)?,
                Err(error) if self.force && error.kind() == Kind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  nexus mkdir -p /projects/new/src")]
pub struct Mkdir {
    /// The directories to create
    #[arg(required = true)]
    paths: Vec<RemotePath>,
    /// Create missing parent directories, and do not fail if the directory exists
    #[arg(short, long)]
    parents: bool,
    /// The permission bits, in octal
    #[arg(long, value_parser = shared_args::mode)]
    mode: Option<u32>,
    #[command(flatten)]
    durability: DurabilityArgument,
}

impl Mkdir {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let options = MkdirOptions {
            parents: self.parents,
            exist_ok: self.parents,
            mode: self.mode,
            durability: self.durability.into(),
        };
        for path in &self.paths {
            let changed = client.mkdir(path.as_str(), options).await?;
            done(app, path.as_str(), &changed)?;
        }
        Ok(())
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  nexus ln -s ../shared/logo.png /site/logo.png    Create a symbolic link
  nexus ln /a.txt /b.txt                           Create a hard link")]
pub struct Ln {
    /// The target of the link; with -s it is stored exactly as written
    target: String,
    /// The path of the new link
    path: RemotePath,
    /// Create a symbolic link instead of a hard link
    #[arg(short, long)]
    symbolic: bool,
    #[command(flatten)]
    durability: DurabilityArgument,
}

impl Ln {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let (path, durability) = (self.path.as_str(), self.durability.into());
        let changed = match self.symbolic {
            true => client.symlink(&self.target, path, durability).await?,
            false => {
                client
                    .hard_link(remote(&self.target).as_str(), path, durability)
                    .await?
            }
        };
        done(app, path, &changed)
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  nexus chmod 755 /bin/run.sh
  nexus chmod +x /bin/run.sh")]
pub struct Chmod {
    /// Permission bits: octal, or changes like +x and u=rw,go-w
    #[arg(allow_hyphen_values = true)]
    mode: Mode,
    /// Files or directories
    #[arg(required = true)]
    paths: Vec<RemotePath>,
    #[command(flatten)]
    durability: DurabilityArgument,
}

impl Chmod {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        for path in &self.paths {
            let mode = match &self.mode {
                Mode::Exactly(bits) => *bits,
                Mode::Changed(clauses) => {
                    let now = client.stat(path.as_str(), At::latest()).await?.mode;
                    clauses
                        .iter()
                        .fold(now, |bits, clause| clause.applied_to(bits))
                }
            };
            let set = SetAttributes {
                mode: Some(mode),
                durability: self.durability.into(),
                ..SetAttributes::default()
            };
            let changed = client.set_attributes(path.as_str(), set).await?;
            done(app, path.as_str(), &changed)?;
        }
        Ok(())
    }
}
