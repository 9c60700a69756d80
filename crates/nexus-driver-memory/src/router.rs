//! An in-memory implementation of [`VfsRouter`], in a `BTreeMap`.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use nexus_kernel::{Error, Mount, Result, Routed, VfsRouter};
use parking_lot::RwLock;

/// The maximum number of entries in a routing table.
const MOUNTS_MAX: usize = 10_000;

/// The reference [`VfsRouter`]. It resolves a path to the [`Mount`] at the path itself or at its
/// nearest ancestor.
#[derive(Default)]
pub struct MemoryRouter {
    mounts: RwLock<BTreeMap<String, Mount>>,
}

impl MemoryRouter {
    /// Creates an empty router.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
}

impl VfsRouter for MemoryRouter {
    fn add(&self, mount: Mount) -> Result<()> {
        check(&mount.point)?;
        let mut mounts = self.mounts.write();
        let full = mounts.len() >= MOUNTS_MAX;
        match mounts.entry(mount.point.clone()) {
            Entry::Occupied(_) => Err(Error::already_exists(
                "this mount point is in use; remove its mount first or choose another \
                 mount point",
            )
            .with("mount point", mount.point)),
            Entry::Vacant(_) if full => Err(Error::limit(
                "the mount table is full; remove a mount first",
            )
            .with("most", MOUNTS_MAX)),
            Entry::Vacant(free) => {
                free.insert(mount);
                Ok(())
            }
        }
    }

    fn remove(&self, point: &str) -> Result<Mount> {
        check(point)?;
        let removed = self.mounts.write().remove(point);
        removed.ok_or_else(|| {
            Error::not_found(
                "this path is not a mount point; list the mounts to find the right path",
            )
            .with("mount point", point)
        })
    }

    fn list(&self) -> Vec<Mount> {
        self.mounts.read().values().cloned().collect()
    }

    fn resolve(&self, path: &str) -> Result<Routed> {
        check(path)?;
        let mounts = self.mounts.read();
        let found = self_and_ancestors(path).find_map(|point| Some((point, mounts.get(point)?)));
        let (point, mount) = found.ok_or_else(|| {
            Error::not_found(
                "no mount covers this path; add a mount at the path or at one of its ancestors",
            )
            .with("path", path)
        })?;
        Ok(Routed {
            mount: mount.clone(),
            rest: below(path, point).to_owned(),
        })
    }
}

/// Returns a path and its ancestors, for example `/a/b`, `/a` and `/`.
fn self_and_ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| match path.rfind('/')? {
        0 if *path == "/" => None,
        0 => Some("/"),
        slash => Some(&path[..slash]),
    })
}

fn below<'a>(path: &'a str, point: &str) -> &'a str {
    if point == "/" {
        return path;
    }
    match &path[point.len()..] {
        "" => "/",
        rest => rest,
    }
}

fn check(path: &str) -> Result<()> {
    let normal = |part: &str| !matches!(part, "" | "." | "..");
    let legal = match path.strip_prefix('/') {
        None => false,
        Some("") => true,
        Some(rest) => rest.split('/').all(normal),
    };
    if legal && !path.contains('\0') {
        return Ok(());
    }
    Err(Error::invalid(
        "invalid path; it must start with /, must not end with /, and must have no empty, \
         . or .. component",
    )
    .with("path", path.escape_debug()))
}
