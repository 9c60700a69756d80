//! Creates, finds and removes mount points. Following them into other zones is the job of the layer
//! above the filesystem.

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Durability, Error, KeyRange, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::helpers::is_permitted;
use nexus_service_api::{Action, Context, Expect};
use nexus_tree::mounts::MountPoints;

use crate::forks::is_forked;
use crate::history::log::ChangeKind;
use crate::keys;
use crate::records::{ChangeRecord, InodeRecord, MOUNT};
use crate::resolve::End;
use crate::services::service_rows::named;
use crate::session::Session;
use crate::steps::{CustomStep, Slot, Step, exists};
use crate::tree::{format_with_mounts, format_with_subzones};
use crate::tx::Tx;
use crate::types::{At, FileKind, Ino};
use crate::zone::Zone;

/// The prefix of the settings `REVISION/INODE`. Each names a mount that had ended by that revision.
const ENDED: &str = "ended-mounts/";

/// A mount point that a caller can see.
#[derive(Clone, Debug)]
pub struct MountPoint {
    /// The path, with symbolic links resolved.
    pub path: String,
    /// The inode number, which identifies the mount.
    pub ino: Ino,
}

#[compile_once]
impl Zone {
    /// Returns the set of mount points that are in use, which commits protect.
    #[must_use]
    pub fn mount_points(&self) -> &MountPoints {
        &self.shared.tree.mounts
    }

    /// Reserves the inode number for a mount point, so that the mount can be recorded before its
    /// directory entry exists.
    ///
    /// # Errors
    ///
    /// Any error from the metastore.
    pub async fn reserve_inode(&self) -> Result<Ino> {
        self.shared
            .inos
            .next(&*self.shared.metastore)
            .await
            .map(Ino)
    }

    /// Raises the zone's format, before it gets a subzone or becomes one.
    ///
    /// # Errors
    ///
    /// Any error from the metastore.
    #[doc(hidden)]
    pub async fn raise_format_for_subzones(&self) -> Result<()> {
        let (tree, mut txn) = (&self.shared.tree, nexus_kernel::Txn::default());
        txn.ops.push(format_with_subzones(tree.content.algorithm()));
        tree.metastore.commit(txn).await.map(drop)
    }

    /// Removes a mount point if it is in the tree, and logs the change under the name of `who`. It
    /// checks no permissions.
    ///
    /// # Errors
    ///
    /// Any error from the metastore.
    pub async fn remove_mount_point(&self, who: &Context, ino: Ino) -> Result<()> {
        self.mount_points().remove(ino.0);
        let step = Step::Custom(Box::new(RemoveMountPoint(ino.0)));
        let caller = self.session(who.clone()).caller;
        caller.run(step, Durability::Sync).await.map(drop)
    }

    /// Records that a mount has ended, because earlier states still have its mount point.
    ///
    /// # Errors
    ///
    /// Any error from the metastore.
    #[doc(hidden)]
    pub async fn note_ended_mount(&self, ino: Ino) -> Result<()> {
        let revision = self.shared.tree.revision().await?.0;
        let (settings, name) = (self.settings(), format!("{ENDED}{revision:020}/{}", ino.0));
        settings.put(&name, Some(Bytes::new()), Expect::Any).await?;
        Ok(())
    }
}

#[compile_once]
impl Session {
    /// Returns the mount point that a path passes through, and the rest of the path as an absolute
    /// path. With `enters`, a path that ends at a mount point counts too, and a final symbolic link
    /// is followed.
    ///
    /// It returns `None` if the path is malformed or the caller may not see the mount point, because
    /// the operation on that path then reports the right error.
    ///
    /// # Errors
    ///
    /// Any error from the stores.
    pub async fn mount_on(
        &self,
        path: &str,
        at: At,
        enters: bool,
    ) -> Result<Option<(MountPoint, String)>> {
        match self.find_mount_on(path, at, enters).await {
            Err(error) if !matches!(error.kind(), Kind::Unavailable | Kind::Corrupt) => Ok(None),
            found => found,
        }
    }

