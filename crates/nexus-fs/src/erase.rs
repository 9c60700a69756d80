//! Removing a file together with all that it ever held.
//!
//! Its states stay in history as those of an empty file. So the log, undo, snapshots and forks keep their shape, and none
//! of them has anything to show. [`Session::erase`] does this to one file, for whoever may delete it; [`trees`] does it to all
//! that ever was at a path, for administrators.

use std::collections::{BTreeSet, HashSet};

use nexus_kernel::{Durability, Entry, Error, KeyRange, Op, Result, Revision};
use nexus_service_api::Action;
use nexus_tree::Compiled;

use crate::care::chunks;
use crate::etag::Etag;
use crate::forks::{in_part, part_of};
use crate::log::ChangeKind;
use crate::records::{self, DentryRecord, Ended, InodeRecord, kind_of, place};
use crate::resolve::not_found;
use crate::retention::Released;
use crate::session::Session;
use crate::steps::{ATTEMPTS_MAX, Step, TORN_MAX};
use crate::tx::Tx;
use crate::types::{At, FileKind, Ino, RemoveOptions};
use crate::view::View;
use crate::{keys, path};

mod bounds;
mod copies;
mod finding;
mod leftovers;
mod trees;

pub use trees::TreeErasure;

/// Rows read at a time.
const PAGE: usize = 500;
/// What the log calls it.
const OPERATION: &str = "forget";

/// What an erasure did.
#[derive(Clone, Debug)]
pub struct Erased {
    /// Its commit.
    pub revision: Revision,
    /// The file, those whose place it took, and what forks have of these.
    pub inodes: Vec<Ino>,
    /// What they held.
    pub contents: Vec<Etag>,
}

impl Session {
    /// Removes a file, and in the same commit empties every state of it: in history, snapshots and forks, whatever is
    /// pinned. So it does to those that had its name before and are gone, also where there is none now. Then their contents
    /// leave the store, unless a copy has them.
    ///
    /// This ends what history promises. So a file must have spent its whole life below `directories`, where the caller may
    /// delete. Only an administrator may name none.
    ///
    /// # Errors
    ///
    /// As [`remove`](Self::remove); `PermissionDenied` for a file that has been elsewhere or that a fork has from its origin,
    /// `Unsupported` in a mounted store, `Conflict` while it is open or for another content than `if_match`.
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
            for attempt in 0..ATTEMPTS_MAX {
                // Past the cache: a state that is out of date would count its content off twice.
                let mut tx = Tx::begin(&self.caller, attempt + 1);
                let erasure = match self
                    .prepare_erasure(&mut tx, path, directories, if_match)
                    .await
                {
                    Err(_) if tx.is_torn() && attempt < TORN_MAX => continue,
                    erasure => erasure?,
                };
                if let Some(committed) = tx.commit(Durability::Sync).await? {
                    if let Err(error) = self.drop_contents(&erasure.stored).await {
                        tracing::warn!(%error, "erased contents stay in the store until the next gc");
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
                Error::conflict("others kept changing the same file first; try again")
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
        let mut files = self.remove_for_good(tx, path, if_match).await?;
        let parts = parts(tx.view()).await?;
        let (mut erasure, mut seen) = (Erasure::default(), HashSet::new());
        let refused = |error: Error| error.with("path", path);
        while let Some((file, is_named)) = files.pop() {
            // An undo or a move has given it a life of its own.
            if !seen.insert(file) || !is_named && tx.inode(file).await?.is_some() {
                continue;
            }
            for ino in parts.iter().map(|part| in_part(*part, file)) {
                if self.zone.handles.is_open(ino) {
                    return Err(refused(is_open()));
                }
                let (states, earlier) = erasure.empty(tx, ino).await?;
                // A fork's part has a greater number than those that it is made from.
                if part_of(ino) < part_of(file) && !states.is_empty() {
                    return Err(refused(Error::denied(
                        "this fork has the file from elsewhere; forget it there, which reaches its forks",
                    )));
                }
                if ino == file {
                    files.extend(earlier.into_iter().map(|earlier| (earlier, false)));
                    self.check_bounds(tx.view(), ino, &states, directories)
                        .await
                        .map_err(refused)?;
                }
            }
        }
        std::mem::take(&mut erasure.released)
            .into_ops()
            .for_each(|op| tx.also(op));
        tx.before_collection_goes_on(collecting);
        // Who has read a state and not committed yet, as an undo or a writer in a fork, reads again.
        tx.moves_directory();
        tx.as_operation(OPERATION, Vec::new());
        tx.makes_room();
        Ok(erasure)
    }

    /// Answers the files that have had the name, and last, with `true`, the one that has it now.
    async fn remove_for_good(
        &self,
        tx: &mut Tx<'_>,
        path: &str,
        if_match: Option<Etag>,
    ) -> Result<Vec<(u64, bool)>> {
        let place = tx.resolve(path, false).await?;
        tx.permit(Action::Delete, &place).await?;
        if place.kind().is_some_and(|kind| kind != FileKind::File) {
            return Err(Error::wrong_type("only a file is forgotten; name each").with("path", path));
        }
        // The inodes of what is missing end with its nearest directory.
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

    /// What stays for now, because a writer has it in hand, goes with the next `gc`.
    async fn drop_contents(&self, stored: &HashSet<(Etag, u32)>) -> Result<()> {
        let view = self.zone.view(At::Latest).await?;
        let mut blobs = Vec::new();
        for (etag, place) in stored {
            match *place {
                place::CHUNKS => blobs.extend(
                    chunks(&view, etag)
                        .await?
                        .into_iter()
                        .map(|(_, chunk)| chunk),
                ),
                _ => blobs.push(*etag),
            }
        }
        if stored.iter().any(|(_, place)| *place == place::CHUNKS) {
            self.release_manifests().await?;
        }
        for blob in blobs {
            self.collect(blob, false).await?;
        }
        Ok(())
    }
}

/// From which revision a state held, and up to which.
type Held = (Revision, Revision);

#[derive(Default)]
struct Erasure {
    inodes: BTreeSet<u64>,
    contents: HashSet<Etag>,
    /// Those of them that lie in the object store, and how.
    stored: HashSet<(Etag, u32)>,
    released: Released,
}

impl Erasure {
    /// Answers the states that were stored, and the files whose place it took.
    async fn empty(
        &mut self,
        tx: &mut Tx<'_>,
        ino: u64,
    ) -> Result<(Vec<(InodeRecord, Held)>, Vec<u64>)> {
        let algorithm = tx.tree().content.algorithm();
        let (mut states, mut earlier) = (Vec::new(), Vec::new());
        if !self.inodes.insert(ino) {
            return Ok((states, earlier));
        }
        // Before its history: a change in between fails the guard of this row.
        let live = tx.erase(ino).await?;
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
        if states.iter().any(|(state, _)| state.external.is_some()) {
            return Err(is_mounted());
        }
        // A content is counted once for each version that has it.
        for version in states.chunk_by(|(a, _), (b, _)| a.version == b.version) {
            let state = &version[0].0;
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
        "a mounted store keeps what it likes of a file, so nothing can be erased there; remove it with `rm`",
    )
}

/// The parts that an inode can have a counterpart in: 0, and those of all forks.
async fn parts(view: View<'_>) -> Result<BTreeSet<u64>> {
    let forks = all(view, keys::all_parts()).await?;
    let forks = forks.iter().map(|part| keys::last_number(&part.key));
    Ok(forks.chain([0]).collect())
}

async fn all(view: View<'_>, range: KeyRange) -> Result<Vec<Entry>> {
    view.scanner(range, PAGE).all().await
}
