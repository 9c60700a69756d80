//! An undo by revision works in one zone, but a merge, a restore or a move may have committed in several.
//! This finds the other commits by their request id.

use nexus_api::path::is_within;
use nexus_api::quoting::shell_word;
use nexus_api::time::format_rfc3339;
use nexus_api::{At, MountFilter, ReadLog, Record, Undo, UndoReport, ask};
use nexus_dispatch::Caller;
use nexus_kernel::{Kind, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::left_out::{remainder, unchecked};
use super::{Step, combined, has_nothing_to_undo, steps_of};
use crate::mounts::router::Router;
use crate::mounts::router::merging::is_closed;

/// How much earlier another zone may have committed its part, in nanoseconds.
const EARLIER_MAX: i64 = 3_600_000_000_000;

#[compile_once]
impl Router {
    /// Undoes revisions of one zone, and names what the same request did in the rest of a split tree.
    pub(super) async fn undo_revisions(&self, caller: &Caller, undo: Undo) -> Result<UndoReport> {
        let who = &caller.context;
        let steps = self.steps_before_splits(who, &undo).await?;
        if !steps.is_empty() {
            return Ok(combined(self.run_all(caller, &undo, steps).await?));
        }
        if who.principal.guest().is_some() || self.space.site().state.subzones().is_empty() {
            return self.in_one_zone(caller, undo).await;
        }
        let subzones = |top: &str| self.paths_below(who, top.to_owned(), MountFilter::Subzones);
        let Some(revision) = undo.operation.or(undo.save) else {
            self.left_out
                .extend(subzones(undo.path_prefix.as_deref().unwrap_or("/")).await?);
            return self.in_one_zone(caller, undo).await;
        };
        let log = ask!(ReadLog {
            path_prefix: undo.path_prefix.clone(),
            since: Some(revision.saturating_sub(1).to_string().into()),
            limit: Some(1),
            in_parts: true,
        });
        // The undo itself reports a revision that cannot be read.
        let record = self
            .call(who, log)
            .await
            .ok()
            .and_then(|mut it| it.records.pop());
        let Some(record) = record.filter(|it| it.operation.is_some() && it.request_id.is_some())
        else {
            return self.in_one_zone(caller, undo).await;
        };
        let mut zones = subzones("/").await?;
        zones.insert(0, "/".to_owned());
        // These have reported a revision for each zone, to be reverted from the bottom up.
        if matches!(record.operation.as_deref(), Some("undo" | "restore"))
            && let Some(top) = undo.operation.and(undo.path_prefix.as_deref())
        {
            zones.retain(|zone| is_within(zone, top));
        }
        let mut report = self.in_one_zone(caller, undo).await?;
        zones.retain(|zone| zone.trim_end_matches('/') != report.zone_path.trim_end_matches('/'));
        for zone in zones {
            let message = match self.part_in(who, &zone, &record).await {
                Ok(None) => continue,
                Ok(Some(part)) => format!(
                    "the same request also changed this zone; run `nexus undo {part} --path {}`",
                    shell_word(&zone)
                ),
                Err(error) if is_closed(&error) => continue,
                Err(error) => unchecked("this zone", &error),
            };
            report.remaining.push(remainder(Some(zone), message));
        }
        Ok(report)
    }

    /// Divides revisions between this zone and the subzones that were split off since, if there are any.
    async fn steps_before_splits(&self, who: &Context, undo: &Undo) -> Result<Vec<Step>> {
        let Some(first) = undo.operation.or(undo.save).or(undo.from) else {
            return Ok(Vec::new());
        };
        let (top, mut later) = (undo.path_prefix.as_deref().unwrap_or("/"), Vec::new());
        let mut beyond_range = Vec::new();
        for point in self.below(who, top, &At::latest()).await?.1 {
            let split = point.mount.split.map_or(0, |it| it.revision);
            if point.mount.is_subzone() && undo.to.is_some_and(|to| to > split) {
                beyond_range.push(point.path.clone());
            }
            if first <= split
                && point
                    .before_split(who, &At::revision(Revision(split)))
                    .await?
                    .is_some()
            {
                later.push(point);
            }
        }
        if later.is_empty() {
            return Ok(Vec::new());
        }
        self.left_out.extend(beyond_range);
        let mut steps = steps_of(undo.clone(), later);
        for step in &mut steps {
            // Later revisions mean other commits there.
            if let Some(split) = step.mount().and_then(|it| it.split) {
                step.undo.to = undo.to.map(|to| to.min(split.revision));
            }
        }
        Ok(steps)
    }

    /// Returns the revision of a commit in `zone` that came from the same request, and is still in effect.
    async fn part_in(&self, who: &Context, zone: &str, of: &Record) -> Result<Option<u64>> {
        let path_prefix = Some(zone.to_owned()).filter(|zone| zone != "/");
        let mut log = ask!(ReadLog {
            path_prefix: path_prefix.clone(),
            request_id: of.request_id.clone(),
            operation: of.operation.clone(),
            since: Some(At::from(format_rfc3339(Timestamp(of.time.0 - EARLIER_MAX)))),
            limit: Some(1),
            in_parts: true,
        });
        loop {
            let page = match self.call(who, log.clone()).await {
                // The zone is younger than that.
                Err(error) if error.kind() == Kind::NotFound && log.since.take().is_some() => {
                    continue;
                }
                page => page?,
            };
            for record in page.records {
                let (operation, path_prefix) = (Some(record.revision.0), path_prefix.clone());
                let plan = ask!(Undo {
                    operation,
                    path_prefix,
                    dry_run: true
                });
                let planned = self.in_one_zone(&Caller::new(who.clone()), plan).await;
                if !planned.is_err_and(|error| has_nothing_to_undo(&error)) {
                    return Ok(operation);
                }
            }
            log.cursor = page.next;
            if log.cursor.is_none() {
                return Ok(None);
            }
        }
    }
}
