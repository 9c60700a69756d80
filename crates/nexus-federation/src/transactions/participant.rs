//! What each zone does in a transaction, and how it recovers without the coordinator.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use nexus_api::{At, BatchChanged, Consistency, ZONE_MOUNT};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_fs::across_zones::MAY_RESTART;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{BatchPart, Destination, LocateZones, TransactionCall};
use crate::mounts::router::{Route, Router, several_zones};
use crate::records::Target;
use crate::site::Site;
use crate::transport::calls::{Call, encode};

/// How long a zone waits for the deciding zone, and how long it pauses before it asks again.
const OUTCOME_WITHIN: Duration = Duration::from_secs(6);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(500);
/// An outcome that stays unknown is logged at this interval.
const WARN_EVERY: Duration = Duration::from_secs(60);

impl Router {
    #[compile_once]
    pub(crate) async fn locate_zones(
        &self,
        caller: &Caller,
        paths: LocateZones,
    ) -> Result<Vec<Destination>> {
        let (who, site) = (&caller.context, self.space.site());
        let here = Destination {
            zone: site.state.name.clone(),
            route: Vec::new(),
            subzones: 0,
            path: String::new(),
            epoch: site.state.zone.transactions().epoch().await?,
        };
        let (mut found, mut mounted) = (vec![here; paths.0.len()], BTreeMap::new());
        for (position, (path, enters)) in paths.0.into_iter().enumerate() {
            let Some((point, rest)) = self.space.locate(who, &path, &At::latest(), enters).await?
            else {
                site.check_may_take_part()
                    .map_err(|error| error.with("path", &path))?;
                found[position].path = path;
                continue;
            };
            let (_, positions, paths) =
                mounted
                    .entry(point.mount.ino)
                    .or_insert((point, Vec::new(), Vec::new()));
            positions.push(position);
            paths.push((rest, enters));
        }
        for (ino, (point, positions, paths)) in mounted {
            if matches!(point.mount.target, Target::Peer(_)) {
                return Err(point.across(
                    "the paths are in different zones, and the zone of a peer cannot be changed \
                     atomically with another; send one request for each zone, or use `nexus mv`",
                ));
            }
            let beyond = point.call(who, LocateZones(paths)).await?;
            for (position, mut destination) in positions.into_iter().zip(beyond) {
                if point.mount.is_subzone() && destination.tree().is_empty() {
                    destination.subzones += 1;
                }
                destination.route.insert(0, ino);
                found[position] = destination;
            }
        }
        Ok(found)
    }

    /// Sends a part towards its zone, or serves it there.
    #[compile_once]
    pub(crate) async fn batch_part(
        &self,
        caller: &Caller,
        part: BatchPart,
    ) -> Result<Option<BatchChanged>> {
        let site = self.space.site();
        let (is_for_here, mut request) = (part.zone == site.state.name, AnyRequest::new(part));
        let answer = match self.locate(&caller.context, &mut request).await? {
            Route::Apart(point) => return Err(several_zones(&point)),
            Route::Through(point) => point.dispatch(caller, request).await?,
            Route::Here if is_for_here => {
                site.check_may_take_part()?;
                self.space.own().dispatch(caller, request).await?
            }
            Route::Here => {
                let error =
                    Error::conflict("a mount changed during the change across zones; try again");
                return Err(error.with(MAY_RESTART, true));
            }
        };
        Ok(answer.into_inner())
    }
}

impl Site {
    /// Refuses a zone that could lose an acknowledged part, or whose other sites could see half.
    fn check_may_take_part(&self) -> Result<()> {
        if self.state.mode(&self.node.mechanisms()) == Consistency::Strong
            && !self.state.is_shared()
        {
            return Ok(());
        }
        Err(Error::unsupported(
            "the paths are in different zones, and a zone that is async, eventual or shared with \
             other sites cannot be changed atomically with another; send one request for each \
             zone, or use `nexus mv`",
        )
        .with(ZONE_MOUNT, true))
    }

