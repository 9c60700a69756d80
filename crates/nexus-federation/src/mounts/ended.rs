//! Names the mounts that an earlier state of a tree has, and that have ended since. Their mount points
//! look like empty directories, even in a zone that no longer has any mount.

use nexus_api::{At, DiffTrees, Glob, Grep, ListDirectory, MeasureUsage, Restore, SearchPassages};
use nexus_dispatch::{AnyRequest, Items};
use nexus_fs::{At as When, PathPattern};
use nexus_kernel::{Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use crate::mounts::space::Space;
use crate::site::Site;
use crate::state::Federation;

/// A directory, and a point in its history.
pub(crate) type PastTree = (String, At);

fn or_root(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}

/// Returns the earlier states of directories that a request reads or restores with all that is below them.
pub(crate) fn past_trees(request: &AnyRequest) -> Vec<PastTree> {
    let mut trees = Vec::new();
    let mut add = |path: &str, at: &At| {
        if !at.is_latest() {
            trees.push((or_root(path).to_owned(), at.clone()));
        }
    };
    if let Some(restore) = request.get::<Restore>() {
        add(&restore.path, &restore.at);
    } else if let Some(diff) = request.get::<DiffTrees>() {
        add(&diff.path, &diff.from);
        add(diff.to_path.as_ref().unwrap_or(&diff.path), &diff.to);
    } else if let Some(list) = request.get::<ListDirectory>().filter(|it| it.recursive) {
        add(&list.path, &list.at);
    } else if let Some(usage) = request.get::<MeasureUsage>() {
        add(&usage.path, &usage.at);
    } else if let Some(search) = request.get::<SearchPassages>() {
        add(search.path.as_deref().unwrap_or("/"), &search.at);
    } else if let Some(Items(grep)) = request.get::<Items<Grep>>() {
        add(&grep.path, &grep.at);
    } else if let Some(Items(glob)) = request.get::<Items<Glob>>()
        && !glob.at.is_latest()
        && let Ok(pattern) = PathPattern::new(&glob.pattern, or_root(&glob.path))
    {
        add(&pattern.base_dir(), &glob.at);
    }
    trees
}

/// Returns a restore's warning about an ended mount. It has only the name, because the paths in a warning
/// are not translated at a mount.
pub(crate) fn not_restored(path: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or(path);
    format!(
        "the mount `{name}` has ended, and is not restored; before you use its path, remove the empty \
         mount point with `nexus rm`, and mount the zone again with `nexus zones mount`"
    )
}

impl Federation {
    /// Returns the mount points of the mounts that have ended, and wait for the release of their references.
    fn ending_mounts(&self) -> Vec<u64> {
        let mounts = self.mounts.all();
        let ending = mounts.values().filter(|it| it.is_ended && !it.is_subfork());
        ending.map(|it| it.ino).collect()
    }
}

#[compile_once]
impl Site {
    /// Returns the paths that the ended mounts have in these trees.
    pub(crate) async fn ended_mounts_in(
        &self,
        who: &Context,
        trees: Vec<PastTree>,
    ) -> Result<Vec<String>> {
        let (files, mut paths) = (self.state.files(who), Vec::new());
        for (path, at) in trees {
            // A mounted zone names its own.
            if self.state.has_mounts()
                && !matches!(Space::locate(self, who, &path, &at, true).await, Ok(None))
            {
                continue;
            }
            let Ok(when) = When::try_from(&at) else {
                continue;
            };
            let ending = self.state.ending_mounts();
            match files.ended_mounts_below(&path, when, ending).await {
                Ok(found) => paths.extend(found),
                Err(error) if error.kind() == Kind::Unavailable => return Err(error),
                // The request itself reports a directory that cannot be read.
                Err(_) => {}
            }
        }
        Ok(paths)
    }
}
