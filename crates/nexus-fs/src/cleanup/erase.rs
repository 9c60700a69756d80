//! Erasure: removes a file together with every content that it has ever had.
//!
//! The file's states stay in history as states of an empty file. The operation log, undo, snapshots
//! and forks therefore keep their structure, but none of them can reveal the content.
//! [`Session::erase`] erases one file for a caller who may delete it. [`trees`] lets an
//! administrator erase everything that has ever been at a path.

use std::collections::{BTreeSet, HashSet};

use nexus_kernel::{Durability, Entry, Error, KeyRange, Op, Result, Revision};
use nexus_service_api::Action;
use nexus_tree::Compiled;

use crate::cleanup::deltas::Dependencies;
use crate::cleanup::retention::Released;
use crate::content::blob_key;
use crate::etag::Etag;
use crate::forks::{in_part, part_of};
use crate::history::handover::Handovers;
use crate::history::log::ChangeKind;
use crate::records::{self, DentryRecord, Ended, InodeRecord, kind_of, place};
use crate::resolve::not_found;
use crate::session::Session;
use crate::steps::{ATTEMPTS_MAX, Step, TORN_MAX};
use crate::tx::Tx;
use crate::types::{At, FileKind, Ino, RemoveOptions};
use crate::view::View;
use crate::{keys, path};

mod across_sites;
mod across_zones;
mod copies;
mod finding;
mod marks;
mod notices;
mod permission;
mod scrub;
mod trees;

pub use across_zones::{ErasePlan, EraseScope, Origins, Trace, Traces, never_existed};

pub use notices::EraseNotice;
use permission::Contributions;
pub use trees::TreeErasure;

/// The number of rows read at a time.
const PAGE: usize = 500;
/// The name of this operation in the operation log.
const OPERATION: &str = "forget";

/// The result of an erasure.
#[derive(Clone, Debug)]
pub struct Erased {
    /// The revision of the erasure's commit.
    pub revision: Revision,
    /// The erased inodes: the file, the files that it replaced, and their counterparts in forks.
    pub inodes: Vec<Ino>,
    /// The etags of the erased contents.
    pub contents: Vec<Etag>,
}