    #[compile_once]
    pub(crate) async fn execute_transaction_call(&self, call: TransactionCall) -> Result<Value> {
        let transactions = self.state.zone.transactions();
        match call {
            TransactionCall::Finish { id, commits } => Ok(encode(
                transactions
                    .finish(&id, commits)
                    .await?
                    .map(|revision| revision.0),
            )),
            TransactionCall::Cut { id, step } => self.execute_cut_step(id, step).await,
            TransactionCall::Backup { cut, step } => {
                self.execute_backup_step(&cut, step).await.map(encode)
            }
            TransactionCall::Resolve { decider } => {
                if let Some((id, _)) = transactions.prepared().filter(|part| part.1 == decider) {
                    self.resolve_part(id, &decider).await?;
                }
                transactions.sync().await.map(encode)
            }
            TransactionCall::Outcome { id, participant } => {
                transactions.outcome(&id, &participant).await.map(encode)
            }
        }
    }

    /// Ends the held part, if there is one.
    #[compile_once]
    pub(crate) async fn resolve_held_part(&self) -> Result<()> {
        match self.state.zone.transactions().prepared() {
            Some((id, decider)) => self.resolve_part(id, &decider).await,
            None => Ok(()),
        }
    }

    /// Ends a part as the deciding zone says. If that zone was destroyed, the part is aborted.
    async fn resolve_part(&self, id: String, decider: &str) -> Result<()> {
        let call = Call::Transaction(TransactionCall::Outcome {
            id: id.clone(),
            participant: self.state.name.clone(),
        });
        let outcome = timeout(OUTCOME_WITHIN, self.try_call::<bool>(decider, call)).await;
        let outcome = outcome
            .map_err(|_| Error::unavailable("the deciding zone does not answer; try again"))??;
        self.state
            .zone
            .transactions()
            .finish(&id, outcome == Some(true))
            .await
            .map(drop)
    }

    /// Makes every zone end the part that this zone has committed, before the decision is destroyed.
    #[compile_once]
    pub(crate) async fn resolve_participants(&self) -> Result<()> {
        for zone in self.state.zone.transactions().participants().await? {
            let decider = self.state.name.clone();
            let call = Call::Transaction(TransactionCall::Resolve { decider });
            self.try_call::<()>(&zone, call).await.map_err(|error| {
                Error::unavailable(
                    "another zone may still need the outcome of a change that this zone decided; \
                     bring that zone back, or destroy it first",
                )
                .with(crate::mounts::reconciling::HELD_BY, &zone)
                .because(error)
            })?;
        }
        Ok(())
    }

    /// Returns the task that ends the parts that their coordinator has left. Call this before the
    /// zone serves requests, and run the task until it closes.
    pub fn resolve_parts(&self) -> BoxFuture<'static, ()> {
        let site = self.node.downgrade();
        let (mut due, mut next_warning) = (self.state.zone.transactions().serve(), Instant::now());
        Box::pin(async move {
            loop {
                let Ok(Some(deadline)) = due.wait_for(Option::is_some).await.map(|it| *it) else {
                    return;
                };
                if let Ok(Ok(())) = timeout_at(deadline, due.changed()).await {
                    continue;
                }
                let Some(site) = site() else { return };
                let transactions = site.state.zone.transactions();
                if let Some((id, decider)) = transactions.prepared()
                    && let Err(error) = site.resolve_part(id, &decider).await
                {
                    transactions.set_aside();
                    if Instant::now() >= next_warning {
                        next_warning = Instant::now() + WARN_EVERY;
                        tracing::warn!(
                            %error,
                            zone = site.state.name,
                            deciding_zone = decider,
                            "cannot end a change across zones yet, so its files are unavailable; will retry"
                        );
                    }
                    sleep(ASK_AGAIN_AFTER).await;
                }
            }
        })
    }
}
