//! Lets an administrator erase everything that is, or has ever been, at a path.
//!
//! One commit removes the path, and further commits empty the files in batches. Names stay in
//! history, so repeating an interrupted erasure finds the same files.

use std::collections::{BTreeSet, HashSet};

use nexus_api::EraseReport;
use nexus_kernel::{Durability, Error, Op, Result, Revision};
use nexus_tree::Compiled;

use super::across_sites::Notice;
use super::across_zones::{EraseScope, never_existed};
use super::finding::{Found, Named, names_in, states};
use super::{Erased, Erasure, all, copies, is_open};
use crate::cleanup::deltas::Dependencies;
use crate::etag::Etag;
use crate::history::log::ChangeKind;
use crate::parts::Parts;
use crate::records::{kind_of, unreadable};
use crate::resolve::resolve;
use crate::session::Session;
use crate::steps::{ATTEMPTS_MAX, Step, TORN_MAX};
use crate::tx::Tx;
use crate::types::{At, FileKind, Ino, RemoveOptions};
use crate::view::View;
use crate::{keys, path};

/// The name of this operation in the operation log.
const OPERATION: &str = "erase";
/// The maximum number of inodes emptied in one commit.
pub(super) const BATCH: usize = 256;

/// What [`Session::erase_tree`] erased, or would erase.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TreeErasure {
    /// The report for the caller.
    pub report: EraseReport,
    /// The erased inodes and contents, for services that keep data derived from these files.
    pub erased: Erased,
    /// The paths that the files have had, as far as history records them.
    pub former_paths: BTreeSet<String>,
    /// The creation time of the oldest erased file, in nanoseconds.
    pub since: i64,
}

impl TreeErasure {
    /// The maximum number of paths in each list of a report.
    pub const LISTED_MAX: usize = 1_000;
}

impl Session {
    /// Removes a file or directory, and empties every state of every file that is or was there, in
    /// history, snapshots, forks and the operation log. The files' metadata is erased too. A file
    /// that was moved away and still exists is not erased. Call
    /// [`scrub_stores`](Self::scrub_stores) afterwards to remove the contents from disk.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` if the caller is an agent or not an administrator, `NotFound` if
    /// history has no record of the path, `Unsupported` in an attached store, and `Conflict` if one
    /// of the files is open.
    pub fn erase_tree<'a>(&'a self, path: &'a str, dry_run: bool) -> Compiled<'a, TreeErasure> {
        Box::pin(async move {
            let scope = EraseScope::Path(path::normalize(path)?.to_owned());
            self.erase_scope(&scope, dry_run).await
        })
    }

