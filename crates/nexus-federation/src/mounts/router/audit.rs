//! Records of reads across mounts. A zone keeps the reads that it served, also of a directory that has
//! been split off since.

use nexus_api::{At, ListReadAudits, ListReads, MountFilter, ReadAudit, ReadPage, SetReadAudit};
use nexus_dispatch::{Caller, Request};
use nexus_fs::{Ino, normalize};
use nexus_kernel::{Kind, Result};
use nexus_service_api::Context;

use super::Router;

impl Router {
    pub(super) async fn set_read_audit(
        &self,
        caller: &Caller,
        request: SetReadAudit,
    ) -> Result<ReadAudit> {
        let (who, path) = (&caller.context, normalize(&request.path)?);
        let mut set = match self.in_one_zone(caller, request.clone()).await {
            Err(error) if error.kind() != Kind::NotFound => return Err(error),
            set => set,
        };
        if !self.space.is_composed() && self.mount_on(who, path, true).await?.is_some() {
            let files = self.space.site().state.files(who);
            let former = files.set_former_read_audits(&request, path).await?;
            set = set.or_else(|missing| former.ok_or(missing));
        }
        let uncovered = self
            .paths_below(who, path.to_owned(), MountFilter::Borders)
            .await?;
        self.left_out.extend(uncovered);
        set
    }

    pub(super) async fn list_read_audits(
        &self,
        caller: &Caller,
        request: ListReadAudits,
    ) -> Result<Vec<ReadAudit>> {
        let mut found = self.in_one_zone(caller, request.clone()).await?;
        let below = self.ask_subzones(&caller.context, request.path, ListReadAudits::default());
        found.extend(below.await?.concat());
        found.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(found)
    }

    pub(super) async fn list_reads(
        &self,
        caller: &Caller,
        mut request: ListReads,
    ) -> Result<ReadPage> {
        let (who, limit) = (&caller.context, request.page_size());
        let mut page = self.in_one_zone(caller, request.clone()).await?;
        let path = request.path.take();
        if let Some((point, rest)) = self
            .mount_on(who, path.as_deref().unwrap_or("/"), true)
            .await?
            && let Some(split) = point.mount.split
        {
            let files = point.site.state.files(who);
            let earlier =
                files.reads_before_split(&request, Ino(point.mount.ino), Ino(split.former), &rest);
            page.merge(earlier.await?, limit);
        }
        for below in self.ask_subzones(who, path, request).await? {
            page.merge(below, limit);
        }
        Ok(page)
    }

    /// Sends a request to each subzone below a path, and names the mounts that give no answer.
    async fn ask_subzones<R: Request + Clone + Sync>(
        &self,
        who: &Context,
        path: Option<String>,
        request: R,
    ) -> Result<Vec<R::Answer>> {
        let mut answers = Vec::new();
        for point in self
            .below(who, path.as_deref().unwrap_or("/"), &At::latest())
            .await?
            .1
        {
            if point.mount.is_subzone()
                && let Ok(answer) = self.call_at(&point, who, request.clone()).await
            {
                answers.push(answer);
            } else {
                self.left_out.extend([point.path]);
            }
        }
        Ok(answers)
    }
}