    async fn find_mount_on(
        &self,
        path: &str,
        at: At,
        enters: bool,
    ) -> Result<Option<(MountPoint, String)>> {
        let mut place = self
            .caller
            .resolve(&self.view(at).await?, path, enters)
            .await?;
        match place.end {
            End::Mount => {}
            End::Found(dentry) if enters && dentry.kind == MOUNT => {}
            _ => return Ok(None),
        }
        let point = place.resolved_part().to_owned();
        let rest = Some(&place.path[point.len()..]).filter(|rest| !rest.is_empty());
        let rest = rest.unwrap_or("/").to_owned();
        place.path = point.into();
        self.caller.permit_at(Action::Stat, &place).await?;
        let ino = Ino(*place.chain.last().expect("a chain begins with the root"));
        let path = place.path.into_owned();
        Ok(Some((MountPoint { path, ino }, rest)))
    }

    /// Returns the mount points in use below a directory that the caller can see, in the order of
    /// [`list`](Self::list), and the directory's path with symbolic links resolved.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat).
    pub async fn mounts_below(&self, path: &str, at: At) -> Result<(String, Vec<MountPoint>)> {
        let view = self.view(at).await?;
        let top = self.resolve_permitted(&view, Action::Stat, path, true);
        let top = top.await?;
        let mut points = Vec::new();
        for (path, chain) in view.mounts_in(&[top.ino]).await? {
            if is_permitted(self.caller.permit(Action::Stat, &path, &chain).await)? {
                let ino = Ino(*chain.last().expect("a chain begins with the root"));
                points.push(MountPoint { path, ino });
            }
        }
        points.sort_by(|one, other| one.path.split('/').cmp(other.path.split('/')));
        Ok((top.place.path.into_owned(), points))
    }

    /// Returns the paths of the mounts below a directory of an earlier state that the caller can see, and
    /// that have [ended](Zone::note_ended_mount) since. `inodes` are further ones that are not recorded yet.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat).
    #[doc(hidden)]
    pub async fn ended_mounts_below(
        &self,
        path: &str,
        at: At,
        inodes: Vec<u64>,
    ) -> Result<Vec<String>> {
        let (view, mut ended, mut paths) = (self.view(at).await?, inodes, Vec::new());
        let Some(revision) = view.at else {
            return Ok(paths);
        };
        let prefix = keys::setting(ENDED);
        let mut later = KeyRange::prefix(prefix.clone());
        later.start = keys::setting(&format!("{ENDED}{:020}", revision.0));
        for entry in view.scanner(later, 1_000).all().await? {
            let name = named(entry, &prefix).name;
            ended.extend(name.split_once('/').and_then(|it| it.1.parse::<u64>().ok()));
        }
        if ended.is_empty() {
            return Ok(paths);
        }
        let top = self.resolve_permitted(&view, Action::Stat, path, true);
        let top = top.await?.ino;
        for ino in ended {
            if let Some((path, chain)) = view.path_of(ino).await?
                && chain.contains(&top)
                && is_permitted(self.caller.permit(Action::Stat, &path, &chain).await)?
            {
                paths.push(path);
            }
        }
        Ok(paths)
    }

    /// Returns the mount point with this inode number.
    ///
    /// # Errors
    ///
    /// `NotFound` if the inode is not in the tree, or is hidden from the caller.
    pub async fn mount_point(&self, ino: Ino) -> Result<MountPoint> {
        let (path, _) = self.caller.permit_inode(Action::Stat, ino).await?;
        Ok(MountPoint { path, ino })
    }

    /// Returns the path and the chain that a mount point has, or would have if its removal were undone.
    /// Returns `None` if it is hidden from the caller, or its history is gone.
    #[doc(hidden)]
    pub async fn last_way_to(&self, point: Ino) -> Result<Option<(String, Vec<u64>)>> {
        let view = self.zone.view(At::Latest).await?;
        let Some((path, chain)) = view.last_path_of(point.0).await? else {
            return Ok(None);
        };
        let is_visible = is_permitted(self.caller.permit(Action::Stat, &path, &chain).await)?;
        Ok(is_visible.then_some((path, chain)))
    }

