//! Sets and lists the quotas of directories, and refuses contents that cannot fit before they are
//! stored. The commit enforces the quotas; see [`nexus_tree::quota`].

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use nexus_api::{CheckSpace, Quota, QuotaUse, SetQuota, ask};
use nexus_kernel::{ByteStream, Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::helpers::{is_permitted, none_if};
use nexus_service_api::{Action, Expect, RowChange, Service, ServiceRows, Setting};
use nexus_tree::quota::room::Room;
use serde::{Deserialize, Serialize};

use crate::path;
use crate::records::unreadable;
use crate::services::service_rows::{ZoneRows, stored_service_rows};
use crate::session::Session;
use crate::steps::not_a_directory;
use crate::tree::Tree;
use crate::types::{At, FileKind, Ino};

pub(crate) mod locks;
mod storage;
mod usage;

/// The maximum number of directories with a quota in one zone.
pub const QUOTAS_MAX: usize = 10_000;

/// Each row is named by the inode number of a directory. It outlasts the directory, so that an undo
/// brings the quota back.
const SERVICE: Service = Service {
    name: "quotas",
    secret: false,
};

/// The value of a row.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
struct Limits {
    files: Option<u64>,
    bytes: Option<u64>,
    storage: Option<u64>,
}

impl Limits {
    fn read(row: &Setting) -> Result<Self> {
        serde_json::from_slice(&row.value).map_err(|_| unreadable("quota"))
    }

    async fn apply(self, tree: &Tree, dir: u64) -> Result<()> {
        if dir == Ino::ROOT.0 {
            tree.quotas
                .storage
                .change_limits(|it| it.own = self.storage);
        }
        let quota = Quota {
            files: self.files,
            bytes: self.bytes,
            requests_per_second: None,
        };
        tree.limit_directory(dir, quota).await
    }
}

/// Applies the stored quotas to a zone that is being opened.
#[compile_once]
pub(crate) async fn load(tree: &Tree) -> Result<()> {
    // A damaged zone must open, so that it can be verified and its files can be saved.
    let unless_damaged = |error: Error| {
        if error.kind() != Kind::Corrupt {
            return Err(error);
        }
        tracing::error!(
            ?error,
            "a quota is not enforced, because the zone is damaged"
        );
        Ok(())
    };
    let rows = match stored_service_rows(&*tree.metastore, SERVICE).await {
        Ok(rows) => rows,
        Err(error) => return unless_damaged(error),
    };
    for row in rows {
        let applied = async {
            let dir = row.name.parse().map_err(|_| unreadable("quota"))?;
            Limits::read(&row)?.apply(tree, dir).await
        };
        applied.await.or_else(unless_damaged)?;
    }
    Ok(())
}

#[compile_once]
impl Session {
    /// Changes the quota of a directory, and returns the quotas that now apply to it. Changes below
    /// a directory that had no quota wait until it has been counted.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without administrator rights, `WrongType` for a file, `InvalidArgument`
    /// for a storage quota below the root, and `LimitExceeded` above [`QUOTAS_MAX`].
    pub async fn set_quota(&self, request: SetQuota) -> Result<Vec<QuotaUse>> {
        self.caller.administer().await?;
        let view = self.view(At::Latest).await?;
        let place = self.caller.resolve(&view, &request.path, true).await?;
        self.caller.permit_at(Action::Stat, &place).await?;
        let dir = place.found()?.ino;
        if place.kind() != Some(FileKind::Directory) {
            return Err(not_a_directory(&place.path));
        }
        if dir != Ino::ROOT.0 && request.storage.is_some_and(|most| most > 0) {
            return Err(Error::invalid(
                "only a whole zone can have a storage quota, because its directories share \
                 contents and history; limit this directory's bytes, or make it a zone",
            )
            .with("path", &place.path));
        }
        self.change_limits_fully(dir, request.clone()).await?;
        Ok(self.quotas_along(&place.path, &place.chain).await)
    }

    /// The row and the meter must agree even if the caller goes away.
    async fn change_limits_fully(&self, dir: u64, change: SetQuota) -> Result<()> {
        let session = self.clone();
        let changing = tokio::spawn(async move { session.change_limits(dir, &change).await });
        changing.await.map_err(|why| {
            let error = Error::unavailable("setting the quota was interrupted; set it again");
            error.because(why).outcome_unknown()
        })?
    }

    /// Returns the encoded quotas, each named by the inode number of its directory.
    #[doc(hidden)]
    pub async fn stored_quotas(&self) -> Result<Vec<Setting>> {
        self.caller.administer().await?;
        stored_service_rows(&*self.zone.metastore, SERVICE).await
    }

    /// Gives a directory a [stored quota](Self::stored_quotas) of another site, or removes its quota.
    #[doc(hidden)]
    pub async fn adopt_quota(&self, dir: u64, quota: Option<Bytes>) -> Result<()> {
        self.caller.administer().await?;
        let limits = quota.map_or(Ok(Limits::default()), |it| serde_json::from_slice(&it));
        let limits: Limits = limits.map_err(|_| unreadable("quota"))?;
        let storage = limits.storage.filter(|_| dir == Ino::ROOT.0);
        let change = ask!(SetQuota {
            files: limits.files.or(Some(0)),
            bytes: limits.bytes.or(Some(0)),
            storage: storage.or(Some(0)),
        });
        self.change_limits_fully(dir, change).await
    }

    /// Gives the directories that a split has copied into the zone of `target` their quotas.
    ///
    /// # Errors
    ///
    /// Any error from the stores.
    #[doc(hidden)]
    pub async fn copy_quotas(&self, split: &crate::PausedSplit<'_>, target: &Self) -> Result<()> {
        let limited = self.zone.limited_directories();
        let has_quota = |ino: u64| limited.binary_search(&ino).is_ok();
        for (dir, copy) in split.copies_of(&has_quota).await? {
            if let Some(row) = self.quota_rows().get(&dir.to_string()).await? {
                target.store_limits(copy, Limits::read(&row)?).await?;
            }
        }
        Ok(())
    }

    fn quota_rows(&self) -> ZoneRows {
        ZoneRows {
            tree: Arc::clone(&self.zone.tree),
            service: SERVICE,
        }
    }

    async fn change_limits(&self, dir: u64, change: &SetQuota) -> Result<()> {
        let _alone = self.zone.quota_locks.changing.lock().await;
        let row = self.quota_rows().get(&dir.to_string()).await?;
        let old = row.as_ref().map_or(Ok(Limits::default()), Limits::read)?;
        let changed = |new: Option<u64>, old| new.or(old).filter(|most| *most > 0);
        let new = Limits {
            files: changed(change.files, old.files),
            bytes: changed(change.bytes, old.bytes),
            storage: changed(change.storage, old.storage),
        };
        if row.is_none() && new != old {
            self.make_room_for_quota().await?;
        }
        self.store_limits(dir, new).await
    }

    async fn store_limits(&self, dir: u64, limits: Limits) -> Result<()> {
        let value = serde_json::to_vec(&limits).expect("plain data");
        let change = RowChange {
            name: dir.to_string(),
            value: (limits != Limits::default()).then(|| value.into()),
            expect: Expect::Any,
        };
        self.quota_rows().commit(self.context(), &[change]).await?;
        let applied = limits.apply(&self.zone, dir).await;
        applied.map_err(Error::outcome_unknown)
    }

    /// Drops the quota of a deleted directory if the zone has as many quotas as it may.
    async fn make_room_for_quota(&self) -> Result<()> {
        let limited = self.zone.limited_directories();
        if limited.len() < QUOTAS_MAX {
            return Ok(());
        }
        for dir in limited {
            if self.place_of_directory(dir).await?.is_none() {
                return self.store_limits(dir, Limits::default()).await;
            }
        }
        let error = Error::limit("too many directories of this zone have a quota; remove one");
        Err(error.with("quotas_max", QUOTAS_MAX))
    }

    async fn place_of_directory(&self, dir: u64) -> Result<Option<(String, Vec<u64>)>> {
        none_if(Kind::NotFound, self.caller.place_of(Ino(dir)).await)
    }

    /// Returns the quotas that apply to a path, outermost first. For an administrator or a key with
    /// a prefix, those of the visible directories below it follow.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat).
    pub async fn quotas(&self, path: &str) -> Result<Vec<QuotaUse>> {
        let view = self.view(At::Latest).await?;
        let place = self.caller.resolve(&view, path, true).await?;
        self.caller.permit_at(Action::Stat, &place).await?;
        let top = place.found()?.ino;
        let mut quotas = self.quotas_along(&place.path, &place.chain).await;
        let is_confined = self.context().principal.prefix.is_some();
        if !is_confined && !is_permitted(self.caller.administer().await)? {
            return Ok(quotas);
        }
        for dir in self.zone.limited_directories() {
            if let Some((path, chain)) = self.place_of_directory(dir).await?
                && dir != top
                && chain.contains(&top)
                && is_permitted(self.caller.permit(Action::Stat, &path, &chain).await)?
            {
                quotas.extend(self.quotas_at(dir, &path));
            }
        }
        quotas.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(quotas)
    }

    /// Returns the quotas that apply to an inode, outermost first.
    ///
    /// # Errors
    ///
    /// As [`getattr`](Self::getattr).
    pub async fn quotas_of_inode(&self, ino: Ino) -> Result<Vec<QuotaUse>> {
        let (path, chain) = self.caller.permit_inode(Action::Stat, ino).await?;
        Ok(self.quotas_along(&path, &chain).await)
    }

    async fn quotas_along(&self, path: &str, chain: &[u64]) -> Vec<QuotaUse> {
        self.zone.quotas.storage.counted().await;
        let (mut quotas, mut here) = (Vec::new(), "/".to_owned());
        for (dir, name) in chain.iter().zip(path.split('/')) {
            here = path::join(&here, name);
            quotas.extend(self.quotas_at(*dir, &here));
        }
        quotas
    }

    fn quotas_at(&self, dir: u64, path: &str) -> Vec<QuotaUse> {
        let mut quotas = self.zone.quotas_of(dir);
        quotas
            .iter_mut()
            .for_each(|it| path.clone_into(&mut it.path));
        quotas
    }

    /// Checks that a content would fit, and returns the quotas that apply to its path.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` with the fact `quota_files` or `quota_bytes`, or if no file can be so large.
    pub async fn check_announced(&self, request: &CheckSpace) -> Result<Vec<QuotaUse>> {
        crate::content::check_file_size(request.size)?;
        let view = self.view(At::Latest).await?;
        let place = self.caller.resolve(&view, &request.path, true).await?;
        self.caller.permit_at(Action::Stat, &place).await?;
        if let Some(room) = self.room_at(&request.path).await? {
            room.check(request.size, request.append)?;
        }
        Ok(self.quotas_along(&place.path, &place.chain).await)
    }

    /// Refuses a content that cannot fit. The caller's right to write must have been checked.
    pub(crate) async fn check_space(&self, path: &str, size: u64) -> Result<()> {
        let room = self.room_at(path).await?;
        room.map_or(Ok(()), |room| room.check(size, false))
    }

    /// Makes a content fail as soon as it exceeds what fits now.
    pub(crate) async fn within_quotas(&self, path: &str, body: ByteStream) -> Result<ByteStream> {
        let Some(room) = self.room_at(path).await? else {
            return Ok(body);
        };
        let mut size = 0;
        Ok(Box::pin(body.map(move |piece| {
            let piece = piece?;
            size += piece.len() as u64;
            room.check(size, false).map(|()| piece)
        })))
    }

    /// Returns `None` if nothing limits the write, or if it repeats a write that was committed.
    async fn room_at(&self, path: &str) -> Result<Option<Room>> {
        if !self.zone.has_quotas() {
            return Ok(None);
        }
        let view = self.view(At::Latest).await?;
        let nearest = self.caller.resolve(&view, path, true).await?.chain.pop();
        let room = self.zone.room_for(nearest.unwrap_or(Ino::ROOT.0)).await?;
        Ok(self.committed_base().await?.is_none().then_some(room))
    }
}
