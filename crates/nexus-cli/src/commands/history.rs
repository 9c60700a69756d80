//! The commands for the saves and versions of a file: `history`, `versions` and `rollback`.

use clap::Args;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_api::{Deletion, ListSaves, Save, ask};
use nexus_client::{At, Client, Kind, LogQuery, Record, Result, Revision};

use super::{deleted, log};
use crate::advice;
use crate::app::App;
use crate::format::{self, shell_word};
use crate::location::RemotePath;
use crate::points;
use crate::report::{note, wrote};
use crate::shared_args::DurabilityArgument;
use crate::style::{Paint, Style};

/// The number of saves or versions that one request fetches.
const PAGE: u32 = 1000;
/// The number of log records that `history` shows unless `--limit` is given.
const RECORDS_SHOWN: u32 = 50;

#[derive(Args, Debug)]
#[command(after_help = "\
For a file, this command lists its saves. Unlike `nexus versions`, it shows one line for a save that
took several operations, and follows the file through editors that replace it. A save from before
such a replacement has no version number; read it with `nexus cat PATH --at REVISION`.

For a directory, or for a path that no longer exists, it prints the same as `nexus log PATH`. If the
path was deleted with a directory above it, that deletion is shown too.

Examples:
  nexus history /notes/todo.txt
  nexus history /notes -n 10")]
pub struct History {
    /// A file or directory; without it, the log of the whole zone is shown
    path: Option<RemotePath>,
    /// Show at most this many entries, newest first [default: all saves, or 50 operations]
    #[arg(short = 'n', long, value_name = "COUNT")]
    limit: Option<u32>,
}

impl History {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let mut not_found = None;
        if let Some(path) = &self.path {
            match client.stat(path.as_str(), At::latest()).await {
                Ok(stat) if stat.is_dir() => {}
                Ok(_) => return show_saves(app, path, self.limit).await,
                Err(error) if error.kind() == Kind::NotFound => not_found = Some(error),
                Err(error) => return Err(error),
            }
        }
        let mut left = self.limit.unwrap_or(RECORDS_SHOWN);
        let records = client.log_all(LogQuery {
            path_prefix: self.path.as_ref().map(ToString::to_string),
            newest_first: true,
            limit: left.saturating_add(1).min(log::PAGE),
            ..LogQuery::default()
        });
        let deletion = match (&self.path, &not_found) {
            // The log is still of use if the node cannot list deletions.
            (Some(path), Some(_)) => deleted::newest_of(&client, path.as_str())
                .await
                .unwrap_or(None),
            _ => None,
        };
        let above = match &deletion {
            Some(deletion) => record_above(&client, deletion).await,
            None => None,
        };
        let mut records = stream::iter(above.map(Ok)).chain(records);
        while let Some(record) = records.try_next().await? {
            // A path that appears in the log has a history, even if it was removed.
            not_found = None;
            if left == 0 {
                app.out.flush()?;
                note("there are older operations; raise --limit to see them");
                break;
            }
            left -= 1;
            app.out
                .show_value(&record, |style| log::text(&record, style))?;
        }
        let Some(deletion) = deletion else {
            return not_found.map_or(Ok(()), Err);
        };
        app.out.flush()?;
        let (actor, command) = (&deletion.actor, deleted::restore_command(&deletion));
        note(&format!(
            "{actor} deleted it in r{}; {command} brings it back",
            deletion.revision
        ));
        Ok(())
    }
}

/// Returns the log record of a deletion if it names only a directory above the deleted path.
async fn record_above(client: &Client, deletion: &Deletion) -> Option<Record> {
    let client = client
        .clone()
        .noting_left_out(nexus_client::LeftOut::default());
    let mut path = deletion.path.as_str();
    while !path.is_empty() {
        let mut records = client.log_all(LogQuery {
            path_prefix: Some(path.to_owned()),
            since: Some(At::revision(Revision(
                deletion.revision.0.saturating_sub(1),
            ))),
            until: Some(At::revision(deletion.revision)),
            ..LogQuery::default()
        });
        if let Some(record) = records.try_next().await.ok()? {
            // Above a mount point, the same number is another zone's commit.
            return (path != deletion.path && record.time == deletion.time).then_some(record);
        }
        path = path.rsplit_once('/')?.0;
    }
    None
}