    /// Works like [`erase_tree`](Self::erase_tree), for this zone's share of an erasure.
    #[doc(hidden)]
    pub fn erase_scope<'a>(
        &'a self,
        scope: &'a EraseScope,
        dry_run: bool,
    ) -> Compiled<'a, TreeErasure> {
        Box::pin(async move { self.erase_except(scope, &BTreeSet::new(), dry_run).await })
    }

    /// Erases a scope without the inodes in `kept`, which live on in other zones.
    #[doc(hidden)]
    pub fn erase_except<'a>(
        &'a self,
        scope: &'a EraseScope,
        kept: &'a BTreeSet<u64>,
        dry_run: bool,
    ) -> Compiled<'a, TreeErasure> {
        Box::pin(async move {
            self.caller.administer().await?;
            if !dry_run {
                self.refuse_agent("erase a path")?;
            }
            let lock = match dry_run {
                true => None,
                false => self.lock_out_other_sites().await?,
            };
            let notice = |paths: &[String]| {
                lock.is_some().then(|| Notice {
                    paths: paths.to_vec(),
                    kept: kept.iter().copied().collect(),
                    inodes: Vec::new(),
                    time: self.now().0,
                })
            };
            let view = self.zone.view(At::Latest).await?;
            let mut found = self.find_to_erase(scope, kept).await?;
            let mut revision = self.zone.revision().await?;
            match scope {
                EraseScope::Path(path) if found.top.is_none() => return Err(never_existed(path)),
                EraseScope::Path(path) if !dry_run => {
                    let paths = std::slice::from_ref(path);
                    revision = self
                        .remove_to_erase(paths, found.top.as_ref(), notice(paths))
                        .await?;
                    // Other writers may have added files before the removal.
                    found = Found::at(view, path, Revision(revision.0 - 1), kept).await?;
                }
                EraseScope::Entries(path) if !dry_run => {
                    for paths in removable_in(view, path).await?.chunks(BATCH) {
                        revision = self.remove_to_erase(paths, None, notice(paths)).await?;
                    }
                    found = Found::at(view, path, revision, kept).await?;
                }
                _ => {}
            }
            let mut erasure = describe(view, &found, revision).await?;
            erasure.report.dry_run = dry_run;
            if !dry_run {
                self.empty_all(&found).await?;
            }
            erasure.former_paths = self.erase_in_log(&found.files, dry_run).await?;
            if let Some(path) = scope
                .path()
                .or(erasure.former_paths.first().map(String::as_str))
            {
                erasure.report.out_of_reach = self
                    .uploads_holding(path, &erasure.former_paths, TreeErasure::LISTED_MAX)
                    .await?;
            }
            self.erase_queues(&found.others, &mut erasure.report)
                .await?;
            Ok(erasure)
        })
    }

    /// Finds the files in a scope, and checks that they can be erased.
    pub(super) fn find_to_erase<'a>(
        &'a self,
        scope: &'a EraseScope,
        kept: &'a BTreeSet<u64>,
    ) -> Compiled<'a, Found> {
        Box::pin(async move {
            let view = self.zone.view(At::Latest).await?;
            if let EraseScope::Path(path) = scope {
                check_path(view, path).await?;
            }
            let found = match scope {
                EraseScope::Path(path) | EraseScope::Entries(path) | EraseScope::History(path) => {
                    Found::at(view, path, self.zone.revision().await?, kept).await?
                }
                EraseScope::Files(files) => Found::among(view, files).await?,
            };
            let mut files = found.files.iter();
            if let Some((_, open)) = files.find(|(ino, _)| self.zone.handles.is_open(**ino)) {
                return Err(is_open().with("path", open));
            }
            Ok(found)
        })
    }

    /// Removes the paths and records the erasure in the operation log. A path that no longer exists is
    /// recorded as the removal of `last`.
    pub(super) async fn remove_to_erase(
        &self,
        paths: &[String],
        last: Option<&Named>,
        notice: Option<Notice>,
    ) -> Result<Revision> {
        'attempts: for attempt in 0..ATTEMPTS_MAX {
            let mut tx = Tx::begin(&self.caller, attempt);
            for path in paths {
                let place = tx.resolve(path, false).await?;
                if place.links.is_empty() && place.found().is_ok() {
                    let remove = Step::Remove {
                        path: path.clone(),
                        options: RemoveOptions {
                            recursive: true,
                            ..RemoveOptions::default()
                        },
                        only_directory: false,
                    };
                    match remove.apply(&mut tx).await {
                        Err(_) if tx.is_torn() && attempt < TORN_MAX => continue 'attempts,
                        removed => drop(removed?),
                    }
                } else if let Some(top) = last {
                    let kind = match kind_of(top.dentry.kind)? {
                        FileKind::Directory => ChangeKind::DirDelete,
                        _ => ChangeKind::FileDelete,
                    };
                    tx.note(kind, path, top.dentry.ino, top.parent).file_kind = top.dentry.kind;
                }
            }
            if let Some(notice) = &notice {
                tx.also(notice.write());
            }
            // A transaction without any operation is not committed.
            tx.also(Op::Delete(keys::ROOM.into()));
            tx.as_operation(OPERATION, Vec::new());
            if let Some(committed) = tx.commit(Durability::Sync).await? {
                return Ok(committed.revision);
            }
        }
        Err(contended().with("path", &paths[0]))
    }

    pub(super) async fn empty_all(&self, found: &Found) -> Result<()> {
        let inodes: Vec<u64> = found.files.keys().chain(&found.others).copied().collect();
        for batch in inodes.chunks(BATCH) {
            let mut rest = Parts::new(batch);
            while let Some(inodes) = rest.next() {
                match self.empty_together(found, inodes).await {
                    Ok(()) => rest.done(),
                    Err(error) => rest.smaller(error)?,
                }
            }
        }
        Ok(())
    }

    async fn empty_together(&self, found: &Found, inodes: &[u64]) -> Result<()> {
        for attempt in 0..ATTEMPTS_MAX {
            // Bypass the cache, because a stale state would decrement its content's reference count
            // twice.
            let mut tx = Tx::begin(&self.caller, attempt + 1);
            tx.explain_too_large(
                "a file has too many versions to erase in one commit; let a retention policy remove the older ones, and erase it again",
            );
            let (collecting, mut erasure) = (tx.collecting().await?, Erasure::default());
            for ino in inodes {
                if let Some(path) = found.files.get(ino) {
                    if self.zone.handles.is_open(*ino) {
                        return Err(is_open().with("path", path));
                    }
                    erasure.empty(&mut tx, *ino).await?;
                }
                drop_metadata(&mut tx, *ino).await?;
                self.zone.retention.note_erasure(*ino);
            }
            erasure.released.into_ops().for_each(|op| tx.also(op));
            tx.guard_against_collection(collecting);
            // Force a retry of any transaction that has read a state but not yet committed, such as
            // an undo or a write in a fork.
            tx.moves_directory();
            tx.makes_room();
            if tx.commit(Durability::Sync).await?.is_some() {
                return Ok(());
            }
        }
        Err(contended())
    }
}

