//! Finds the entries that a merge makes readable by more people, because the fork has moved, linked or copied
//! them out of a restricted directory, or has a restriction that the target lacks or has moved away from, or creates
//! a directory at the former path of a restricted one. A copy is known by its lineage.

use std::collections::HashMap;

use nexus_api::NewReaders;
use nexus_kernel::{Freshness, Result, Scan};
use nexus_service_api::Target;

use super::apply::{Addition, Destination, Placement};
use super::in_place::InPlaceAction;
use super::new_entry::NewEntryKind;
use super::places::{DirectoryRef, Location};
use super::plan::Plan;
use super::sides::Sides;
use crate::forks::part_of;
use crate::history::lineage::{DerivedRecord, SourceKind};
use crate::path::is_within;
use crate::tx::Tx;
use crate::types::Ino;
use crate::{keys, records};

/// The number of a file's latest lineage records that are searched for a copy.
const RECORDS_MAX: usize = 100;
/// The number of copies of copies that are followed.
const COPIES_MAX: usize = 8;

/// A path, and the inodes whose roles apply to it.
type Place = (String, Vec<u64>);

/// Returns the entries of a plan that gain readers, ordered by path. The plan must not have been applied to `tx`.
pub(super) async fn of(plan: &Plan, tx: &Tx<'_>, sides: &Sides<'_>) -> Result<Vec<NewReaders>> {
    let (mut made, mut found) = (HashMap::new(), Vec::new());
    for placement in &plan.placements {
        if let Placement::Make { ino, at, .. } = placement {
            made.insert(*ino, at);
            found.extend(Box::pin(tx.reopened_by(&at.path())).await?);
        }
    }
    for placement in &plan.placements {
        if let Placement::Move { from, to } = placement {
            let (from, mut to) = (place(tx, from).await?, new_place(tx, &made, to).await?);
            // The inode keeps the roles that were granted on it.
            to.1.extend(from.1.last().copied());
            found.extend(compare(sides, &from, to).await?);
        }
    }
    for Addition { at, made: entry } in &plan.additions {
        tx.caller.check_may_continue()?;
        let NewEntryKind::File { source, .. } = &entry.what else {
            continue;
        };
        let path = match at {
            Destination::Location(at) => at.path(),
            Destination::Path(path) => path.clone(),
        };
        let Some(from) = original(sides, source.ino, plan.links.contains(&path)).await? else {
            continue;
        };
        let to = match at {
            Destination::Location(at) => new_place(tx, &made, at).await?,
            Destination::Path(path) => place(tx, path).await?,
        };
        found.extend(compare(sides, &from, to).await?);
    }
    for change in &plan.in_place_changes {
        let ino = match &change.act {
            InPlaceAction::Write { source, .. } => source.ino,
            InPlaceAction::Replace(entry) => entry.origin,
            _ => continue,
        };
        let is_link = plan.links.contains(&change.path);
        // An earlier merge may have brought the copy, so later edits of it are not reported.
        if let Some(from) = original(sides, ino, is_link).await?
            && has_content_of(sides, ino, &from).await?
        {
            let to = place(tx, &change.path).await?;
            found.extend(compare(sides, &from, to).await?);
        }
    }
    let fork = (sides.fork_path.clone(), sides.fork_chain.clone());
    let is_changed = |top: &str| plan.changes.iter().any(|it| is_within(&it.path, top));
    found.extend(of_restricted(tx, sides, fork, &sides.target.path, is_changed).await?);
    if !plan.changes.is_empty() {
        found.extend(of_moved_origin(sides).await?);
    }
    found.sort_by(|a: &NewReaders, b| a.path.cmp(&b.path));
    found.dedup_by(|a, b| a.path == b.path && a.readers == b.readers);
    Ok(found)
}

/// Returns the target with the readers that the fork lacks, and that a move has given to the origin since it was forked.
async fn of_moved_origin(sides: &Sides<'_>) -> Result<Option<NewReaders>> {
    let fork = (sides.fork_path.clone(), sides.fork_chain.clone());
    let target = (sides.target.path.clone(), sides.target.chain.clone());
    if sides.part.record.is_run_fork() || sides.target.sibling.is_some() {
        return Ok(None);
    }
    let Some(mut found) = compare(sides, &fork, target.clone()).await? else {
        return Ok(None);
    };
    let then = sides.view.as_of(sides.part.since);
    let Some(mut former) = then.path_of(sides.target.ino).await? else {
        return Ok(None);
    };
    // After a split, the mount point has the origin's roles.
    former.1.pop();
    former.1.push(sides.top_of_target());
    let gained = compare(sides, &former, target).await?;
    let gained = gained.map(|it| it.readers).unwrap_or_default();
    found.readers.retain(|reader| gained.contains(reader));
    Ok((!found.readers.is_empty()).then_some(found))
}

