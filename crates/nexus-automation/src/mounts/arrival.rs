//! Finds the change that brought a mount to its path. It is in the log of a zone above the mount, and its
//! time divides the mounted zone's changes into those at the old path and those at the new one.

use nexus_api::path::is_within;
use nexus_api::{ReadLog, ask};
use nexus_dispatch::ZoneClient;
use nexus_fs::ChangeKind::{DirCreate, DirRename, DirRestore};
use nexus_fs::{At, Change, ChangeKind, Record};
use nexus_kernel::{Kind, Result, Timestamp};
use nexus_macros::compile_once;
use serde::{Deserialize, Serialize};

use super::scope::{Mount, rebase};

const KINDS: [ChangeKind; 3] = [DirCreate, DirRename, DirRestore];

/// What a subscriber knows of the last arrival of a mount.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Arrival {
    /// The time after which there may be an arrival that has not been passed on completely.
    pub look_since: Option<i64>,
    pub time: i64,
    /// The path until that time, if the mount had one.
    pub from: Option<String>,
    /// The cursor in the mount's files, while they are being passed on.
    pub cursor: Option<String>,
}

/// Returns the last commit after a time that brought a mount to its path, and the change that did.
/// `above` are the zones on the way to the mount.
#[compile_once]
pub(super) async fn find(
    tree: &ZoneClient,
    above: &[Mount],
    mount: &Mount,
    mut since: i64,
) -> Result<Option<(Record, Change)>> {
    let mut last = None;
    'zones: for zone in above.iter().rev() {
        let client = tree.clone().via(zone.via.clone());
        let mut request = ask!(ReadLog {
            kinds: KINDS.map(Into::into).to_vec(),
            since: Some(At::Time(Timestamp(since)).to_string().into()),
            newest_first: true,
            in_parts: true,
        });
        loop {
            let page = match client.call(request.clone()).await {
                // The log begins later.
                Err(why) if why.kind() == Kind::NotFound && request.since.is_some() => {
                    request.since = None;
                    continue;
                }
                page => page?,
            };
            for record in page.records {
                if record.time.0 <= since {
                    continue 'zones;
                }
                let mut record = Record::try_from(record)?;
                rebase(&mut record, &zone.path);
                if let Some(change) = coming(&record, &mount.path) {
                    (since, last) = (record.time.0, Some((record, change)));
                    continue 'zones;
                }
            }
            request.cursor = page.next;
            if request.cursor.is_none() {
                break;
            }
        }
    }
    Ok(last)
}

/// Selects the change that brought a mount to its path, as if it had been made to the mount point alone.
fn coming(record: &Record, path: &str) -> Option<Change> {
    let mut changes = record.changes.iter();
    let change = changes.rfind(|it| KINDS.contains(&it.kind) && is_within(path, &it.path))?;
    let rest = &path[change.path.len()..];
    Some(Change {
        path: path.to_owned(),
        old_path: change.old_path.as_deref().map(|old| [old, rest].concat()),
        ..change.clone()
    })
}