async fn show_saves(app: &mut App, path: &RemotePath, limit: Option<u32>) -> Result<()> {
    let client = app.client().await?;
    let mut request = ask!(ListSaves {
        path: path.to_string()
    });
    let (mut left, mut unnumbered) = (limit.unwrap_or(u32::MAX), None);
    while left > 0 {
        request.limit = Some(left.min(PAGE));
        let page = match client.call(request.clone()).await {
            Err(error) if error.kind() == Kind::Unsupported => {
                let path = path.clone();
                return Versions { path, limit }.run(app).await;
            }
            page => page?,
        };
        let Some(last) = page.last() else { break };
        request.before = Some(last.revision.0);
        left = left.saturating_sub(u32::try_from(page.len()).unwrap_or(u32::MAX));
        for save in page {
            app.out.show_value(&save, |style| line(&save, style))?;
            if let (None, None, Some(then)) = (&unnumbered, save.version, save.path) {
                unnumbered = Some((shell_word(&then), save.revision));
            }
        }
    }
    if let Some((then, revision)) = unnumbered {
        app.out.flush()?;
        let read = format!("nexus cat {then} --at {revision}");
        let write = format!("{} write {}", advice::in_zone(), shell_word(path.as_str()));
        note(&format!(
            "a save without a version number goes by its revision: `{read}` reads the newest, and \
             `{read} | {write}` restores it"
        ));
    }
    Ok(())
}

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  nexus versions /a.txt
  nexus cat /a.txt --version 2
  nexus diff /a.txt v2 v3
  nexus rollback /a.txt v2")]
pub struct Versions {
    /// The file
    path: RemotePath,
    /// Show at most this many versions, newest first
    #[arg(short = 'n', long)]
    limit: Option<u32>,
}

impl Versions {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let mut left = self.limit.unwrap_or(u32::MAX);
        let mut before = None;
        while left > 0 {
            let page = client
                .versions(self.path.as_str(), left.min(PAGE), before)
                .await?;
            let Some(last) = page.last() else { break };
            before = Some(last.version);
            left = left.saturating_sub(u32::try_from(page.len()).unwrap_or(u32::MAX));
            for version in &page {
                app.out
                    .show_value(version, |style| line(&version.clone().into(), style))?;
            }
            if last.version <= 1 {
                break;
            }
        }
        Ok(())
    }
}

fn line(save: &Save, style: Style) -> String {
    let mark = if save.current { "*" } else { " " };
    let number = save
        .version
        .map_or_else(|| "-".to_owned(), |it| format!("v{it}"));
    let number = style.paint(Paint::Strong, &format!("{number:<5}"));
    let etag = save.etag.get(..15).unwrap_or(&save.etag);
    let merger = save.merged_by.as_deref().map(format::printable);
    let merger = merger.map_or_else(String::new, |it| format!("  merged by {it}"));
    format!(
        "{mark}{number} {}  {:>9}  r{:<8} {:<16} {etag}{merger}",
        style.time(save.created),
        format::size(save.size),
        save.revision.0,
        save.author,
    )
}

#[derive(Args, Debug)]
#[command(after_help = "\
The earlier content is written as a new version, so no version is lost.

Example:
  nexus rollback /a.txt v2")]
pub struct Rollback {
    /// The file
    path: RemotePath,
    /// The version to restore, such as 2 or v2
    #[arg(value_parser = points::version)]
    version: u64,
    #[command(flatten)]
    durability: DurabilityArgument,
}

impl Rollback {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let path = self.path.as_str();
        let changed = client
            .rollback(path, self.version, self.durability.into())
            .await?;
        wrote(app, path, &changed)
    }
}
