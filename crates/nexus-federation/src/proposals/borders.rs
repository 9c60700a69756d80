//! The mounts that a proposal cannot fork, such as those of peers. Their mount points in the proposal lead
//! to the original targets, for reading only.

use std::sync::Arc;

use nexus_api::path::is_within;
use nexus_api::{Right, proposal_paths};
use nexus_dispatch::AnyRequest;
use nexus_fs::{Ino, MountPoint};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::helpers::none_if;

use super::serving::is_by_inode;
use crate::mounts::space::Point;
use crate::records::MountRecord;
use crate::site::Site;

impl Point {
    /// Explains why a proposing key's change cannot pass. Its claim would only let it read.
    pub(crate) fn check_may_propose(&self, who: &Context, request: &AnyRequest) -> Result<()> {
        let is_change = request.row.right == Right::Change && !is_by_inode(request);
        if who.principal.proposal().is_none() || self.mount.is_of_proposal() || !is_change {
            return Ok(());
        }
        let message = if self.mount.is_subzone() && proposal_paths::contains(&self.path) {
            "this key can only propose changes, and this directory became a zone after its proposal was \
             opened, so it can only read there; ask for a new key"
        } else {
            "this key can only propose changes, and this request leads through a mount that cannot be \
             part of a proposal; ask a person to do it"
        };
        Err(Error::denied(message).with("path", &self.path))
    }
}

#[compile_once]
impl Site {
    /// Returns the read-only way through a mount point that a proposal has only inherited.
    pub(crate) async fn inherited_point(&self, point: &MountPoint) -> Result<Option<Point>> {
        if !proposal_paths::contains(&point.path) || self.state.mount(point.ino.0).is_some() {
            return Ok(None);
        }
        let system = self.state.files(&Context::system());
        let original = system.inode_in_origin(point.ino).await?;
        let mount = original.and_then(|ino| self.state.mount(ino.0));
        Ok(mount.filter(|it| !it.is_subfork()).map(|mount| Point {
            path: point.path.clone(),
            mount: Arc::new(MountRecord {
                read_only: true,
                ..MountRecord::clone(&mount)
            }),
            site: Arc::new(self.clone()),
        }))
    }

    /// Returns the [inherited points](Self::inherited_point) below a directory that the caller can see.
    pub(crate) async fn inherited_points(&self, who: &Context, top: &str) -> Result<Vec<Point>> {
        let (files, mut points) = (self.state.files(who), Vec::new());
        let fork = match proposal_paths::split(top) {
            Some((fork, _)) => self.top_of_fork(fork).await?,
            None => None,
        };
        let Some(fork) = fork else {
            return Ok(points);
        };
        let mounts = self.state.mounts.all();
        for mount in mounts.values() {
            if mount.root.is_none()
                && !mount.is_subfork()
                && let Some(ino) = files.inode_in_fork(fork, Ino(mount.ino)).await?
                && let Some(point) = visible(files.mount_point(ino).await)?
                && is_within(&point.path, top)
            {
                points.extend(self.inherited_point(&point).await?);
            }
        }
        Ok(points)
    }
}

/// A mount point outside the key's prefix is refused, and a hidden one is not found.
fn visible(found: Result<MountPoint>) -> Result<Option<MountPoint>> {
    let found = none_if(Kind::PermissionDenied, none_if(Kind::NotFound, found))?;
    Ok(found.flatten())
}
