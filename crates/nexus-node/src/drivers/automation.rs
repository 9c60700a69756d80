//! What automation reaches others with, and its figures.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use nexus_automation::{Counts, Means};
use nexus_driver_http::GuardedClient;
use nexus_kernel::{Error, Result};
use nexus_server::Sample;
use nexus_service_api::{Brokers, Clock, Entropy, Topic};

use super::part::Value::{Now, Total};
use super::part::{Part, samples};
use crate::config::Config;

pub(crate) use nexus_driver_http::AllowedHosts;

pub(crate) fn means(
    config: &Config,
    clock: &Arc<dyn Clock>,
    entropy: &Arc<dyn Entropy>,
) -> Result<Means> {
    let given = &config.automation;
    let http = Arc::new(GuardedClient::new(given.hosts.clone()));
    let mut means = Means::new(http, Arc::clone(clock), Arc::clone(entropy));
    means.brokers = Some(Arc::new(Listed(given.brokers.clone())));
    means.plugins = super::wasm::engine()?;
    means.programs.clone_from(&given.programs);
    Ok(means)
}

/// The brokers that the node's settings name. An administrator of a zone is not to reach others from its machine.
struct Listed(Vec<String>);

#[async_trait]
impl Brokers for Listed {
    async fn connect(&self, url: &str) -> Result<Arc<dyn Topic>> {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        if !["nats", "tls"].contains(&scheme) {
            return Err(Error::unsupported(
                "changes are exported to NATS, at an address like nats://host:4222/subject",
            ));
        }
        let authority = rest.split(['/', '?', '#', '\\']).next().unwrap_or_default();
        let broker = format!(
            "{scheme}://{}",
            authority.rsplit('@').next().unwrap_or_default()
        );
        if !self
            .0
            .iter()
            .any(|listed| listed.trim_end_matches('/') == broker)
        {
            return Err(Error::denied(
                "this broker is not in the node's setting `outbound.brokers`; add it there as scheme://host:port",
            ));
        }
        super::nats::connect(url).await
    }
}

#[async_trait]
impl Part for Counts {
    fn sample(&self) -> Vec<Sample> {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        samples([
            (
                "automation_runs_open",
                "Runs of workflows that have not ended",
                Now(read(&self.runs_open)),
            ),
            (
                "automation_runs_succeeded",
                "Runs of workflows that succeeded",
                Total(read(&self.runs_succeeded)),
            ),
            (
                "automation_runs_failed",
                "Runs of workflows that failed",
                Total(read(&self.runs_failed)),
            ),
            (
                "automation_deliveries_pending",
                "Events that wait to be sent to a webhook again",
                Now(read(&self.deliveries_pending)),
            ),
            (
                "automation_deliveries_dead",
                "Events that are sent to a webhook no more",
                Total(read(&self.deliveries_dead)),
            ),
            (
                "automation_hooks_failed",
                "Calls of hooks that failed or were dropped",
                Total(read(&self.hooks_failed)),
            ),
        ])
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        Ok(())
    }
}