fn contended() -> Error {
    Error::conflict("the files kept being changed by other writers; erase the path again")
}

/// Returns the paths whose removal leaves only the mount points in a directory, and the ways to them.
async fn removable_in(view: View<'_>, path: &str) -> Result<Vec<String>> {
    let top = resolve(&view, path, false).await?.found()?.ino;
    let mounts = view.mounts_in(&[top]).await?;
    let kept: HashSet<u64> = mounts.into_iter().flat_map(|(_, chain)| chain).collect();
    let (mut paths, mut pending) = (Vec::new(), vec![(path.to_owned(), top)]);
    while let Some((directory, ino)) = pending.pop() {
        for name in names_in(view, ino).await? {
            let path = path::join(&directory, &name);
            match view.dentry(ino, &name).await? {
                Some((dentry, _)) if kept.contains(&dentry.ino) => pending.push((path, dentry.ino)),
                _ => paths.push(path),
            }
        }
    }
    Ok(paths)
}

async fn check_path(view: View<'_>, path: &str) -> Result<()> {
    if path == "/" {
        return Err(Error::invalid(
            "the root directory cannot be erased; erase its entries, or destroy the zone",
        ));
    }
    let place = resolve(&view, path, false).await?;
    match place.links.first() {
        Some(link) => Err(Error::invalid(
            "this path leads through a symbolic link, which erase does not follow; give the real path",
        )
        .with("link", &link.path)
        .with("real_path", &place.path)),
        None => Ok(()),
    }
}

/// Deletes the custom metadata and tags of an inode, with their history.
async fn drop_metadata(tx: &mut Tx<'_>, ino: u64) -> Result<()> {
    let range = keys::all_metadata(ino);
    for row in all(tx.view(), range.clone()).await? {
        let key = str::from_utf8(&row.key[range.start.len()..]);
        let key = key.map_err(|_| unreadable("metadata key"))?;
        tx.also(Op::Delete(keys::metadata_index(key, ino)));
    }
    tx.also(Op::DeleteRange(range));
    tx.also(Op::DeleteRange(keys::all_metadata_history(ino)));
    Ok(())
}

/// Summarises the contents of the files, and lists the other files that hold the same contents.
pub(super) async fn describe(
    view: View<'_>,
    found: &Found,
    revision: Revision,
) -> Result<TreeErasure> {
    let (mut report, mut contents) = (EraseReport::default(), HashSet::<Etag>::new());
    let (mut since, mut stored) = (i64::MAX, Dependencies::default());
    for ino in found.files.keys() {
        let mut states = states(view, *ino).await?;
        since = states
            .iter()
            .fold(since, |since, state| since.min(state.created));
        states.retain(|state| state.size > 0);
        states.dedup_by_key(|state| state.written_version());
        for state in states {
            report.versions += 1;
            report.bytes += state.size;
            contents.extend(state.content_etag()?);
            stored.add_content(&view, &state).await?;
        }
    }
    let paths: BTreeSet<&String> = found.files.values().collect();
    let mut copies = copies::of(
        view,
        &found.files,
        &contents,
        &stored,
        TreeErasure::LISTED_MAX,
    )
    .await?;
    copies.extend(found.elsewhere.iter().cloned());
    report.files = found.files.len() as u64;
    report.paths = paths
        .into_iter()
        .take(TreeErasure::LISTED_MAX)
        .cloned()
        .collect();
    report.copies = copies.into_iter().take(TreeErasure::LISTED_MAX).collect();
    Ok(TreeErasure {
        report,
        erased: Erased {
            revision,
            inodes: found.files.keys().copied().map(Ino).collect(),
            contents: contents.into_iter().collect(),
        },
        former_paths: BTreeSet::new(),
        since,
    })
}