    /// Checks that roles and hooks would let the caller remove all files, as one directory.
    #[doc(hidden)]
    pub async fn permit_removal_of_zone(&self) -> Result<()> {
        let tx = Tx::begin(&self.caller, 0);
        tx.permit_removal_of_zone().await
    }

    /// Checks that [`make_mount_point`](Self::make_mount_point) would succeed now.
    ///
    /// # Errors
    ///
    /// The errors of that method.
    pub async fn check_mount_point(&self, path: &str) -> Result<()> {
        let ino = self.zone.inos.next(&*self.zone.metastore).await?;
        self.caller.rehearse(&[make_step(path, ino)]).await
    }

    /// Creates a mount point with a [reserved](Zone::reserve_inode) number, and its missing parents.
    ///
    /// # Errors
    ///
    /// `AlreadyExists` if the name is taken, `Unsupported` in a fork or an attached store, and
    /// otherwise the errors of [`mkdir`](Self::mkdir).
    pub async fn make_mount_point(&self, path: &str, ino: Ino) -> Result<()> {
        let made = self.caller.run(make_step(path, ino.0), Durability::Sync);
        made.await.map(drop)
    }
}

fn make_step(path: &str, ino: u64) -> Step {
    let path = path.to_owned();
    Step::Custom(Box::new(MakeMountPoint { path, ino }))
}

struct MakeMountPoint {
    path: String,
    ino: u64,
}

#[async_trait]
impl CustomStep for MakeMountPoint {
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        let place = tx.resolve(&self.path, false).await?;
        tx.permit(Action::Create, &place).await?;
        if let End::Found(_) = place.end {
            let hint = "a mount never hides anything; choose a path that does not exist yet";
            return Err(exists(&place.path).with("hint", hint));
        }
        check_plain(tx, &place.path, &place.chain)?;
        let Slot { parent, name } = tx.slot(&place, true).await?;
        let record = tx.blank(FileKind::Directory, 0o755, parent, &name);
        link_mount_point(tx, &place.path, self.ino, record).await?;
        Ok(Some(self.ino))
    }
}

/// Refuses a path in a fork or an attached store, whose entries are copied and recreated.
pub(crate) fn check_plain(tx: &Tx<'_>, path: &str, chain: &[u64]) -> Result<()> {
    let stores = tx.tree().external();
    let is_special = |ino: &u64| is_forked(*ino) || stores.is_some_and(|stores| stores.holds(*ino));
    if !chain.iter().any(is_special) {
        return Ok(());
    }
    Err(Error::unsupported(
        "a mount point cannot be in a fork or an attached store; choose another path",
    )
    .with("path", path))
}

/// Creates the inode of a mount point from the record of a directory, and logs the change.
pub(crate) async fn link_mount_point<'a>(
    tx: &'a mut Tx<'_>,
    path: &str,
    ino: u64,
    record: InodeRecord,
) -> Result<&'a mut ChangeRecord> {
    let (parent, kind) = (record.parent, MOUNT);
    tx.create_named(ino, InodeRecord { kind, ..record }).await?;
    tx.also(format_with_mounts(tx.tree().content.algorithm()));
    // A concurrent removal or fork of an ancestor must start again, and see the mount.
    tx.moves_directory();
    Ok(tx.note(ChangeKind::DirCreate, path, ino, parent))
}

struct RemoveMountPoint(u64);

#[async_trait]
impl CustomStep for RemoveMountPoint {
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        let Some((path, _)) = tx.view().path_of(self.0).await? else {
            return Ok(None);
        };
        let record = tx.inode_mut(self.0).await?;
        let (parent, name) = (record.parent, record.name.clone());
        tx.note(ChangeKind::DirDelete, &path, self.0, parent);
        tx.set_name(parent, &name, None).await?;
        crate::steps::clear_metadata(tx, self.0).await?;
        tx.remove_inode(self.0).await?;
        Ok(None)
    }
}
