//! Collects the problems that the components of a zone report.
//!
//! A component reports its health through a method that returns [`HealthProblem`]s from what it already
//! knows. Calling that method here is all it takes to reach `nexus doctor`, the console and the metric.

use std::time::Duration;

use nexus_api::{Component, HealthProblem, StoreMount};
use nexus_kernel::{Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use tokio::time::timeout;

use crate::{Backups, ServedZone};

/// How long a store may delay the reports of the other components.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

#[compile_once]
impl ServedZone {
    /// Returns what is wrong with this zone. With `check`, its stores are tested first.
    pub(crate) async fn problems(&self, check: bool) -> Vec<HealthProblem> {
        let services = &self.services;
        let mut all = Vec::from_iter(self.stopped_store(check).await);
        match self.unreachable_stores(check).await {
            Ok(stores) => all.extend(stores),
            Err(error) if error.kind() == Kind::Unsupported => {}
            Err(error) => all.push(HealthProblem::new(
                Component::Stores,
                format!("The attached stores cannot be listed: {error}"),
                "nexus stores list",
            )),
        }
        all.extend(self.app.gauges.problems());
        all.extend(services.automation.iter().flat_map(|it| it.problems()));
        all.extend(services.accounts.iter().flat_map(|it| it.problems()));
        all.extend(services.jobs.iter().flat_map(|it| it.problems()));
        all.extend(services.records.iter().flat_map(|it| it.problems()));
        if let (Some(people), Some(vault)) = (&services.people, &services.vault) {
            all.extend(vault.problems());
            all.extend(people.s3_problems(vault));
        }
        all.extend(self.files(Context::system()).read_audit_problems().await);
        for problem in &mut all {
            problem.zone = Some(self.app.zone_id.clone());
        }
        // The root zone has these on behalf of the whole node.
        if let Some(backups) = &services.backups {
            all.extend(lost_bucket(&**backups).await);
            all.extend(failed_backup(&**backups).await);
        }
        all.extend(services.federation.iter().flat_map(|it| it.twin_problems()));
        if let Some(federation) = services.federation.as_ref().filter(|_| self.is_root()) {
            all.extend(federation.unreachable_sites());
        }
        all
    }

    /// A local store stops after its disk has failed. Shared stores are watched by their cluster.
    async fn stopped_store(&self, check: bool) -> Option<HealthProblem> {
        self.services.gate.is_none().then_some(())?;
        let files = self.files(Context::system());
        let test = async {
            if check {
                files.sync().await?;
            }
            files.revision().await
        };
        let error = timeout(ANSWER_WITHIN, test).await.ok()?.err()?;
        let (component, fix) = match error.kind() {
            Kind::Corrupt => (
                Component::Data,
                "stop the node, and see `nexus-node repair --help`",
            ),
            Kind::Unavailable | Kind::LimitExceeded => {
                (Component::Disk, "check the disk, and restart the node")
            }
            _ => return None,
        };
        Some(HealthProblem::new(
            component,
            format!("A store has stopped: {error}"),
            fix,
        ))
    }

    async fn unreachable_stores(&self, check: bool) -> Result<Vec<HealthProblem>> {
        let files = self.files(Context::system());
        if check {
            files.check_stores().await?;
        }
        if self.app.zone.unreachable_stores() == 0 {
            return Ok(Vec::new());
        }
        Ok(files
            .mounted_stores()
            .await?
            .into_iter()
            .filter_map(StoreMount::into_problem)
            .collect())
    }
}

async fn lost_bucket(backups: &dyn Backups) -> Option<HealthProblem> {
    let error = timeout(ANSWER_WITHIN, backups.check_not_superseded())
        .await
        .ok()?
        .err()?;
    Some(HealthProblem::new(
        Component::Bucket,
        format!("The node may no longer write to its bucket: {error}"),
        "stop this node or the one that has taken over its prefix",
    ))
}

async fn failed_backup(backups: &dyn Backups) -> Option<HealthProblem> {
    match backups.status().await {
        Ok(status) => status.into_problem(),
        Err(error) => Some(HealthProblem::new(
            Component::Backup,
            format!("The status of backups cannot be read: {error}"),
            "see the node's log",
        )),
    }
}
