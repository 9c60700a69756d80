//! Finds the files of the origin from which the update of a fork has brought lines.

use nexus_kernel::{Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::helpers::none_if;

use crate::cache::CachedInode;
use crate::history::authorship::author;
use crate::history::identity::before;
use crate::history::versions::{Found, Walk};
use crate::session::Session;
use crate::types::At;
use crate::view::View;

/// The number of earlier saves whose names and inodes are looked up in the origin.
const SAVES_MAX: usize = 1_000;

/// If an update made a save, returns the files that it may have merged, each with the revision to read.
/// It checks no permissions.
#[compile_once]
pub(super) async fn sources(
    system: &Session,
    save: &Found,
) -> Result<Option<Vec<(u64, Revision)>>> {
    let (view, revision) = (system.view(At::Latest).await?, save.state.since);
    let Some(part) = view.part(save.ino).await? else {
        return Ok(None);
    };
    let epoch = view.as_of(revision).epoch(&part).await?;
    if epoch.since != revision || epoch.since == part.since {
        return Ok(None);
    }
    let record = save.state.record.clone();
    let state = CachedInode { record, revision };
    let origin = view.as_of(epoch.base);
    let known = counterparts(&origin, part.fork(), save).await;
    let mut found = none_if(Kind::NotFound, known)?.unwrap_or_default();
    // The fork may have given the file both another name and another inode.
    let mut walk = Walk::new(system, save.ino, &state);
    for _ in 0..SAVES_MAX {
        if !found.is_empty() {
            break;
        }
        let Some(older) = walk.next_save().await? else {
            break;
        };
        let known = counterparts(&origin, part.fork(), &older).await;
        found = none_if(Kind::NotFound, known)?.unwrap_or_default();
    }
    let mut sources = Vec::from_iter(found.into_iter().map(|ino| (ino, epoch.base)));
    // If the update has replaced the fork's inode, the walk does not reach the fork's own saves.
    let (at, record) = (before(revision), &save.state.record);
    let named = view.as_of(at).dentry(record.parent, &record.name).await;
    if let Some((own, _)) = none_if(Kind::NotFound, named)?.flatten()
        && own.ino != save.ino
    {
        sources.push((own.ino, at));
    }
    Ok(Some(sources))
}

/// If an update made a save by merging two contents, returns who wrote the origin's. The file itself keeps the
/// fork's author, whose work its next merge takes. It checks no permissions.
#[compile_once]
pub(crate) async fn origin_author(system: &Session, save: &Found) -> Result<Option<String>> {
    let Some(mut files) = sources(system, save).await? else {
        return Ok(None);
    };
    files.push((save.ino, before(save.state.since)));
    let (view, mut authors) = (system.view(At::Latest).await?, Vec::new());
    for (ino, at) in files {
        let state = view.as_of(at).inode(ino).await;
        let Some(state) = none_if(Kind::NotFound, state)?.flatten() else {
            continue;
        };
        if state.record.etag == save.state.record.etag {
            return Ok(None);
        }
        authors.push(author(&state.record).to_owned());
    }
    Ok(authors.into_iter().next())
}

/// Returns the files of the origin that have the name or the inode of a save.
#[compile_once]
async fn counterparts(origin: &View<'_>, fork: u64, save: &Found) -> Result<Vec<u64>> {
    let record = &save.state.record;
    let mut numbers = [record.parent, save.ino];
    for ino in &mut numbers {
        let part = View::latest(origin.tree).part(*ino).await?;
        if let Some(part) = part.filter(|it| it.fork() == fork) {
            *ino = part.source_of(*ino);
        }
    }
    let [parent, ino] = numbers;
    let named = origin.dentry(parent, &record.name).await?;
    let named = named.map(|(entry, _)| entry.ino).filter(|it| *it != ino);
    let mut files = Vec::new();
    for ino in [named, Some(ino)].into_iter().flatten() {
        let state = origin.inode(ino).await?;
        if state.is_some_and(|it| it.record.kind == record.kind && it.record.links > 0) {
            files.push(ino);
        }
    }
    Ok(files)
}
