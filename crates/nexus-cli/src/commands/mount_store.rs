//! `stores`.

use std::path::Path;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use nexus_api::{
    ListStores, MountStore as Mount, StoreMount, StoreSync, SyncStore, UnmountStore, ask,
};
use nexus_client::{Client, Error, Result};

use crate::app::App;
use crate::format;
use crate::points;
use crate::report::aside;

#[derive(Args, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
The objects of the bucket are files under their own names, and other programs go on using them. What is
written below PATH is written there, on the condition that nobody else has changed it meanwhile. What
others change shows after --fresh at the latest. The node opens the bucket with its own credentials,
which are no part of the address.

Examples:
  nexus stores attach s3://bucket/reports /data/reports
  nexus stores attach 's3://bucket?region=eu-central-1' /data --read-only
  nexus stores attach 'gs://bucket/folder' /shared --fresh 1m
  nexus stores attach file:/srv/shared /shared    If the node's setting `mountable` allows it
  nexus stores list
  nexus stores sync /data/reports                 Looks at everything now, and tells what others changed
  nexus stores remove /data/reports               Removes nothing from the bucket"
)]
pub struct MountStore {
    #[command(subcommand)]
    action: Option<Action>,
    // The arguments of `attach` are also accepted without that word.
    #[command(flatten)]
    attach: Attach,
}

#[derive(Args, Debug)]
struct Attach {
    /// The address of a bucket or folder, like s3://bucket/folder
    #[arg(required = true)]
    store: Option<String>,
    /// A directory that is empty, or not there yet
    #[arg(required = true)]
    path: Option<String>,
    /// Refuse to write to it
    #[arg(long)]
    read_only: bool,
    /// How long a list of names counts as fresh
    #[arg(long, value_name = "TIME", value_parser = points::length, default_value = "10s")]
    fresh: Duration,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show a bucket or folder as a directory of the tree
    #[command(aliases = ["mount", "add"])]
    Attach(Attach),
    /// List what is mounted
    #[command(alias = "ls")]
    List,
    /// Look at everything now, and tell what others changed
    Sync {
        /// The directory, or one in it
        path: String,
        /// Go on at this directory, where an earlier run has stopped
        #[arg(long, value_name = "PATH")]
        from: Option<String>,
    },
    /// Take it out of the tree; nothing is removed from it
    #[command(aliases = ["rm", "detach"])]
    Remove {
        /// The directory
        path: String,
    },
}

impl MountStore {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        match self.action.unwrap_or(Action::Attach(self.attach)) {
            Action::Attach(attach) => {
                let (Some(store), Some(path)) = (attach.store, attach.path) else {
                    return Err(Error::invalid("name a store and a directory"));
                };
                let fresh_ms = u64::try_from(attach.fresh.as_millis()).ok();
                let read_only = attach.read_only;
                let mounted = client.call(ask!(Mount {
                    path,
                    store,
                    read_only,
                    fresh_ms
                }));
                let mounted = mounted.await?;
                app.out.show_value(&mounted, |_| line(&mounted))
            }
            Action::List => {
                for mounted in client.call(ListStores::default()).await? {
                    app.out.show_value(&mounted, |_| line(&mounted))?;
                }
                Ok(())
            }
            Action::Sync { path, from } => {
                let found = sync(&client, path, from.as_deref().unwrap_or("/")).await?;
                app.out.show_value(&found, |_| differences(&found))
            }
            Action::Remove { path } => {
                let gone = client.call(ask!(UnmountStore { path })).await?;
                app.out.show_value(&gone, |_| {
                    format!("{} shows there no more", format::printable(&gone.store))
                })
            }
        }
    }
}

/// Directory by directory, in the order of their names; now and then it says how far it is.
async fn sync(client: &Client, top: String, from: &str) -> Result<StoreSync> {
    const TELL_EVERY: Duration = Duration::from_secs(5);
    let from = Path::new(from);
    let (mut all, mut rest, mut told) = (StoreSync::default(), vec![top], Instant::now());
    while let Some(path) = rest.pop() {
        let resume = format!("--from {}", format::shell_word(&path));
        if told.elapsed() >= TELL_EVERY {
            aside(&format!(
                "{}; `{resume}` goes on from here",
                differences(&all)
            ));
            told = Instant::now();
        }
        let found = match client
            .call(ask!(SyncStore {
                path,
                shallow: true
            }))
            .await
        {
            Err(error) if all.names > 0 => return Err(error.with("to go on", resume)),
            found => found?,
        };
        all.names += found.names;
        all.added += found.added;
        all.changed += found.changed;
        all.removed += found.removed;
        all.hidden += found.hidden;
        let is_ahead = |path: &String| Path::new(path) >= from || from.starts_with(path);
        rest.extend(found.directories.into_iter().rev().filter(is_ahead));
    }
    Ok(all)
}

fn line(mounted: &StoreMount) -> String {
    let manner = if mounted.read_only { ", read-only" } else { "" };
    let (path, store) = (
        format::printable(&mounted.path),
        format::printable(&mounted.store),
    );
    format!("{path}  is {store}{manner}")
}

fn differences(found: &StoreSync) -> String {
    let StoreSync {
        added,
        changed,
        removed,
        hidden,
        ..
    } = found;
    let looked = format::count(found.names, "name");
    let mut text =
        format!("looked at {looked}: {added} added, {changed} changed, {removed} removed");
    if *hidden > 0 {
        text += &format!("; {hidden} have keys too long for a file, and don't show");
    }
    text
}
