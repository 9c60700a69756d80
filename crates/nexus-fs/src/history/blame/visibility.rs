//! Decides into which states of a file a caller's blame may follow lines.
//!
//! A proposal is closed to the caller, and a guest enters either a subfork or the rest of its zone, never
//! both. The system follows lines into such places, and tells only who saved them and when. Across the
//! border of a subfork, the caller must be able to read the same place on its own side.

use nexus_api::proposal_paths;
use nexus_api::run_forks::{subfork_of, subfork_path};
use nexus_kernel::{Result, Revision};
use nexus_macros::compile_once;

use crate::history::identity::{Identity, Place, before};
use crate::history::versions::Found;
use crate::records::InodeRecord;
use crate::session::Session;
use crate::types::{At, Ino};

const ROOT: u64 = Ino::ROOT.0;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// The caller may read the state.
    Open,
    /// The caller learns only who saved lines in it, and when.
    Private,
    Hidden,
}

#[derive(nexus_macros::SendSync)]
pub(super) struct Visibility<'a> {
    system: &'a Session,
    caller: Identity<'a>,
    /// The id and the top directory of the subfork that has the blamed file.
    subfork: Option<(&'a str, u64)>,
}

impl<'a> Visibility<'a> {
    /// `path` is the blamed file, which the caller may read.
    pub(super) async fn new(
        caller: &'a Session,
        system: &'a Session,
        path: &'a str,
    ) -> Result<Self> {
        let mut subfork = None;
        if let Some(id) = subfork_of(path) {
            let top = Box::pin(system.stat(&subfork_path(id), At::Latest)).await?;
            subfork = Some((id, top.ino.0));
        }
        Ok(Self {
            system,
            caller: Identity::new(caller),
            subfork,
        })
    }
}

impl Visibility<'_> {
    pub(super) fn is_in_subfork(&self) -> bool {
        self.subfork.is_some()
    }

    /// Returns the access to a state where it lay at a revision.
    #[compile_once]
    pub(super) async fn access(
        &mut self,
        ino: u64,
        state: &InodeRecord,
        at: Revision,
    ) -> Result<Access> {
        if self.caller.may_read(ino, state, at).await? {
            return Ok(Access::Open);
        }
        let Some((path, chain)) = self.caller.place_at(ino, state, at).await? else {
            return Ok(Access::Hidden);
        };
        if self.is_in_subfork() && subfork_of(&path) == self.subfork.map(|it| it.0) {
            return Ok(Access::Hidden);
        }
        if proposal_paths::contains(&path) {
            return Ok(Access::Private);
        }
        let place = self.on_own_side(&path, &chain).await?;
        Ok(match self.caller.if_readable(place).await? {
            Some(_) => Access::Private,
            None => Access::Hidden,
        })
    }

    /// Returns the access to a save where it was made.
    pub(super) async fn access_to(&mut self, save: &Found) -> Result<Access> {
        self.access(save.ino, &save.state.record, save.state.since)
            .await
    }

    /// Returns whether the save before `save` was hidden both when it was made and when it was replaced.
    #[compile_once]
    pub(super) async fn hides(&mut self, older: &Found, save: &Found) -> Result<bool> {
        let (record, last) = (&older.state.record, before(save.begun));
        Ok(self.access_to(older).await? == Access::Hidden
            && self.access(older.ino, record, last).await? == Access::Hidden)
    }

    /// If the border of a subfork lies between a place and the blamed file, returns the place that has the
    /// same roles on the file's side.
    #[compile_once]
    async fn on_own_side(&self, path: &str, chain: &[u64]) -> Result<Option<Place>> {
        let (rest, originals) = match subfork_of(path) {
            Some(id) => {
                let Some(found) = self.system.zone.tree.run_forks_on(chain).await? else {
                    return Ok(None);
                };
                // A run fork inside the subfork is private to its creator.
                let has_run_fork = found.forks.iter().any(|it| it.0 != 1);
                if has_run_fork || !found.originals.starts_with(&[ROOT, ROOT]) {
                    return Ok(None);
                }
                let top = subfork_path(id);
                (&path[top.len()..], found.originals[2..].to_vec())
            }
            None if self.is_in_subfork() => (path, chain[1..].to_vec()),
            None => return Ok(None),
        };
        let (top, mut inodes) = match self.subfork {
            Some((id, ino)) => (subfork_path(id), vec![ROOT, ino]),
            None => (String::new(), vec![ROOT]),
        };
        inodes.extend(originals);
        Ok(Some((top + rest, inodes)))
    }
}
