//! A cut: one revision of each of several zones, all of which were current at the same moment.
//!
//! First the zones hold back transactions, one after another and in the order in which transactions take
//! them, so that neither can deadlock. No transaction is then half applied. Next, all zones pause their
//! commits, those with writers last. A zone resumes when it has recorded its revision, or else after a
//! time limit.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Context;
use serde_json::Value;
use tokio::time::timeout;

use super::hold::{Hold, too_slow};
use super::{CutStep, TransactionCall};
use crate::site::Site;
use crate::transport::calls::{Call, encode, not_applied};

/// How long a zone holds back transactions, and how long it pauses commits, if the coordinator is gone.
const HELD_BACK_FOR: Duration = Duration::from_secs(10);
pub(super) const PAUSED_FOR: Duration = Duration::from_secs(3);

#[compile_once]
impl Site {
    /// Pauses the zones under the id `cut`, and returns those that have writers. Each zone must then
    /// commit a record of its revision under [`CurrentCut::take`], which also proves that its leader was
    /// the one that paused. After any failure, call [`end_cut`](Self::end_cut).
    pub(crate) async fn begin_cut(
        &self,
        cut: &str,
        zones: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>> {
        for zone in zones {
            self.send_cut_step(zone, cut, CutStep::HoldBack).await?;
        }
        let busy = self.pause_zones(cut, zones, CutStep::PauseIfIdle).await?;
        self.pause_zones(cut, &busy, CutStep::Pause).await?;
        Ok(busy)
    }

    /// Returns the zones that have not paused.
    async fn pause_zones(
        &self,
        cut: &str,
        zones: &BTreeSet<String>,
        step: CutStep,
    ) -> Result<BTreeSet<String>> {
        let (mut calls, mut running) = (Vec::new(), BTreeSet::new());
        for zone in zones {
            calls.push(self.send_cut_step(zone, cut, step));
        }
        let replies = join_all(calls).await;
        for (zone, is_paused) in zones.iter().zip(replies) {
            if !is_paused? {
                running.insert(zone.clone());
            }
        }
        Ok(running)
    }

    /// Resumes the zones. One that misses the call resumes by itself.
    pub(crate) async fn end_cut(&self, cut: &str, zones: &BTreeSet<String>) {
        let mut calls = Vec::new();
        for zone in zones {
            calls.push(self.send_cut_step(zone, cut, CutStep::Resume));
        }
        drop(timeout(PAUSED_FOR, join_all(calls)).await);
    }

    async fn send_cut_step(&self, zone: &str, cut: &str, step: CutStep) -> Result<bool> {
        let id = cut.to_owned();
        let call = Call::Transaction(TransactionCall::Cut { id, step });
        self.call(zone, call).await.map_err(not_applied)
    }

    pub(super) async fn execute_cut_step(&self, cut: String, step: CutStep) -> Result<Value> {
        let (zone, current) = (&self.state.zone, &self.state.cut);
        let revision = self.state.files(&Context::system()).revision().await?;
        match (step, current.take(&cut)) {
            (CutStep::HoldBack, Ok(repeated)) => current.keep(repeated, HELD_BACK_FOR),
            (CutStep::HoldBack, Err(_)) => {
                let hold = Hold {
                    cut,
                    revision,
                    pause: None,
                    _transactions: zone.transactions().hold_back().await?,
                };
                current.keep(hold, HELD_BACK_FOR);
            }
            (CutStep::PauseIfIdle, Ok(hold))
                if hold.pause.is_none() && hold.revision != revision =>
            {
                current.keep(hold, HELD_BACK_FOR);
            }
            (CutStep::PauseIfIdle | CutStep::Pause, hold) => {
                let mut hold = hold?;
                if hold.pause.is_none() {
                    let pause = timeout(PAUSED_FOR, zone.mount_points().pause_commits()).await;
                    hold.pause = Some(pause.map_err(|_| too_slow())?);
                }
                current.keep(hold, PAUSED_FOR);
                return Ok(encode(true));
            }
            (CutStep::Resume, _) => {}
        }
        Ok(encode(false))
    }
}
