//! A composed root: a tree that consists only of mounts, which an administrator has put together for
//! one user or agent. A [`VfsRouter`] maps its names to the mounts.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_api::At;
use nexus_dispatch::Dispatcher;
use nexus_fs::normalize;
use nexus_kernel::{Mount, Result, VfsRouter};
use nexus_service_api::Context;
use nexus_service_api::guest::mount_ended;

use crate::mounts::space::{Point, Space, at_beyond};
use crate::site::Site;

mod top;

pub(crate) use top::{directory_stat, page_of};

pub(crate) struct RootSpace {
    site: Site,
    table: Arc<dyn VfsRouter>,
}

impl RootSpace {
    pub(crate) fn new(site: Site, table: Arc<dyn VfsRouter>) -> Self {
        Self { site, table }
    }

    fn point_of(&self, entry: Mount) -> Option<Point> {
        Some(Point {
            mount: self.site.state.mount(entry.target.parse().ok()?)?,
            path: entry.point,
            site: Arc::new(self.site.clone()),
        })
    }

    fn points(&self) -> Vec<Point> {
        let entries = self.table.list().into_iter();
        entries.filter_map(|entry| self.point_of(entry)).collect()
    }
}

#[async_trait]
impl Space for RootSpace {
    fn own(&self) -> &dyn Dispatcher {
        self
    }

    fn site(&self) -> &Site {
        &self.site
    }

    fn is_composed(&self) -> bool {
        true
    }

    async fn locate(
        &self,
        _: &Context,
        path: &str,
        _: &At,
        enters: bool,
    ) -> Result<Option<(Point, String)>> {
        let routed = normalize(path)
            .and_then(|path| self.table.resolve(path))
            .ok();
        let routed = routed.filter(|routed| enters || routed.rest != "/");
        Ok(routed.and_then(|routed| Some((self.point_of(routed.mount)?, routed.rest))))
    }

    async fn below(&self, _: &Context, path: &str, at: &At) -> Result<(String, Vec<Point>)> {
        let descends = path == "/" && at_beyond(at).is_some();
        Ok((
            path.to_owned(),
            if descends { self.points() } else { Vec::new() },
        ))
    }

    async fn point(&self, who: &Context, ino: u64) -> Result<Point> {
        who.principal
            .check_in_force(|| self.site.state.clock.now())?;
        let mut points = self.points().into_iter();
        points
            .find(|point| point.mount.ino == ino)
            .ok_or_else(mount_ended)
    }
}
