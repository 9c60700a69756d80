//! Finds the mounted zones on and below a path, for the commands that work with one zone's revisions.

use std::time::Duration;

use nexus_api::{ListMounts, ZoneMount, ask};
use nexus_client::{At, Client, FileKind, Kind, Result, Revision};

use crate::format::shell_word;
use crate::report::note;

/// How long a command waits for the list of mounts only to mention them.
const NOTE_WITHIN: Duration = Duration::from_secs(2);
/// The number of mount points that a note names.
const NAMED_MAX: usize = 3;

/// Returns the mounts below a path. There are none if the path cannot be read, which the command
/// itself reports, or if the node has no federation.
pub(crate) async fn below(client: &Client, path: &str) -> Result<Vec<ZoneMount>> {
    list(client, path, false).await
}

async fn list(client: &Client, path: &str, unchecked: bool) -> Result<Vec<ZoneMount>> {
    let path = Some(path.to_owned());
    match client.call(ask!(ListMounts { path, unchecked })).await {
        Err(error) if error.kind() == Kind::Unavailable => Err(error),
        listed => Ok(listed.unwrap_or_default()),
    }
}

/// Returns the current revision of the zone that an absolute path leads to, or `None` if a symbolic
/// link on the path leaves that open.
pub(crate) async fn revision_at(client: &Client, path: &str) -> Result<Option<Revision>> {
    let mut zone = client.clone();
    let ends = path
        .match_indices('/')
        .map(|(at, _)| at)
        .chain([path.len()]);
    for end in ends.filter(|end| *end > 1) {
        match client.lstat(&path[..end], At::latest()).await {
            Ok(stat) if stat.mount => zone = zone.through_mount(stat.ino),
            Ok(stat)
                if stat.kind == FileKind::Symlink && !list(client, "/", true).await?.is_empty() =>
            {
                return Ok(None);
            }
            Err(error) if error.kind() == Kind::Unavailable => return Err(error),
            _ => {}
        }
    }
    zone.revision().await.map(Some)
}

/// Tells the user that a command leaves out the zones that are mounted below `path`.
pub(crate) async fn note_left_out(client: &Client, path: &str, advice: &str) {
    let zones = match list(&client.clone().ending_in(NOTE_WITHIN), path, true).await {
        Ok(mounts) if mounts.is_empty() => return,
        Ok(mounts) => {
            let named = mounts.iter().take(NAMED_MAX).map(|it| shell_word(&it.path));
            let more = (mounts.len() > NAMED_MAX).then(|| "...".to_owned());
            Vec::from_iter(named.chain(more)).join(", ")
        }
        Err(_) => "see `nexus zones mounts`".to_owned(),
    };
    note(&format!(
        "mounted zones are not included ({zones}); {advice}"
    ));
}
