//! Finds where mounts were earlier. A subzone can come and go between two surveys.

use std::collections::HashSet;

use nexus_api::{ReadLog, ask};
use nexus_dispatch::ZoneClient;
use nexus_dispatch::crossing::is_inaccessible;
use nexus_fs::ChangeKind::{DirDelete, DirRename};
use nexus_fs::{At, Record};
use nexus_kernel::{Kind, Result, Timestamp};
use nexus_macros::compile_once;

use super::scope::{Mount, Scope};
use crate::tree::{Point, Question, parsed};

/// Returns the mounts that the caller could see in a zone at a time, each with whether it is a subzone.
#[compile_once]
pub(super) async fn mounts_at(
    tree: &ZoneClient,
    zone: &Mount,
    time: i64,
) -> Result<Vec<(Mount, bool)>> {
    let points: Vec<Point> = match zone.ask(tree, Question::Points(time)).await {
        Err(why) if is_inaccessible(&why) => Vec::new(),
        answer => parsed(answer?)?,
    };
    let mounts = points.iter().map(|point| {
        let (path, via) = (
            zone.outer(&point.path),
            [&zone.via[..], &[point.ino]].concat(),
        );
        (Mount { path, via }, point.is_subzone)
    });
    Ok(mounts.collect())
}

/// Returns the subzones of a zone at every path in the scope that they have had since a time.
#[compile_once]
pub(super) async fn subzones_since(
    tree: &ZoneClient,
    scope: &Scope,
    zone: &Mount,
    since: i64,
) -> Result<HashSet<Mount>> {
    let mut found = HashSet::new();
    if !parsed::<bool>(zone.ask(tree, Question::HasSubzones).await?)? {
        return Ok(found);
    }
    let client = tree.clone().via(zone.via.clone());
    let mut request = ask!(ReadLog {
        kinds: vec![DirDelete.into(), DirRename.into()],
        since: Some(At::Time(Timestamp(since)).to_string().into()),
        in_parts: true,
    });
    // The present, and the moment before each move or removal.
    let mut times = vec![i64::MAX];
    loop {
        let page = match client.call(request.clone()).await {
            // The log begins later.
            Err(why) if why.kind() == Kind::NotFound && request.since.take().is_some() => continue,
            page => page?,
        };
        for record in page.records {
            let record = Record::try_from(record)?;
            let changes = record.changes.iter();
            let mut left = changes.map(|it| zone.outer(it.old_path.as_ref().unwrap_or(&it.path)));
            times.extend(
                left.any(|it| scope.reaches(&it))
                    .then_some(record.time.0 - 1),
            );
        }
        for time in std::mem::take(&mut times) {
            for (mount, is_subzone) in mounts_at(tree, zone, time).await? {
                if is_subzone && scope.reaches(&mount.path) {
                    found.insert(mount);
                }
            }
        }
        request.cursor = page.next;
        if request.cursor.is_none() {
            return Ok(found);
        }
    }
}
