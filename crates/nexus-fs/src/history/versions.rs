//! Lists, reads and rolls back the versions of a file.

use nexus_kernel::{Durability, Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::helpers::none_if;
use nexus_service_api::{Action, Target};

use crate::cache::CachedInode;
use crate::caller::{ContentRead, ReadKind};
use crate::cleanup::retention::collected;
use crate::content::Stored;
use crate::files::writes::{Extra, REWRITES_MAX, busy};
use crate::history::identity::before;
use crate::history::lineage::{Origin, Source, SourceKind};
use crate::places::gone;
use crate::session::Session;
use crate::steps::is_a_directory;
use crate::types::{At, Changed, Content, FileBytes, Ino, Precondition, Version, WriteOptions};

mod deleted;
mod moved;
mod saves;
mod states;
mod walk;

pub(crate) use states::State;
use states::States;
pub(crate) use walk::{Found, Walk};

/// The maximum number of versions returned by one call.
pub const VERSIONS_LIMIT_MAX: usize = 10_000;

/// One side of a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VersionAt {
    /// A version of the file that is at the path now.
    Version(u64),
    /// The file that was at the path at this point in history.
    At(At),
}

#[compile_once]
impl Session {
    /// Returns at most `limit` versions of a file, newest first. If `before` is given, returns only
    /// versions with a lower number.
    ///
    /// # Errors
    ///
    /// Returns `WrongType` for a directory, and `LimitExceeded` if `limit` exceeds
    /// [`VERSIONS_LIMIT_MAX`]. Otherwise fails as [`stat`](Self::stat) does.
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

    /// Returns at most `limit` versions of the file with this inode number, newest first.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the inode does not exist, `WrongType` for a directory,
    /// `PermissionDenied` if the caller may not read the file, and `LimitExceeded` if `limit`
    /// exceeds [`VERSIONS_LIMIT_MAX`].
    pub async fn versions_of(&self, ino: Ino, limit: usize) -> Result<Vec<Version>> {
        let (path, _) = self.caller.permit_inode(Action::Read, ino).await?;
        let view = self.zone.view(At::Latest).await?;
        let inode = view.inode(ino.0).await?.ok_or_else(|| gone(ino.0))?;
        self.versions_down_from(ino, &inode, &path, limit).await
    }

    /// Returns the versions of an inode, starting at the given state and going back.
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
    /// Returns `NotFound` if there is no such version. Otherwise fails as [`open`](Self::open)
    /// does.
    pub async fn open_version(&self, path: &str, version: u64) -> Result<Content> {
        let (ino, state) = self.version_to_read(path, version, ReadKind::Read).await?;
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

    /// Reads a past version of a file into memory.
    ///
    /// # Errors
    ///
    /// Returns `LimitExceeded` if the version is larger than
    /// [`READ_WHOLE_BYTES_MAX`](crate::READ_WHOLE_BYTES_MAX). Otherwise fails as
    /// [`open_version`](Self::open_version) does.
    pub async fn read_version(&self, path: &str, version: u64) -> Result<FileBytes> {
        let (ino, state) = self.version_to_read(path, version, ReadKind::Read).await?;
        let stat = state.record.stat(ino, state.since)?;
        if stat.size > crate::READ_WHOLE_BYTES_MAX {
            return Err(Error::limit(
                "a version larger than 64 MiB cannot be read in one piece; stream it",
            )
            .with("size", stat.size));
        }
        let reserved = crate::resources::reserve_to_read(stat.size).await?;
        let bytes = reserved.attach(self.zone.content.bytes(&state.record, 0..stat.size).await?);
        Ok(FileBytes { stat, bytes })
    }

    /// Writes the content of a past version as the newest version of the file. The content is
    /// shared, not copied.
    ///
    /// # Errors
    ///
    /// Fails as [`open_version`](Self::open_version) and [`write`](Self::write) do.
    pub async fn rollback(
        &self,
        path: &str,
        version: u64,
        durability: Durability,
    ) -> Result<Changed> {
        for _ in 0..REWRITES_MAX {
            let now = self.stat(path, At::Latest).await?;
            let (ino, state) = self
                .version_among(self.states(path).await?, path, version)
                .await?;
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
            let warning = self.rollback_warning(now.ino.0, &state.record, state.since);
            let mut warnings = Vec::from_iter(Box::pin(warning).await?);
            warnings.extend(Box::pin(self.warn_of_new_readers(path, ino, &state)).await?);
            match self.write_stored(path, content, options, extra).await {
                Err(error)
                    if error.kind() == Kind::Conflict && error.fact("current_etag").is_some() => {}
                result => {
                    let mut changed = result?;
                    changed.warnings.extend(warnings);
                    return Ok(changed);
                }
            }
        }
        Err(busy(path))
    }

    /// Returns a warning if more people can read the file at `path` than the place where a past version last was.
    async fn warn_of_new_readers(
        &self,
        path: &str,
        ino: Ino,
        version: &State,
    ) -> Result<Vec<String>> {
        let Some(end) = version.end else {
            return Ok(Vec::new());
        };
        let view = self.zone.view(At::Latest).await?;
        let then = view.as_of(before(end));
        let Some(was) = none_if(Kind::NotFound, then.path_of(ino.0).await)?.flatten() else {
            return Ok(Vec::new());
        };
        let is = self.find_file(&view, path).await?.place;
        let [from, to] = [(&*was.0, &*was.1), (&*is.path, &*is.chain)]
            .map(|(path, inodes)| Target { path, inodes });
        let authorizer = &view.tree.authorizer;
        Ok(authorizer.warn_of_new_readers(from, to, false).await)
    }

    /// Finds a version of the file that is at `path` now, and admits the caller's read of it.
    pub(crate) async fn version_to_read(
        &self,
        path: &str,
        version: u64,
        kind: ReadKind,
    ) -> Result<(Ino, State)> {
        let view = self.zone.view(At::Latest).await?;
        let found = self.find_file(&view, path).await?;
        let states = States::new(self, found.ino, &found.inode);
        let (ino, state) = self.version_among(states, path, version).await?;
        let read = ContentRead::of_file(kind, &found.place.path, &found.place.chain, &state.record);
        self.caller.admit_read(read.in_past(true)).await?;
        Ok((ino, state))
    }

    /// Returns a version of a file, and the inode that the version belonged to.
    async fn version_among(
        &self,
        mut states: States<'_>,
        path: &str,
        version: u64,
    ) -> Result<(Ino, State)> {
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

    /// Returns the states of the file that is at `path` now, newest first.
    pub(crate) async fn states(&self, path: &str) -> Result<States<'_>> {
        let view = self.zone.view(At::Latest).await?;
        let found = self.find_file(&view, path).await?;
        Ok(States::new(self, found.ino, &found.inode))
    }
}

fn check_limit(limit: usize) -> Result<()> {
    if limit <= VERSIONS_LIMIT_MAX {
        return Ok(());
    }
    Err(Error::limit(
        "at most 10000 versions can be listed at a time; lower the limit, and continue \
             with the versions before the last one returned",
    )
    .with("limit", limit)
    .with("limit_max", VERSIONS_LIMIT_MAX))
}

/// Returns the number of saves or deletions to list.
fn page_size(limit: Option<u32>) -> Result<usize> {
    match limit.map_or(100, |limit| limit as usize) {
        0 => Err(Error::invalid("the limit must be at least 1")),
        limit @ ..=VERSIONS_LIMIT_MAX => Ok(limit),
        limit => Err(
            Error::limit("a page has at most 10000 entries; lower the limit").with("limit", limit),
        ),
    }
}
