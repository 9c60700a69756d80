//! Finds the mounted zones on and below a path, for the commands that work with one zone's revisions.

use nexus_api::{ListMounts, ZoneMount, ask};
use nexus_client::{At, Client, FileKind, Kind, Result, Revision};

use crate::format::shell_word;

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

/// Tells the user about the mounted zones that the node has left out.
pub(crate) fn report_left_out(paths: &[String]) {
    if !paths.is_empty() {
        let named = paths.iter().take(NAMED_MAX).map(|path| shell_word(path));
        let more = (paths.len() > NAMED_MAX).then(|| "...".to_owned());
        let zones = Vec::from_iter(named.chain(more)).join(", ");
        crate::report::warn(&format!(
            "mounted zones are not included ({zones}); name each by its own path"
        ));
    }
}
