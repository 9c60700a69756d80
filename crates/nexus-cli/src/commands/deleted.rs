//! `nexus deleted`: lists what was deleted and is still missing.

use std::cmp::Reverse;
use std::collections::HashSet;

use clap::Args;
use nexus_api::path::is_within;
use nexus_api::{Deletion, ListDeleted, ask};
use nexus_client::{Client, Error, FileKind, Kind, Result};

use crate::app::App;
use crate::format::shell_word;
use crate::location::RemotePath;
use crate::mounts;
use crate::report::{note, warn};
use crate::style::Style;

#[derive(Args, Debug)]
#[command(after_help = "\
Each line shows when something was deleted, in which revision and by whom, newest first. A directory
that was deleted with its contents is one line, but its files can also be restored singly. Temporary
files, and files that an editor replaced, are left out. Zones that are mounted below the path are
included.

Examples:
  nexus deleted /project
  nexus restore /project/docs --deleted
  nexus restore /project/docs/plan.md --deleted")]
pub struct Deleted {
    /// List only what was deleted at or below this path, which need not exist any more
    path: Option<RemotePath>,
    /// Show at most this many entries
    #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 100)]
    limit: usize,
}

impl Deleted {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let path = self.path.as_ref().map_or("/", RemotePath::as_str);
        let wanted = self.limit.saturating_add(1);
        let mut all = in_zone(&client, path, wanted, false).await?;
        let mounts = mounts::below(&client, path).await?;
        let mut failure: Option<Error> = None;
        for mount in &mounts {
            if mount.path == path {
                continue;
            }
            match in_zone(&client, &mount.path, wanted, false).await {
                Ok(found) => all.extend(found),
                // A zone that the caller may not enter is not part of its tree.
                Err(error) if matches!(error.kind(), Kind::NotFound | Kind::PermissionDenied) => {}
                Err(error) => {
                    failure = Some(failure.unwrap_or(error).with("not_listed", &mount.path));
                }
            }
        }
        // Every mount was asked, although a zone's answer includes its subzones.
        app.left_out.extend(
            app.left_out
                .take()
                .into_iter()
                .filter(|it| is_within(path, it)),
        );
        let mut seen = HashSet::new();
        all.retain(|it| seen.insert((it.path.clone(), it.revision)));
        all.sort_by_key(|it| Reverse(it.time));
        let has_more = all.len() > self.limit;
        all.truncate(self.limit);
        app.out.show_each(&all, line)?;
        app.out.flush()?;
        if has_more {
            warn("there are older deletions; raise --limit to see them");
        } else if all.is_empty() && failure.is_none() {
            note("nothing that was deleted there is still missing");
        }
        let is_read_only = |path: &str| {
            mounts
                .iter()
                .any(|it| it.read_only && is_within(path, &it.path))
        };
        if let Some(example) = all.iter().find(|it| !is_read_only(&it.path)) {
            note(&format!(
                "to bring one back, run for example {}",
                restore_command(example)
            ));
        }
        failure.map_or(Ok(()), Err)
    }
}

/// Returns the newest deletions in the zone that `path` leads to: at least `wanted`, if there are so
/// many. With `is_exact`, those below the path are left out.
async fn in_zone(
    client: &Client,
    path: &str,
    wanted: usize,
    is_exact: bool,
) -> Result<Vec<Deletion>> {
    let (mut all, mut request) = (
        Vec::new(),
        ask!(ListDeleted {
            path: path.to_owned()
        }),
    );
    loop {
        let page = client.call(request.clone()).await?;
        all.extend(
            page.deletions
                .into_iter()
                .filter(|it| !is_exact || it.path == path),
        );
        request.cursor = page.next;
        if request.cursor.is_none() || all.len() >= wanted {
            return Ok(all);
        }
    }
}

/// Returns the last deletion of a path, whether alone or with a directory above it.
pub(super) async fn newest_of(client: &Client, path: &str) -> Result<Option<Deletion>> {
    let client = client
        .clone()
        .noting_left_out(nexus_client::LeftOut::default());
    Ok(in_zone(&client, path, 1, true).await?.into_iter().next())
}

/// Returns the command that reverts the newest deletion of this path, for a note.
pub(super) fn restore_command(deletion: &Deletion) -> String {
    format!("`nexus restore {} --deleted`", shell_word(&deletion.path))
}

fn line(deletion: &Deletion, style: Style) -> String {
    let slash = if deletion.kind == FileKind::Directory {
        "/"
    } else {
        ""
    };
    let session = deletion
        .session
        .as_ref()
        .map(|name| format!("  in session {name}"));
    format!(
        "{}  r{:<8} {:<16} {}{slash}{}",
        style.time(deletion.time),
        deletion.revision.0,
        deletion.actor,
        deletion.path,
        session.unwrap_or_default(),
    )
}