impl Session {
    /// Removes a file and, in the same commit, empties all its states in history, snapshots and
    /// forks, even pinned ones. Deleted files that previously had the same name are erased too,
    /// even if no file has the name now. The contents are then deleted from the store, unless a
    /// copy still uses them.
    ///
    /// Erasure overrides the guarantees of history. The file must therefore always have been below
    /// one of `directories`, at paths where the caller may delete. Only an administrator may pass
    /// `None`. An agent erases only what it wrote alone. With `directories`, the system erases a
    /// file that an agent has changed only if that agent could.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` if the file has been elsewhere or is inherited by a fork from its
    /// origin, `Unsupported` in an attached store, and `Conflict` if the file is open or its etag
    /// differs from `if_match`. Otherwise fails as [`remove`](Self::remove) does.
    pub fn erase<'a>(
        &'a self,
        path: &'a str,
        directories: Option<&'a [String]>,
        if_match: Option<Etag>,
    ) -> Compiled<'a, Erased> {
        Box::pin(async move {
            if directories.is_none() {
                self.caller.administer().await?;
            }
            let lock = self.lock_out_other_sites().await?;
            for attempt in 0..ATTEMPTS_MAX {
                // Bypass the cache, because a stale state would decrement its content's reference
                // count twice.
                let mut tx = Tx::begin(&self.caller, attempt + 1);
                let erasure = match self
                    .prepare_erasure(&mut tx, path, directories, if_match)
                    .await
                {
                    Err(_) if tx.is_torn() && attempt < TORN_MAX => continue,
                    // Retention has just removed a revision at which the bounds were checked.
                    Err(error) if error.fact("oldest_readable").is_some() && attempt < TORN_MAX => {
                        continue;
                    }
                    erasure => erasure?,
                };
                if lock.is_some() {
                    let notice = across_sites::Notice {
                        inodes: erasure.inodes.iter().copied().collect(),
                        ..across_sites::Notice::default()
                    };
                    tx.also(notice.write());
                }
                if let Some(committed) = tx.commit(Durability::Sync).await? {
                    if let Err(error) = self.drop_contents(&erasure.stored).await {
                        tracing::warn!(%error, "could not delete erased contents; they stay in the store until \
                             the next gc");
                    }
                    let inodes = erasure.inodes.into_iter().map(Ino).collect();
                    return Ok(Erased {
                        revision: committed.revision,
                        inodes,
                        contents: erasure.contents.into_iter().collect(),
                    });
                }
            }
            Err(
                Error::conflict("the file kept being changed by other writers; try again")
                    .with("path", path),
            )
        })
    }

    async fn prepare_erasure(
        &self,
        tx: &mut Tx<'_>,
        path: &str,
        directories: Option<&[String]>,
        if_match: Option<Etag>,
    ) -> Result<Erasure> {
        let collecting = tx.collecting().await?;
        let mut files = self.remove_permanently(tx, path, if_match).await?;
        let parts = parts(tx.view()).await?;
        let (mut erasure, mut seen) = (Erasure::default(), HashSet::new());
        let mut contributions = Contributions::default();
        let was_split = !Handovers::of(tx.view()).await?.all.is_empty();
        let refused = |error: Error| error.with("path", path);
        while let Some((file, is_named)) = files.pop() {
            // An undo or a move has made this a separate, live file.
            if !seen.insert(file) || !is_named && tx.inode(file).await?.is_some() {
                continue;
            }
            for ino in parts.iter().map(|part| in_part(*part, file)) {
                if self.zone.handles.is_open(ino) {
                    return Err(refused(is_open()));
                }
                let (states, earlier) = erasure.empty(tx, ino).await?;
                if states.iter().any(|(state, _)| state.external.is_some()) {
                    return Err(is_mounted());
                }
                // A fork's part has a higher number than the parts that it was created from.
                if part_of(ino) < part_of(file) && !states.is_empty() {
                    return Err(refused(Error::denied(
                        "this fork inherits the file from its origin; forget the file \
                         there, which also erases it in the forks",
                    )));
                }
                contributions.add(file, &states);
                if ino == file {
                    self.zone.retention.note_erasure(ino);
                    if let Some((state, _)) = states.first().filter(|_| was_split) {
                        tx.also(
                            EraseNotice::new(ino, state.created, directories.is_some()).write(),
                        );
                    }
                    files.extend(earlier.into_iter().map(|earlier| (earlier, false)));
                    self.check_bounds(tx.view(), ino, &states, directories)
                        .await
                        .map_err(refused)?;
                }
            }
        }
        self.check_authors(&contributions, directories.is_some())
            .await
            .map_err(refused)?;
        std::mem::take(&mut erasure.released)
            .into_ops()
            .for_each(|op| tx.also(op));
        tx.guard_against_collection(collecting);
        // Force a retry of any transaction that has read a state but not yet committed, such as an
        // undo or a write in a fork.
        tx.moves_directory();
        tx.as_operation(OPERATION, Vec::new());
        tx.makes_room();
        Ok(erasure)
    }

    /// Removes the file at `path`. Returns the files that previously had the name, followed by the
    /// current file, which is marked with `true`.
    async fn remove_permanently(
        &self,
        tx: &mut Tx<'_>,
        path: &str,
        if_match: Option<Etag>,
    ) -> Result<Vec<(u64, bool)>> {
        let place = tx.resolve(path, false).await?;
        tx.permit(Action::Delete, &place).await?;
        if place.kind().is_some_and(|kind| kind != FileKind::File) {
            return Err(Error::wrong_type(
                "only files can be forgotten; name each file separately",
            )
            .with("path", path));
        }
        // For a missing path, the chain of inodes ends at the nearest existing directory.
        let parent = path::names(&place.path)
            .count()
            .checked_sub(1)
            .and_then(|depth| place.chain.get(depth));
        let (&parent, (_, name)) = parent
            .zip(path::split(&place.path))
            .ok_or_else(|| not_found(path))?;
        let mut files = Vec::new();
        for row in all(
            tx.view(),
            keys::dentry_history_after(parent, name, Revision::ZERO),
        )
        .await?
        {
            let was: DentryRecord =
                records::decode(records::decode::<Ended>(row.value.bytes)?.into_known())?;
            if was.ino != 0
                && kind_of(was.kind)? == FileKind::File
                && tx.inode(was.ino).await?.is_none()
            {
                files.push((was.ino, false));
            }
        }
        match (place.found(), files.last()) {
            (Ok(dentry), _) => {
                Step::Remove {
                    path: path.to_owned(),
                    options: RemoveOptions {
                        if_match,
                        ..RemoveOptions::default()
                    },
                    only_directory: false,
                }
                .apply(tx)
                .await?;
                files.push((dentry.ino, true));
            }
            (Err(_), Some((last, _))) if if_match.is_none() => {
                _ = tx.note(ChangeKind::FileDelete, &place.path, *last, parent);
            }
            (Err(missing), _) => return Err(missing),
        }
        Ok(files)
    }

    /// Deletes the erased contents from the object store. A content that a writer is using stays
    /// until the next garbage collection.
    async fn drop_contents(&self, stored: &HashSet<(Etag, u32)>) -> Result<()> {
        if stored.is_empty() {
            return Ok(());
        }
        let has_parts = stored.iter().any(|(_, place)| *place != place::BLOB);
        let _paused = match has_parts {
            true => Some(self.zone.content.pause_consolidations().await),
            false => None,
        };
        let view = self.zone.view(At::Latest).await?;
        let mut dependencies = Dependencies::default();
        for content in stored {
            dependencies.add(&view, *content).await?;
        }
        let mut blobs = dependencies.blobs(&view).await?;
        if has_parts {
            // A consolidation may have stored a version under a manifest that nothing refers to.
            self.release_unused(|chunk| blobs.push(chunk)).await?;
        }
        for blob in blobs {
            self.collect(blob, false).await?;
            self.zone.content.objects.purge(&blob_key(&blob)).await?;
        }
        Ok(())
    }
}

