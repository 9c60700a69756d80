//! Renames between a zone and its subzones.
//!
//! The node does that by path, and creates new inodes. The kernel goes on using the old numbers, so these
//! are pointed at the new inodes, and open files are opened again.

use std::collections::{HashMap, HashSet};

use nexus_kernel::{Kind, Outcome, Result};
use nexus_types::{DirEntry, Ino, Replace, Stat};

use super::file::Paused;
use super::table::InTransit;
use super::{Located, WithZones};
use crate::volume::{NO_PATHS, Name, RenameAcross, Volume, different_zones};

/// The number of entries that are read at once.
const PAGE: usize = 512;
/// No larger tree fits into one transaction of the node.
const ENTRIES_MAX: usize = 10_000;

/// The entries of each directory that moves. All numbers are the kernel's.
type Tree = HashMap<Ino, HashMap<String, Ino>>;

async fn next_page(
    volume: &dyn Volume,
    directory: Ino,
    earlier: &[DirEntry],
    details: bool,
) -> Result<Vec<DirEntry>> {
    volume
        .readdir(directory, earlier.last().map(DirEntry::name), PAGE, details)
        .await
}

async fn entries(volume: &dyn Volume, directory: Ino, details: bool) -> Result<Vec<DirEntry>> {
    let mut entries = Vec::new();
    while entries.len() <= ENTRIES_MAX {
        let page = next_page(volume, directory, &entries, details).await?;
        if page.is_empty() {
            break;
        }
        entries.extend(page);
    }
    Ok(entries)
}

/// Asks the node. The destination's volume is preferred, because the change then counts as its own, and the
/// kernel is not told to forget the new name.
async fn send(
    [source, target]: [&Located; 2],
    [from, to]: [&str; 2],
    mut rename: RenameAcross,
) -> Result<Option<Ino>> {
    let renamed = match target.volume.rename_across((target.ino, to), &rename).await {
        Err(error) if error.fact(NO_PATHS).is_some() => {
            rename.is_for_outermost = true;
            source
                .volume
                .rename_across((source.ino, from), &rename)
                .await
        }
        renamed => renamed,
    };
    // What has hard links, or is too large or too slow for a transaction, can still be copied.
    renamed.map_err(|error| match error.outcome() {
        Outcome::NotApplied if error.fact("zone_mount").or(error.fact("links")).is_some() => {
            different_zones().because(error)
        }
        _ => error,
    })
}

impl WithZones {
    pub(super) async fn rename_between(
        &self,
        [source, target]: [&Located; 2],
        [from, to]: [Name<'_>; 2],
        replace: Replace,
    ) -> Result<()> {
        let rename = self.by_paths(from, to, replace).await?;
        let transit = self.table.begin_transit();
        let top = source.volume.lookup((source.ino, from.1)).await?;
        let moved = self.table.shown(source.zone.as_deref(), top.ino)?;
        let (tree, inodes) = self.survey(source, top, &transit).await?;
        let mut files = self.table.open_files();
        files.retain(|file| inodes.contains(&file.ino));
        let mut paused = Vec::new();
        for file in &files {
            paused.push(file.pause().await?);
        }
        // This sends the changes that the volume has deferred.
        source.volume.revision().await?;
        paused.iter_mut().for_each(Paused::detach);
        match send([source, target], [from.1, to.1], rename).await {
            Ok(top) => {
                if let Err(error) = self.renumber(target, (to.1, top), moved, tree).await {
                    tracing::warn!(
                        ?error,
                        "cannot find the files that moved to another zone; programs must open them again"
                    );
                }
                for file in paused {
                    file.follow().await;
                }
                Ok(())
            }
            Err(error) => {
                if error.outcome() == Outcome::NotApplied {
                    paused.into_iter().for_each(Paused::stay);
                }
                Err(error)
            }
        }
    }

    async fn by_paths(
        &self,
        from: Name<'_>,
        to: Name<'_>,
        replace: Replace,
    ) -> Result<RenameAcross> {
        let ((from, left), (to, entered)) = (self.path_of(from).await?, self.path_of(to).await?);
        Ok(RenameAcross {
            from,
            to,
            replace,
            points: left.symmetric_difference(&entered).cloned().collect(),
            is_for_outermost: false,
        })
    }

    /// Returns the path of a name, and those of the mount points above it.
    pub(crate) async fn path_of(
        &self,
        (mut directory, name): Name<'_>,
    ) -> Result<(String, HashSet<String>)> {
        let mut above = Vec::new();
        while directory != Ino::ROOT {
            // A peer must not be able to lead the search round in a circle.
            if above.iter().any(|(ino, _)| *ino == directory) {
                return Err(different_zones());
            }
            let (parent, name) = match self.name_of(directory).await {
                Err(error) if error.kind() == Kind::PermissionDenied => {
                    return Err(different_zones().because(error));
                }
                found => found?,
            };
            above.push((std::mem::replace(&mut directory, parent), name));
        }
        let (mut path, mut points) = (String::new(), HashSet::new());
        for (ino, name) in above.iter().rev() {
            path.extend(["/", name.as_str()]);
            points.extend(self.table.is_point(*ino).then(|| path.clone()));
        }
        Ok((format!("{path}/{name}"), points))
    }

    async fn name_of(&self, directory: Ino) -> Result<(Ino, String)> {
        let (parent, mut page) = (self.parent_of(directory).await?, Vec::new());
        loop {
            page = next_page(self, parent, &page, false).await?;
            match page.iter().find(|entry| entry.ino == directory) {
                Some(entry) => return Ok((parent, entry.name().to_owned())),
                None if page.is_empty() => return Err(different_zones()),
                None => {}
            }
        }
    }

    /// Finds all that is going to move, and holds back the requests for it.
    async fn survey(
        &self,
        source: &Located,
        top: Stat,
        transit: &InTransit<'_>,
    ) -> Result<(Tree, HashSet<Ino>)> {
        let shown = |ino| self.table.shown(source.zone.as_deref(), ino);
        let (mut tree, mut inodes, mut waiting) = (Tree::new(), HashSet::new(), vec![top]);
        while let Some(stat) = waiting.pop() {
            let ino = shown(stat.ino)?;
            // The node refuses mounts, hard links and large trees, and knows whether they are safe to copy.
            if stat.mount || !inodes.insert(ino) || inodes.len() + waiting.len() > ENTRIES_MAX {
                break;
            }
            transit.add(ino);
            if stat.is_dir() {
                for entry in entries(&*source.volume, stat.ino, true).await? {
                    tree.entry(ino)
                        .or_default()
                        .insert(entry.name().to_owned(), shown(entry.ino)?);
                    waiting.extend(entry.stat);
                }
            }
        }
        Ok((tree, inodes))
    }

    /// Gives the kernel's numbers for `moved` and its tree to the inodes that have arrived under `name`.
    async fn renumber(
        &self,
        target: &Located,
        (name, top): (&str, Option<Ino>),
        moved: Ino,
        mut tree: Tree,
    ) -> Result<()> {
        let top = match top {
            Some(top) => top,
            None => target.volume.lookup((target.ino, name)).await?.ino,
        };
        let mut waiting = vec![(moved, top)];
        while let Some((known, new)) = waiting.pop() {
            self.table.note_arrival(known, (target.zone_id(), new));
            if let Some(names) = tree.remove(&known) {
                for entry in entries(&*target.volume, new, false).await? {
                    waiting.extend(names.get(entry.name()).map(|known| (*known, entry.ino)));
                }
            }
        }
        Ok(())
    }
}
