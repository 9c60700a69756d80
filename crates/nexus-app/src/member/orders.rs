//! Applies the coordinator's table and orders on a member.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_placement::{NodeId, Order, Report, Update, Usage};
use nexus_services::task::run_to_completion;
use nexus_services::zones::ListedZone;
use tokio::time::timeout;

use super::{FINISH_WITHIN, MemberZones, refusals};
use crate::ServedZone;

/// For this long after a zone failed to open, the coordinator prefers other nodes for it.
const FAILING_FOR: Duration = Duration::from_secs(10);
/// How long the next leader of a zone may take to catch up.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(3);

impl MemberZones {
    /// Handles a heartbeat.
    pub(super) fn sync(self: &Arc<Self>, update: Update) -> Report {
        let store = self.open.host.contents_store();
        self.table.send_if_modified(|table| {
            let Some(ids) = table.apply(update) else {
                return false;
            };
            self.open.host.identify(&table.root);
            // The cluster's driver must not open the folder of a site's replica.
            let changes = ids
                .iter()
                .filter(|id| !table.get(id).is_some_and(|it| self.holds(it)))
                .map(|id| (&**id, table.get(id).map(|it| &it.at)));
            self.cluster.assign(&Vec::from_iter(changes));
            for entry in ids
                .iter()
                .filter_map(|id| table.get(id))
                .filter(|it| self.leads(it))
            {
                self.open.set_quota(&entry.zone);
                self.open.note_arrival(&entry.zone.name);
            }
            true
        });
        if !self.unassigned().is_empty() {
            let this = Arc::clone(self);
            tokio::spawn(async move { this.release_unassigned().await });
        }
        // The zones are reopened, so that they move their contents.
        if store != self.open.host.contents_store() {
            for (zone, _) in self.open.all() {
                let close = Order::Release {
                    successor: None,
                    is_optional: false,
                };
                tokio::spawn(Arc::clone(self).obey(zone.id.clone(), close));
            }
        }
        self.report()
    }

    fn report(&self) -> Report {
        let usage = |zone: &ServedZone| Usage {
            requests: zone.requests.take_count(),
            is_busy: zone.has_local_work(),
            ..zone.size().unwrap_or_default()
        };
        let open = self
            .open
            .all()
            .into_iter()
            .map(|(listed, zone)| (listed.id.clone(), usage(&zone)));
        let root = self
            .root
            .borrow()
            .as_ref()
            .map(|root| (String::new(), usage(root)));
        let (version, condition) = (self.version(), self.cluster.condition());
        let (table, mut failures) = (self.table.borrow(), self.failures.lock());
        failures.retain(|id, at| {
            at.elapsed() < FAILING_FOR || table.get(id).is_some_and(|it| it.at.leader == self.id)
        });
        drop(table);
        Report {
            version,
            profile: self.profile.clone(),
            is_stalled: condition.is_stalled,
            is_drained: self.is_drained(),
            stands_aside: self.stands_aside(),
            spare_bytes: condition.spare_bytes,
            open: open.chain(root).collect(),
            failing: failures.keys().cloned().chain(condition.damaged).collect(),
        }
    }

    /// Returns the open zones that this member no longer leads.
    fn unassigned(&self) -> Vec<Arc<ListedZone>> {
        let (open, table) = (self.open.all(), self.table.borrow());
        let open = open.into_iter().map(|(zone, _)| zone);
        open.filter(|zone| !table.get(&zone.id).is_some_and(|it| self.leads(it)))
            .collect()
    }

    #[compile_once]
    pub(super) async fn release_unassigned(self: &Arc<Self>) {
        let zones = self.unassigned();
        // A release that is not optional cannot fail.
        join_all(Vec::from_iter(
            zones.iter().map(|zone| self.release(zone, None, false)),
        ))
        .await;
    }

    #[compile_once]
    pub(super) async fn obey(self: Arc<Self>, id: String, order: Order) -> Result<()> {
        let (successor, is_optional) = match order {
            Order::Replicate(epoch, voters) => {
                return self.cluster.replicate(&id, epoch, &voters).await;
            }
            Order::Recover(epoch) => {
                self.failures.lock().remove(&id);
                return self.cluster.recover(&id, epoch).await;
            }
            Order::Release {
                successor,
                is_optional,
            } => (successor, is_optional),
        };
        let listed = self.table.borrow().get(&id).map(|it| it.zone.clone());
        run_to_completion(async move {
            if let Some(zone) = listed {
                return self.release(&zone, successor, is_optional).await;
            }
            self.release_unassigned().await;
            Ok(())
        })
        .await
    }

    /// Closes a zone between requests. New requests wait, and then go to the next leader.
    async fn release(
        self: &Arc<Self>,
        zone: &ListedZone,
        successor: Option<NodeId>,
        is_optional: bool,
    ) -> Result<()> {
        let _guard = self.open.lock(&zone.name).await;
        let Some(open) = self
            .open
            .get(&zone.name)
            .filter(|it| it.listed.id == zone.id)
        else {
            return Ok(());
        };
        let unless = |obstacle: bool, why: &'static str| match obstacle && is_optional {
            true => Err(Error::conflict(why)),
            false => Ok(()),
        };
        let check_work = || {
            unless(
                open.zone.has_local_work(),
                "it has open files, sandboxes or jobs",
            )
        };
        check_work()?;
        if let Some(successor) = successor {
            let prepared = timeout(
                CATCH_UP_WITHIN,
                self.cluster.prepare_successor(&zone.id, successor),
            )
            .await;
            unless(
                !matches!(prepared, Ok(Ok(()))),
                "its next leader has not caught up",
            )?;
        }
        if !is_optional {
            open.zone.requests.stop();
        }
        let paused = open.zone.requests.pause(FINISH_WITHIN).await;
        unless(paused.is_none(), "it has a long request in progress")?;
        check_work()?;
        if successor.is_some() {
            let trail = refusals::recent(&open.zone).await;
            tokio::spawn(Arc::clone(self).pass_refusals(zone.name.clone(), trail));
        }
        drop(open);
        self.open.close(&zone.name).await;
        Ok(())
    }
}
