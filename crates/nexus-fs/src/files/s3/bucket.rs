//! [`Bucket`], and the translation of its keys into paths.

use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::helpers::none_if;
use nexus_service_api::{Action, HookCall};
use nexus_tree::intercept::Intent;

use crate::records::MOUNT;
use crate::resolve::{End, Names, ResolvedPath};
use crate::session::Session;
use crate::types::objects::{CopiedFrom, S3_CODE, VERSIONING_KEY};
use crate::types::{At, FileKind};
use crate::view::View;
use crate::{keys, path};

/// One caller's handle on a bucket, for one request.
#[derive(Clone, nexus_macros::SendSync)]
pub struct Bucket {
    pub(super) files: Session,
    pub(super) path: String,
    pub(super) ino: u64,
    /// The inodes from the root to the bucket.
    pub(super) chain: Vec<u64>,
    /// Whether versioning was ever configured. Directories then stay, with their names' history.
    pub(super) keeps_directories: bool,
    pub(super) shows_versions: bool,
}

#[nexus_macros::declare_send]
impl Bucket {
    pub(super) async fn open(files: &Session, path: &str) -> Result<Self> {
        let view = files.view(At::Latest).await?;
        let place = files.caller.resolve(&view, path, false).await?;
        match files.caller.permit_at(Action::Stat, &place).await {
            Err(hidden) if hidden.kind() == Kind::NotFound => {
                return Err(no_bucket().because(hidden));
            }
            permitted => permitted?,
        }
        check_stays_in_zone(&place)?;
        if matches!(place.end, End::Found(entry) if entry.kind == MOUNT) {
            return Err(mounted(path));
        }
        if place.kind() != Some(FileKind::Directory) {
            return Err(no_bucket());
        }
        let ino = place.found()?.ino;
        let versioning = view.metadata_value(ino, VERSIONING_KEY).await?;
        Ok(Self {
            files: files.clone(),
            path: place.path.to_string(),
            ino,
            chain: place.chain.to_vec(),
            keeps_directories: versioning.is_some(),
            shows_versions: versioning.is_some_and(|it| it == "Enabled"),
        })
    }

    pub(super) fn view(&self) -> View<'_> {
        View {
            tree: &self.files.zone.tree,
            at: None,
            fresh: false,
            overlay: None,
            baseline: None,
        }
    }

    /// Returns the revision at which versioning was last enabled.
    pub(super) async fn enabled_at(&self) -> Result<u64> {
        let row = self
            .view()
            .get(&keys::metadata(self.ino, VERSIONING_KEY))
            .await?;
        Ok(row.map_or(0, |row| row.revision.0))
    }

    /// Lets hooks refuse an action that the commit does not record as such. Returns the action if
    /// any hooks are listening.
    pub(super) async fn ask_hooks(
        &self,
        action: &'static str,
        path: String,
        old_path: Option<String>,
        size: u64,
    ) -> Result<Option<Intent>> {
        let Some(hooks) = self.files.caller.interceptor(false) else {
            return Ok(None);
        };
        let call = HookCall {
            before: true,
            action,
            path,
            old_path,
            actor: self.files.caller.actor(),
            size,
            content: None,
        };
        let intent = Intent {
            call,
            is_of_a_tree: false,
        };
        if hooks.has_a_say(&intent) {
            hooks.before(intent.clone()).await?;
        }
        Ok(Some(intent))
    }

    /// Lets hooks refuse a copy, if there is a source.
    pub(super) async fn before_copy(
        &self,
        from: Option<CopiedFrom>,
        key: &str,
        size: u64,
    ) -> Result<Option<Intent>> {
        match from {
            Some(from) => {
                self.ask_hooks("copy", self.path_of(key)?, from.path, size)
                    .await
            }
            None => Ok(None),
        }
    }

    pub(super) fn after_copy(&self, copied: Option<Intent>) {
        if let Some(copied) = copied
            && let Some(hooks) = self.files.caller.interceptor(false)
        {
            hooks.after(copied);
        }
    }

    /// Returns the path of a key, or refuses a key that no file can have.
    pub(super) fn path_of(&self, key: &str) -> Result<String> {
        let names = key.strip_suffix('/').unwrap_or(key);
        names
            .split('/')
            .try_for_each(path::check_name)
            .map_err(|error| match error.kind() {
                Kind::LimitExceeded => error.with(S3_CODE, "KeyTooLongError"),
                _ => error,
            })?;
        Ok(path::join(&self.path, names))
    }
}

impl Bucket {
    /// Resolves the path of a key. A symbolic link blocks it, so that no key leads out of the bucket.
    pub(super) async fn locate<'p>(
        &self,
        names: &impl Names,
        path: &'p str,
    ) -> Result<ResolvedPath<'p>> {
        let mut place = self.files.caller.resolve(names, path, false).await?;
        if let Some(link) = std::mem::take(&mut place.links).into_iter().next() {
            (place.path, place.chain, place.end) = (path.into(), link.chain, End::Blocked);
        }
        if place.chain.starts_with(&self.chain) {
            Ok(place)
        } else {
            Err(no_bucket())
        }
    }

    /// Returns whether a path is visible. If it is, the caller must be allowed to perform `action`.
    pub(super) async fn sees(&self, action: Action, place: &ResolvedPath<'_>) -> Result<bool> {
        match none_if(
            Kind::NotFound,
            self.files.caller.permit_at(action, place).await,
        )? {
            Some(()) => check_stays_in_zone(place).map(|()| true),
            None => Ok(false),
        }
    }
}

/// Returns the inode at `place` if it has the type that `key` stands for. Like a symbolic link, a named
/// pipe or a socket is no object.
pub(super) fn inode_of(key: &str, place: &ResolvedPath<'_>) -> Option<u64> {
    let kind = if key.ends_with('/') {
        FileKind::Directory
    } else {
        FileKind::File
    };
    let is_special = matches!(place.end, End::Found(entry) if entry.is_special);
    place
        .chain
        .last()
        .copied()
        .filter(|_| place.kind() == Some(kind) && !is_special)
}

pub(super) fn check_stays_in_zone(place: &ResolvedPath<'_>) -> Result<()> {
    match place.end {
        End::Mount => Err(mounted(place.resolved_part())),

        _ => Ok(()),
    }
}

pub(super) fn mounted(path: &str) -> Error {
    Error::unsupported(
        "another zone is mounted here, and S3 cannot change a mount; use `nexus zones unmount`",
    )
    .with("path", path)
}

/// Refuses a count that only a faulty peer can send.
pub(super) fn check_count(what: &'static str, count: usize, most: usize) -> Result<()> {
    if count <= most {
        return Ok(());
    }
    Err(
        Error::limit("the request is larger than S3 allows; split it")
            .with(what, count)
            .with("limit", most),
    )
}

fn no_bucket() -> Error {
    Error::not_found("the bucket does not exist; create it first").with(S3_CODE, "NoSuchBucket")
}

pub(super) fn no_key() -> Error {
    Error::not_found("the bucket has no object with this key")
}