/// Returns the paths below `to` that are `wanted`, and have more readers than the restricted directories of the same
/// names below `from`. A run fork has the roles of its origin, so it has no such paths.
pub(super) async fn of_restricted(
    tx: &Tx<'_>,
    sides: &Sides<'_>,
    (from, inodes): Place,
    to: &str,
    wanted: impl Fn(&str) -> bool + Sync,
) -> Result<Vec<NewReaders>> {
    let mut found = Vec::new();
    if sides.part.record.is_run_fork() {
        return Ok(found);
    }
    let (path, inodes) = (from.as_str(), inodes.as_slice());
    let authorizer = &sides.view.tree.authorizer;
    for source in authorizer.restricted_below(Target { path, inodes }).await? {
        let rest = source.0.strip_prefix(from.trim_end_matches('/'));
        let path = format!("{}{}", to.trim_end_matches('/'), rest.unwrap_or_default());
        if wanted(&path) {
            let inodes = nearest_chain(tx, &path).await?;
            found.extend(compare(sides, &source, (path, inodes)).await?);
        }
    }
    Ok(found)
}

/// Returns the inodes along the part of a path that exists.
async fn nearest_chain(tx: &Tx<'_>, path: &str) -> Result<Vec<u64>> {
    let mut chain = vec![Ino::ROOT.0];
    for name in path.split('/').filter(|name| !name.is_empty()) {
        let Some((entry, _)) = tx.view().dentry(chain[chain.len() - 1], name).await? else {
            break;
        };
        chain.push(entry.ino);
    }
    Ok(chain)
}

async fn place(tx: &Tx<'_>, path: &str) -> Result<Place> {
    let chain = tx.resolve(path, false).await?.chain.to_vec();
    Ok((path.to_owned(), chain))
}

/// Returns the place of a new name. A directory in `made` has no roles, whatever has its path at present.
async fn new_place(tx: &Tx<'_>, made: &HashMap<u64, &Location>, at: &Location) -> Result<Place> {
    let mut directory = &at.directory;
    while let DirectoryRef::New(ino) = directory.is
        && let Some(above) = made.get(&ino)
    {
        directory = &above.directory;
    }
    Ok((at.path(), place(tx, &directory.path).await?.1))
}

/// Returns the present place of the file that a file of the fork is a copy of or, with `is_link`, a hard link to.
async fn original(sides: &Sides<'_>, mut ino: u64, is_link: bool) -> Result<Option<Place>> {
    if is_link && let Some(found) = present_place(sides, ino).await? {
        return Ok(Some(found));
    }
    for _ in 0..COPIES_MAX {
        let Some(source) = copied_from(sides, ino).await? else {
            break;
        };
        if let Some(found) = present_place(sides, source).await? {
            return Ok(Some(found));
        }
        ino = source;
    }
    Ok(None)
}

/// Returns the place of an inode outside the fork, or of the counterpart of one inside it.
async fn present_place(sides: &Sides<'_>, ino: u64) -> Result<Option<Place>> {
    let part = sides.view.tree.part(part_of(ino)).await?;
    let outside = match part.is_some_and(|it| it.fork() == sides.part.fork()) {
        true => Box::pin(sides.counterpart(ino)).await?,
        false => Some(ino),
    };
    match outside {
        Some(ino) => sides.view.path_of(ino).await,
        None => Ok(None),
    }
}

/// Returns the inode that was last copied to a file.
async fn copied_from(sides: &Sides<'_>, ino: u64) -> Result<Option<u64>> {
    let scan = Scan::backward(keys::derivations_until(ino, sides.merged), RECORDS_MAX);
    let store = &sides.view.tree.metastore;
    for entry in store.scan(scan, Freshness::Linearizable).await?.entries {
        let derived: DerivedRecord = records::decode(entry.value.bytes)?;
        for source in derived.sources {
            if source.ino != 0 && source.source_kind()? == SourceKind::Copy {
                return Ok(Some(source.ino));
            }
        }
    }
    Ok(None)
}

async fn has_content_of(sides: &Sides<'_>, ino: u64, (_, chain): &Place) -> Result<bool> {
    let Some(original) = chain.last().copied() else {
        return Ok(false);
    };
    let copy = sides.theirs().inode(ino).await?;
    let both = copy.zip(sides.view.inode(original).await?);
    Ok(both.is_some_and(|(copy, original)| copy.record.etag == original.record.etag))
}

async fn compare(sides: &Sides<'_>, from: &Place, to: Place) -> Result<Option<NewReaders>> {
    let [before, after] = [from, &to].map(|(path, inodes)| Target { path, inodes });
    let authorizer = &sides.view.tree.authorizer;
    let readers = authorizer.new_readers(before, after).await?;
    let path = to.0;
    Ok((!readers.is_empty()).then_some(NewReaders { path, readers }))
}
