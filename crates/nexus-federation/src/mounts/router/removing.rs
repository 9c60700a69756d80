//! Warns that a removal has unmounted zones, and finds the subzones that were removed.

use nexus_api::path::is_within;
use nexus_api::quoting::shell_word;
use nexus_api::{At, Batch, BatchChanged, BatchStep, Changed, Remove};
use nexus_dispatch::Caller;
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::Router;
use crate::mounts::space::Point;
use crate::records::Target;

#[compile_once]
impl Router {
    pub(super) async fn remove(&self, caller: &Caller, remove: Remove) -> Result<Changed> {
        let points = match remove.recursive {
            true => self.points_in(&caller.context, &remove.path).await?,
            false => Vec::new(),
        };
        let mut changed = self.in_one_zone(caller, remove).await?;
        self.warn_of_unmounts(&caller.context, points, &mut changed)
            .await;
        Ok(changed)
    }

    pub(super) async fn batch(&self, caller: &Caller, batch: Batch) -> Result<BatchChanged> {
        let (who, mut removals) = (&caller.context, Vec::new());
        for (position, step) in batch.steps.iter().enumerate() {
            if let BatchStep::Remove {
                path,
                recursive: true,
                ..
            } = step
            {
                removals.push((position, self.points_in(who, path).await?));
            }
        }
        let mut done = self.in_one_zone(caller, batch).await?;
        for (position, points) in removals {
            if let Some(changed) = done.changes.get_mut(position) {
                self.warn_of_unmounts(who, points, changed).await;
            }
        }
        Ok(done)
    }

    /// Returns the removed subzones that were at or below a path. They still have its history.
    pub(super) async fn removed_below(&self, who: &Context, path: &str) -> Result<Vec<Point>> {
        if self.space.is_composed() || self.mount_on(who, path, true).await?.is_some() {
            return Ok(Vec::new());
        }
        let mut points = self.space.site().removed_points(who).await?;
        points.retain(|point| is_within(&point.path, path));
        Ok(points)
    }

    /// Returns this zone's mount points at or below a path.
    async fn points_in(&self, who: &Context, path: &str) -> Result<Vec<Point>> {
        Ok(match self.mount_on(who, path, true).await? {
            Some((point, rest)) => Vec::from_iter((rest == "/").then_some(point)),
            // The removal itself reports a directory that cannot be read.
            None => {
                self.space
                    .below(who, path, &At::latest())
                    .await
                    .unwrap_or_default()
                    .1
            }
        })
    }

    async fn warn_of_unmounts(&self, who: &Context, points: Vec<Point>, changed: &mut Changed) {
        for Point { mount, path, .. } in points {
            // An undo brings a subzone back, and the path may have been a symbolic link.
            if mount.is_subzone() || self.space.point(who, mount.ino).await.is_ok() {
                continue;
            }
            if mount.is_subfork() {
                changed.warnings.push(format!(
                    "the fork's files in {path} were in another zone, so an undo does not bring them back"
                ));
                continue;
            }
            let source = mount.describe(String::new()).source;
            let advice = match mount.target {
                Target::Zone(_) => format!("run `nexus zones mount {} PATH`", shell_word(&source)),
                _ => "ask its owner for a new invitation".to_owned(),
            };
            changed.warnings.push(format!(
                "{source} was unmounted, and its files were not deleted; an undo does not bring them back, so to see them again, {advice}"
            ));
        }
    }
}