/// The first and the last revision in which a state was current.
type Lifetime = (Revision, Revision);

#[derive(Default)]
struct Erasure {
    inodes: BTreeSet<u64>,
    contents: HashSet<Etag>,
    /// The erased contents that are in the object store, each with its storage layout.
    stored: HashSet<(Etag, u32)>,
    released: Released,
}

impl Erasure {
    /// Empties every state of an inode. Returns the states as they were stored, and the files that
    /// the inode replaced.
    async fn empty(
        &mut self,
        tx: &mut Tx<'_>,
        ino: u64,
    ) -> Result<(Vec<(InodeRecord, Lifetime)>, Vec<u64>)> {
        let algorithm = tx.tree().content.algorithm();
        let (mut states, mut earlier) = (Vec::new(), Vec::new());
        if !self.inodes.insert(ino) {
            return Ok((states, earlier));
        }
        // Read the live row before the history, so that a change in between fails this row's guard.
        let live = finding::unless_collected(tx.erase(ino).await)?;
        for row in all(tx.view(), keys::inode_history_of(ino)).await? {
            let ended: Ended = records::decode(row.value.bytes)?;
            let held = (
                Revision(ended.since),
                Revision(keys::last_number(&row.key) - 1),
            );
            let is_kept = ended.collected().is_none();
            let state: InodeRecord = records::decode(ended.into_known())?;
            earlier.extend(state.follows.map(|replaced| replaced.ino));
            if is_kept {
                let emptied = Ended::new(held.0, records::encode(&state.emptied(algorithm)));
                tx.also(Op::Put(row.key, records::encode(&emptied)));
                states.push((state, held));
            }
        }
        if let Some((live, since)) = live {
            earlier.extend(live.follows.map(|replaced| replaced.ino));
            states.push((live, (since, tx.tree().revision().await?)));
        }
        // A content has one reference for each version that uses it.
        for version in states.chunk_by(|(a, _), (b, _)| a.version == b.version) {
            // A version of an attached store has its content from the state that copied it.
            let copied = version.iter().find(|(it, _)| it.place != place::EXTERNAL);
            let state = &copied.unwrap_or(&version[0]).0;
            self.released.version(state)?;
            self.contents
                .extend(state.content_etag()?.filter(|_| state.size > 0));
            self.stored
                .extend(state.stored_content()?.map(|etag| (etag, state.place)));
        }
        Ok((states, earlier))
    }
}

fn is_open() -> Error {
    Error::conflict("a program has this file open; close it first")
}

fn is_mounted() -> Error {
    Error::unsupported(
        "files in an attached store cannot be erased, because the store may keep its own \
         copies; remove the file with `rm` or detach the store, and then run `nexus erase`",
    )
}

/// Returns the parts in which an inode can have a counterpart: part 0, and the parts of all forks.
async fn parts(view: View<'_>) -> Result<BTreeSet<u64>> {
    let forks = all(view, keys::all_parts()).await?;
    let forks = forks.iter().map(|part| keys::last_number(&part.key));
    Ok(forks.chain([0]).collect())
}

async fn all(view: View<'_>, range: KeyRange) -> Result<Vec<Entry>> {
    view.scanner(range, PAGE).all().await
}
