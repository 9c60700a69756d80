//! Versions of a file.

use nexus_kernel::{Durability, Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use crate::cache::CachedInode;
use crate::content::Stored;
use crate::lineage::{Origin, Source, SourceKind};
use crate::places::gone;
use crate::retention::collected;
use crate::session::Session;
use crate::steps::is_a_directory;
use crate::types::{
    At, Changed, Content, FileBytes, FileKind, Ino, Precondition, Version, WriteOptions,
};
use crate::writes::{Extra, REWRITES_MAX, busy};

mod states;

pub(crate) use states::State;
use states::States;

/// Most versions of a file in one answer.
pub const VERSIONS_LIMIT_MAX: usize = 10_000;

/// One side of a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VersionAt {
    /// A version of the file that the path names today.
    Version(u64),
    /// What the path named then.
    At(At),
}

#[compile_once]
impl Session {
    /// The versions of a file, newest first; at most `limit` of those before the version
    /// number `before`.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat); `WrongType` for a directory, `LimitExceeded` for more than
    /// [`VERSIONS_LIMIT_MAX`].
    pub async fn versions(
        &self,
        path: &str,
        limit: usize,
        before: Option<u64>,
    ) -> Result<Vec<Version>> {
        check_limit(limit)?;
        let mut states = self.states(path).await?;
        if let Some(before) = before {
            states.skip_to(before.saturating_sub(1)).await?;
        }
        states.versions(limit).await
    }

    /// The versions of a file by its inode, newest first; at most `limit` of them.
    ///
    /// # Errors
    ///
    /// `NotFound`, `WrongType` for a directory, `PermissionDenied`, `LimitExceeded` for more than
    /// [`VERSIONS_LIMIT_MAX`].
    pub async fn versions_of(&self, ino: Ino, limit: usize) -> Result<Vec<Version>> {
        let (path, _) = self.caller.permit_inode(Action::Read, ino).await?;
        let view = self.zone.view(At::Latest).await?;
        let inode = view.inode(ino.0).await?.ok_or_else(|| gone(ino.0))?;
        self.versions_down_from(ino, &inode, &path, limit).await
    }

    /// The versions of an inode from a state of it on.
    pub(crate) async fn versions_down_from(
        &self,
        ino: Ino,
        inode: &CachedInode,
        path: &str,
        limit: usize,
    ) -> Result<Vec<Version>> {
        check_limit(limit)?;
        if inode.record.is_dir() {
            return Err(is_a_directory(path));
        }
        States::new(self, ino.0, inode).versions(limit).await
    }

    /// Opens a past version of a file.
    ///
    /// # Errors
    ///
    /// `NotFound` when there is no such version; as [`open`](Self::open).
    pub async fn open_version(&self, path: &str, version: u64) -> Result<Content> {
        let (ino, state) = self.version_state(path, version).await?;
        let stat = state.record.stat(ino, state.since)?;
        let range = 0..stat.size;
        let body = self
            .zone
            .tree
            .content
            .stream(&state.record, range.clone())
            .await?;
        let body = self.caller.while_in_force(body);
        Ok(Content { stat, range, body })
    }

    /// Reads a past version of a file whole.
    ///
    /// # Errors
    ///
    /// As [`open_version`](Self::open_version); `LimitExceeded` above
    /// [`READ_WHOLE_BYTES_MAX`](crate::READ_WHOLE_BYTES_MAX).
    pub async fn read_version(&self, path: &str, version: u64) -> Result<FileBytes> {
        let (ino, state) = self.version_state(path, version).await?;
        let stat = state.record.stat(ino, state.since)?;
        if stat.size > crate::READ_WHOLE_BYTES_MAX {
            return Err(
                Error::limit("more than 64 MiB cannot be read in one piece; stream it")
                    .with("size", stat.size),
            );
        }
        let bytes = self
            .zone
            .tree
            .content
            .bytes(&state.record, 0..stat.size)
            .await?;
        Ok(FileBytes { stat, bytes })
    }

    /// Makes a past version of a file its newest one again.
    ///
    /// # Errors
    ///
    /// As [`open_version`](Self::open_version) and [`write`](Self::write). The content is shared,
    /// not copied.
    pub async fn rollback(
        &self,
        path: &str,
        version: u64,
        durability: Durability,
    ) -> Result<Changed> {
        for _ in 0..REWRITES_MAX {
            let now = self.stat(path, At::Latest).await?;
            let (ino, state) = self.version_state(path, version).await?;
            let source = Source {
                kind: SourceKind::Rollback,
                origin: Origin::Inode {
                    ino: ino.0,
                    version,
                    since: Some(state.since),
                    path: path.to_owned(),
                },
            };
            let extra = Extra::derived_from(source);
            let options = WriteOptions {
                precondition: now.etag.map_or(Precondition::Exists, Precondition::Etag),
                durability,
                ..WriteOptions::default()
            };
            let content = Stored::of_the_past(&state.record)?;
            match self.write_stored(path, content, options, extra).await {
                Err(error)
                    if error.kind() == Kind::Conflict && error.fact("current_etag").is_some() => {}
                result => return result,
            }
        }
        Err(busy(path))
    }

    /// A version of the file that a path names today, and the file that it was a version of.
    pub(crate) async fn version_state(&self, path: &str, version: u64) -> Result<(Ino, State)> {
        let mut states = self.states(path).await?;
        let newer = states.skip_to(version).await?;
        let ino = Ino(states.file());
        match states.first_of_version().await? {
            Some(state) if state.record.version == version => Ok((ino, state)),
            _ if newer.hides_older && (1..states.newest()).contains(&version) => {
                let oldest = newer.readable.max(self.zone.floor.get());
                Err(collected(oldest)
                    .with("path", path)
                    .with("version", version))
            }
            _ => Err(
                Error::not_found("the file has no such version; list its versions")
                    .with("path", path)
                    .with("version", version),
            ),
        }
    }

    /// The states of the file a path names today, from the newest down.
    pub(crate) async fn states(&self, path: &str) -> Result<States<'_>> {
        let view = self.zone.view(At::Latest).await?;
        let found = self.seek(&view, Action::Read, path, true).await?;
        if found.place.kind() == Some(FileKind::Directory) {
            return Err(is_a_directory(&found.place.path));
        }
        Ok(States::new(self, found.ino, &found.inode))
    }
}

fn check_limit(limit: usize) -> Result<()> {
    if limit <= VERSIONS_LIMIT_MAX {
        return Ok(());
    }
    Err(
        Error::limit("at most 10000 versions are told at a time; go on before the last of them")
            .with("limit", limit)
            .with("limit_max", VERSIONS_LIMIT_MAX),
    )
}
