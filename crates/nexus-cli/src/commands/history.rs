//! The commands for the versions of a file: `history`, `versions` and `rollback`.

use clap::Args;
use futures::TryStreamExt;
use nexus_client::{At, Kind, LogQuery, Result, Version};

use super::log;
use crate::app::App;
use crate::format;
use crate::location::RemotePath;
use crate::points;
use crate::report::{note, wrote};
use crate::shared_args::DurabilityArgument;
use crate::style::{Paint, Style};

/// The number of versions that one request fetches.
const PAGE: u32 = 1000;
/// The number of log records that `history` shows unless `--limit` is given.
const RECORDS_SHOWN: u32 = 50;

#[derive(Args, Debug)]
#[command(after_help = "\
For a file, this command prints the same as `nexus versions`. For a directory, or for a path that
no longer exists, it prints the same as `nexus log PATH`.

Examples:
  nexus history /notes/todo.txt
  nexus history /notes -n 10")]
pub struct History {
    /// A file or directory; without it, the log of the whole zone is shown
    path: Option<RemotePath>,
    /// Show at most this many entries, newest first [default: all versions, or 50 operations]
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
                Ok(_) => {
                    let (path, limit) = (path.clone(), self.limit);
                    return Versions { path, limit }.run(app).await;
                }
                Err(error) if error.kind() == Kind::NotFound => not_found = Some(error),
                Err(error) => return Err(error),
            }
        }
        let mut left = self.limit.unwrap_or(RECORDS_SHOWN);
        let mut records = client.log_all(LogQuery {
            path_prefix: self.path.as_ref().map(ToString::to_string),
            newest_first: true,
            limit: left.saturating_add(1).min(log::PAGE),
            ..LogQuery::default()
        });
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
        not_found.map_or(Ok(()), Err)
    }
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
                app.out.show_value(version, |style| line(version, style))?;
            }
            if last.version <= 1 {
                break;
            }
        }
        Ok(())
    }
}

fn line(version: &Version, style: Style) -> String {
    let mark = if version.current { "*" } else { " " };
    let number = style.paint(Paint::Strong, &format!("v{:<4}", version.version));
    let etag = version.etag.get(..15).unwrap_or(&version.etag);
    format!(
        "{mark}{number} {}  {:>9}  r{:<8} {:<16} {etag}",
        style.time(version.created),
        format::size(version.size),
        version.revision.0,
        version.author,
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
