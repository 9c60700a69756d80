//! Quotas and retention policies, which cover subzones and can be set beyond other mounts.

use futures::{FutureExt, StreamExt, stream};
use nexus_api::path::is_within;
use nexus_api::{
    At, CompactReport, ListMounts, ListQuotas, ListRetention, MountFilter, PoliciesLeft, QuotaKind,
    QuotaUse, RemoveRetention, RetentionPolicy, Rights, RunRetention, SetQuota, SetRetention,
    StatPath, ZoneMount, ask,
};
use nexus_dispatch::{AnyAnswer, AnyRequest, Caller};
use nexus_kernel::{Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::Router;
use super::merging::{ZONES_AT_ONCE, is_closed};
use crate::mounts::globs;
use crate::transport::messages::QuotaCall;

#[compile_once]
impl Router {
    pub(super) async fn list_quotas(
        &self,
        caller: &Caller,
        request: ListQuotas,
    ) -> Result<Vec<QuotaUse>> {
        let (who, path) = (
            &caller.context,
            request.path.clone().unwrap_or_else(|| "/".to_owned()),
        );
        let mut quotas = self
            .quotas_at(caller, &path, AnyRequest::new(request))
            .await?;
        if who.principal.rights != Rights::Admin && who.principal.prefix.is_none() {
            return Ok(quotas);
        }
        for point in self.below(who, &path, &At::latest()).await?.1 {
            if !point.mount.is_subzone() {
                self.left_out.extend([point.path]);
                continue;
            }
            match point
                .dispatch(caller, AnyRequest::new(ListQuotas::default()))
                .await
            {
                Ok(inside) => quotas.extend(self.part::<Vec<QuotaUse>>(inside)),
                Err(error) if is_closed(&error) => {}
                Err(_) => self.left_out.extend([point.path]),
            }
        }
        quotas.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(quotas)
    }

    pub(super) async fn set_quota(
        &self,
        caller: &Caller,
        request: SetQuota,
    ) -> Result<Vec<QuotaUse>> {
        let path = request.path.clone();
        let sets = |limit: Option<u64>| limit.is_some_and(|most| most > 0);
        let uncovered = match sets(request.storage) {
            true => Some(MountFilter::All),
            false => (sets(request.files) || sets(request.bytes)).then_some(MountFilter::Borders),
        };
        if let Some(only) = uncovered {
            let mounts = self
                .paths_below(&caller.context, path.clone(), only)
                .await?;
            self.left_out.extend(mounts);
        }
        self.quotas_at(caller, &path, AnyRequest::new(request))
            .await
    }

    /// Serves a request that returns the quotas of a path, and adds those above its subzone.
    async fn quotas_at(
        &self,
        caller: &Caller,
        path: &str,
        request: AnyRequest,
    ) -> Result<Vec<QuotaUse>> {
        let who = &caller.context;
        let mounted = self.mount_on(who, path, true).await?;
        let found: Vec<QuotaUse> = self.part(self.forward(caller, request).await?);
        match mounted {
            None => self.with_use_of_subzones(who, found).await,
            Some((point, _)) if point.mount.is_subzone() => {
                let above = AnyRequest::new(ask!(ListQuotas {
                    path: Some(point.path)
                }));
                let above = self.space.own().dispatch(caller, above).await?.into_inner();
                Ok([self.with_use_of_subzones(who, above).await?, found].concat())
            }
            Some(_) => Ok(found),
        }
    }

    /// Adds what subzones hold to the quotas of this zone, also for a caller who cannot see them.
    async fn with_use_of_subzones(
        &self,
        who: &Context,
        mut quotas: Vec<QuotaUse>,
    ) -> Result<Vec<QuotaUse>> {
        let (site, mut calls) = (self.space.site(), Vec::new());
        for mount in site.state.subzones() {
            if let Some(path) = site.state.path_of(mount.ino).await?
                && quotas.iter().any(|it| is_within(&path, &it.path))
            {
                let call = async move {
                    (
                        site.call_about_quota(&mount, QuotaCall::Measure).await,
                        mount.ino,
                        path,
                    )
                };
                calls.push(call.boxed());
            }
        }
        let measured: Vec<_> = stream::iter(calls).buffered(ZONES_AT_ONCE).collect().await;
        for (load, ino, path) in measured {
            let mut is_left_out = load.is_err();
            let load = load.unwrap_or_default();
            for quota in quotas.iter_mut().filter(|it| is_within(&path, &it.path)) {
                quota.used += load.get(quota.kind).cast_unsigned();
                is_left_out |= quota.kind == QuotaKind::Storage;
            }
            if is_left_out && self.space.point(who, ino).await.is_ok() {
                self.left_out.extend([path]);
            }
        }
        Ok(quotas)
    }

    /// Returns the border beyond which a policy is stored, and makes the pattern relative to it. A policy
    /// for a subzone stays here, because it belongs to a path and does not move with the subzone.
    async fn border_of_policy(
        &self,
        who: &Context,
        pattern: &mut String,
    ) -> Result<Option<ZoneMount>> {
        let start = globs::start_of(pattern);
        if !pattern.starts_with('/') || self.mount_on(who, &start, true).await?.is_none() {
            return Ok(None);
        }
        let borders = self
            .call(
                who,
                ask!(ListMounts {
                    only: MountFilter::Borders
                }),
            )
            .await?;
        let border = borders
            .into_iter()
            .find(|it| it.problem.is_none() && is_within(&start, &it.path));
        if let Some(border) = &border {
            *pattern = format!("/{}", globs::remainder(pattern, "/", &border.path));
        }
        Ok(border)
    }

    async fn send_policy(
        &self,
        caller: &Caller,
        border: Option<&ZoneMount>,
        request: AnyRequest,
    ) -> Result<AnyAnswer> {
        let mut caller = caller.clone();
        caller.via = border.map(|it| it.via.clone()).unwrap_or_default();
        match caller.via.first() {
            Some(ino) => {
                self.space
                    .point(&caller.context, *ino)
                    .await?
                    .dispatch_via(&caller, request)
                    .await
            }
            None => self.space.own().dispatch(&caller, request).await,
        }
    }

    pub(super) async fn set_retention(
        &self,
        caller: &Caller,
        mut request: SetRetention,
    ) -> Result<RetentionPolicy> {
        let (who, path) = (&caller.context, request.pattern.clone());
        // The zone that stores the policy may not be able to see that this is a directory.
        if path.starts_with('/') && !path.contains(['*', '?', '\\']) {
            let all_below = format!("{}/**", path.trim_end_matches('/'));
            match self
                .call(
                    who,
                    ask!(StatPath {
                        path,
                        no_follow: true
                    }),
                )
                .await
            {
                Ok(stat) if stat.is_dir() => request.pattern = all_below,
                Err(error) if error.kind() == Kind::Unavailable => return Err(error),
                _ => {}
            }
        }
        let written = request.pattern.clone();
        let border = self.border_of_policy(who, &mut request.pattern).await?;
        let set = self.send_policy(caller, border.as_ref(), AnyRequest::new(request));
        let mut policy: RetentionPolicy = set.await?.into_inner();
        let uncovered = self
            .paths_below(who, globs::start_of(&written), MountFilter::Borders)
            .await?;
        self.left_out.extend(uncovered);
        policy.pattern = written;
        Ok(policy)
    }

    pub(super) async fn remove_retention(
        &self,
        caller: &Caller,
        mut request: RemoveRetention,
    ) -> Result<PoliciesLeft> {
        let who = &caller.context;
        // A policy of this zone may be older than the mount at its path.
        let missing = match self
            .send_policy(caller, None, AnyRequest::new(request.clone()))
            .await
        {
            Err(error) if error.kind() == Kind::NotFound => error,
            removed => {
                let left: PoliciesLeft = removed?.into_inner();
                // This includes the subzones that are down, which still have the policy.
                let start = globs::start_of(&request.pattern);
                let unchanged = self.paths_below(who, start, MountFilter::Borders).await?;
                self.left_out.extend(unchanged);
                return Ok(left);
            }
        };
        let border = self
            .border_of_policy(who, &mut request.pattern)
            .await?
            .ok_or(missing)?;
        self.send_policy(caller, Some(&border), AnyRequest::new(request))
            .await?;
        self.call(who, ListRetention::default())
            .await
            .map(PoliciesLeft)
    }

    pub(super) async fn run_retention(
        &self,
        caller: &Caller,
        request: RunRetention,
    ) -> Result<CompactReport> {
        let mut report = self.in_one_zone(caller, request).await?;
        for point in self.below(&caller.context, "/", &At::latest()).await?.1 {
            if point.mount.is_subzone()
                && let Ok(inside) = point.dispatch(caller, AnyRequest::new(request)).await
            {
                let inside: CompactReport = self.part(inside);
                report.rows += inside.rows;
                report.versions += inside.versions;
                report.snapshots += inside.snapshots;
            } else {
                self.left_out.extend([point.path]);
            }
        }
        Ok(report)
    }
}
