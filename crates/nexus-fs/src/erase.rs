//! Removing a file together with all that it ever held.
//!
//! Its states stay in history as those of an empty file. So the log, undo, snapshots and forks keep their shape, and none
//! of them has anything to show.

use std::collections::{BTreeSet, HashSet};

use nexus_kernel::{Durability, Entry, Error, Freshness, KeyRange, Op, Result, Revision};
use nexus_service_api::Action;
use nexus_tree::Compiled;

use crate::care::chunks;
use crate::etag::Etag;
use crate::forks::{in_part, part_of};
use crate::records::{self, Ended, InodeRecord, place};
use crate::retention::Released;
use crate::session::Session;
use crate::steps::{ATTEMPTS_MAX, Step, TORN_MAX};
use crate::tx::Tx;
use crate::types::{At, FileKind, Ino, RemoveOptions};
use crate::view::{View, next_key};
use crate::{keys, path};

/// Rows read at a time.
const PAGE: usize = 500;
/// What the log calls it.
const OPERATION: &str = "forget";

/// What an erasure did.
#[derive(Debug)]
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
    /// pinned. Then its contents leave the store, unless a copy has them. Of a file that was removed before, it is the last
    /// one at that path.
    ///
    /// This ends what history promises. So the file must have spent its whole life below `directories`, or in forks
    /// of them. Only an administrator may name none.
    ///
    /// # Errors
    ///
    /// As [`remove`](Self::remove); `PermissionDenied` for a file that has been elsewhere, `Unsupported` in a mounted
    /// store, `Conflict` while it is open.
    pub fn erase<'a>(
        &'a self,
        path: &'a str,
        directories: Option<&'a [String]>,
    ) -> Compiled<'a, Erased> {
        Box::pin(async move {
            if directories.is_none() {
                self.caller.administer().await?;
            }
            for attempt in 0..ATTEMPTS_MAX {
                // Past the cache: a state that is out of date would count its content off twice.
                let mut tx = Tx::begin(&self.caller, attempt + 1);
                let erasure = match self.prepare_erasure(&mut tx, path, directories).await {
                    Err(_) if tx.is_torn() && attempt < TORN_MAX => continue,
                    erasure => erasure?,
                };
                if let Some(committed) = tx.commit(Durability::Sync).await? {
                    self.drop_contents(&erasure.stored).await?;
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
    ) -> Result<Erasure> {
        let collecting = tx.collecting().await?;
        let file = self.remove_for_good(tx, path).await?;
        let mut parts = BTreeSet::from([0]);
        parts.extend(
            all(tx.view(), keys::all_parts())
                .await?
                .iter()
                .map(|part| keys::last_number(&part.key)),
        );
        let (mut erasure, mut files) = (Erasure::default(), vec![file]);
        while let Some(file) = files.pop() {
            for ino in parts.iter().map(|part| in_part(*part, file)) {
                if !erasure.seen.insert(ino) {
                    continue;
                }
                for (state, held) in erasure.empty(tx, ino).await? {
                    if self.zone.handles.is_open(ino) {
                        return Err(Error::conflict(
                            "a program has this file open; close it first",
                        )
                        .with("path", path));
                    }
                    // A fork's part has a greater number than those that it is made from.
                    if let Some(directories) = directories.filter(|_| part_of(ino) <= part_of(file))
                        && !was_below(tx.view(), &state, held, directories).await?
                    {
                        return Err(Error::denied("this file has not always been a memory, so its history is for an administrator to erase; `rm` removes it and keeps that").with("path", path));
                    }
                    files.extend(state.follows.map(|earlier| earlier.ino));
                }
            }
        }
        std::mem::take(&mut erasure.released)
            .into_ops()
            .for_each(|op| tx.also(op));
        tx.before_collection_goes_on(collecting);
        tx.as_operation(OPERATION, Vec::new());
        tx.makes_room();
        Ok(erasure)
    }

    /// Answers the file that is at the path, or was last.
    async fn remove_for_good(&self, tx: &mut Tx<'_>, path: &str) -> Result<u64> {
        let place = tx.resolve(path, false).await?;
        tx.permit(Action::Delete, &place).await?;
        if place.kind().is_some_and(|kind| kind != FileKind::File) {
            return Err(Error::wrong_type("only a file is forgotten; name each").with("path", path));
        }
        let missing = match place.found() {
            Err(missing) => missing,
            Ok(dentry) => {
                Step::Remove {
                    path: path.to_owned(),
                    options: RemoveOptions::default(),
                    only_directory: false,
                }
                .apply(tx)
                .await?;
                return Ok(dentry.ino);
            }
        };
        let Some((parent, name)) = Tx::name_of(&place) else {
            return Err(missing);
        };
        let ended = all(
            tx.view(),
            keys::dentry_history_after(parent, name, Revision::ZERO),
        )
        .await?;
        let Some(before) = ended
            .last()
            .map(|row| Revision(keys::last_number(&row.key) - 1))
        else {
            return Err(missing);
        };
        // With the rights that go with the file, which may be fewer than those on its name.
        let then = self
            .seek(&tx.view().as_of(before), Action::Delete, path, false)
            .await?;
        if then.place.kind() != Some(FileKind::File) || tx.inode(then.ino).await?.is_some() {
            return Err(missing);
        }
        tx.note(
            crate::log::ChangeKind::FileDelete,
            &place.path,
            then.ino,
            parent,
        );
        Ok(then.ino)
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
    seen: HashSet<u64>,
    inodes: BTreeSet<u64>,
    contents: HashSet<Etag>,
    /// Those of them that lie in the object store, and how.
    stored: HashSet<(Etag, u32)>,
    released: Released,
}

impl Erasure {
    /// Answers the states that were stored.
    async fn empty(&mut self, tx: &mut Tx<'_>, ino: u64) -> Result<Vec<(InodeRecord, Held)>> {
        let algorithm = tx.tree().content.algorithm();
        let mut states = Vec::new();
        // Before its history: a change in between fails the guard of this row.
        let live = tx.erase(ino).await?;
        for row in all(tx.view(), keys::inode_history_of(ino)).await? {
            let ended: Ended = records::decode(row.value.bytes)?;
            let held = (
                Revision(ended.since),
                Revision(keys::last_number(&row.key) - 1),
            );
            if ended.collected().is_none() {
                let state: InodeRecord = records::decode(ended.into_known())?;
                let emptied = Ended::new(held.0, records::encode(&state.emptied(algorithm)));
                tx.also(Op::Put(row.key, records::encode(&emptied)));
                states.push((state, held));
            }
        }
        if let Some(live) = live {
            let row = tx
                .tree()
                .metastore
                .get(&keys::inode(ino), Freshness::Linearizable)
                .await?;
            let now = tx.tree().revision().await?;
            states.push((live, (row.map_or(now, |row| row.revision), now)));
        }
        if states.iter().any(|(state, _)| state.external.is_some()) {
            return Err(Error::unsupported(
                "a mounted store keeps what it likes of a file, so nothing can be erased there; remove it with `rm`",
            ));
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
        self.inodes.insert(ino);
        Ok(states)
    }
}

/// At the beginning and the end of a state, or as near to them as history reaches.
async fn was_below(
    view: View<'_>,
    state: &InodeRecord,
    (since, until): Held,
    directories: &[String],
) -> Result<bool> {
    let floor = view.tree.oldest_readable();
    if state.links > 1 {
        return Ok(false);
    }
    for at in [since.max(floor), until.max(floor)] {
        // A tree that was deleted is nowhere while it is cleared away.
        let Some((directory, _)) = view.as_of(at).path_of(state.parent).await? else {
            continue;
        };
        if !directories
            .iter()
            .any(|allowed| path::is_within(&directory, allowed))
        {
            return Ok(false);
        }
    }
    Ok(true)
}

async fn all(view: View<'_>, mut range: KeyRange) -> Result<Vec<Entry>> {
    let mut rows = Vec::new();
    loop {
        let page = view.scan(range.clone(), PAGE).await?;
        rows.extend(page.entries);
        match rows.last().filter(|_| page.more) {
            Some(last) => range.start = next_key(&last.key),
            None => return Ok(rows),
        }
    }
}
