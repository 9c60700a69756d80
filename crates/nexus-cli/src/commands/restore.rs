//! `nexus restore`: returns a path to an earlier state, or brings back what was deleted.

use clap::Args;
use nexus_api::{Restore as RestoreRequest, ask};
use nexus_client::{At, Error, Result};

use super::deleted;
use super::undo::show::{self, Asked};
use super::undo::{check_supported, job};
use crate::app::App;
use crate::format::shell_word;
use crate::location::RemotePath;
use crate::points;
use crate::shared_args::RevertArguments;

#[derive(Args, Debug)]
#[command(after_help = "\
Files that were added since the point are removed, deleted files are restored, and moved files get
their old names back. With --deleted, only deleted files are restored, and all others stay as they
are; `nexus deleted` lists them.

The restore is one operation, and prints the command that reverts it. If it is too large for one
commit, a job on the node makes it in several, and continues if you interrupt the command.

Examples:
  nexus restore /work --to 2h                  Restore the state of two hours ago
  nexus restore /work --to before-migration    Restore the state of a snapshot
  nexus restore /work --to r4711^ --path src --path Cargo.toml
  nexus restore /notes.txt --to 4711 --dry-run
  nexus restore /docs/plan.md --deleted        Bring back a deleted file or directory
  nexus restore /work --deleted --to 2h        Bring back what existed two hours ago and is missing")]
pub struct Restore {
    /// The directory or file to restore
    path: RemotePath,
    /// The point to restore to: a revision, a time, a duration ago, an operation or a snapshot
    #[arg(long, value_name = "POINT", required_unless_present = "deleted")]
    to: Option<String>,
    /// Only bring back what was deleted; without --to, the path as it was before its last deletion
    #[arg(long)]
    deleted: bool,
    /// Restore only this path inside the directory; may be given more than once
    #[arg(long = "path", value_name = "PATH")]
    paths: Vec<String>,
    /// Also restore the independent zones that are mounted below the directory
    #[arg(long)]
    cross_mounts: bool,
    #[command(flatten)]
    how: RevertArguments,
}

impl Restore {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let (client, path) = (app.client().await?, self.path.as_str());
        if self.deleted {
            check_supported(&client, path, "--deleted").await?;
        }
        let (at, again) = match &self.to {
            Some(point) => (points::at(point, app.now)?, job::REPEAT.to_owned()),
            None => {
                let deletion = deleted::newest_of(&client, path).await?;
                let before = deletion.ok_or_else(|| not_deleted(path))?.before;
                // Once a part of it is back, the path no longer counts as deleted.
                (
                    At::revision(before),
                    format!("{} with `--to {before}`", job::REPEAT),
                )
            }
        };
        let request = ask!(RestoreRequest {
            path: path.to_owned(),
            at,
            only_deleted: self.deleted,
            paths: self.paths,
            cross_mounts: self.cross_mounts,
            restore_times: self.how.restore_times,
            dry_run: self.how.dry_run,
            durability: self.how.durability.into(),
        });
        send(app, request, &again).await
    }
}

fn not_deleted(path: &str) -> Error {
    Error::not_found(format!(
        "no deletion of this path itself is known; `nexus deleted {}` lists what was deleted below it, \
         and --to restores all that was deleted since a point",
        shell_word(path)
    ))
    .with("path", path)
}

/// Runs a restore of any size, and prints its report. `again` says how to send the same request again.
pub(super) async fn send(app: &mut App, mut request: RestoreRequest, again: &str) -> Result<()> {
    let client = app.client().await?;
    if request.restore_times {
        check_supported(&client, &request.path, "--restore-times").await?;
    }
    request.allow_job = true;
    let report = client.call(request.clone()).await?;
    let outcome = job::follow(app, report, again).await?;
    let asked = Asked {
        verb: "restored",
        path: &request.path,
        actor: None,
        dry_run: request.dry_run,
        accepts_part: false,
    };
    show::outcome(app, outcome, &asked)
}
