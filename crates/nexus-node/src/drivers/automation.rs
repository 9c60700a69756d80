//! Builds the dependencies of automation: the HTTP client, the message brokers and the plugin
//! engine.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_automation::Dependencies;
use nexus_config::Config;
use nexus_driver_http::GuardedClient;
use nexus_kernel::{Error, Result};
use nexus_service_api::{Brokers, Entropy, Topic};

pub(crate) fn means(config: &Config, entropy: &Arc<dyn Entropy>) -> Result<Dependencies> {
    let http = Arc::new(GuardedClient::new(config.outbound_hosts.clone()));
    let mut means = Dependencies::new(http, super::clock(), Arc::clone(entropy));
    means.brokers = Some(Arc::new(AllowedBrokers(config.outbound_brokers.clone())));
    means.plugins = super::plugin_engine()?;
    means.programs.clone_from(&config.hook_programs);
    Ok(means)
}

/// The brokers that the setting `outbound.brokers` allows. A zone's administrator must not be able
/// to connect to any other from the node's machine.
struct AllowedBrokers(Vec<String>);

#[async_trait]
impl Brokers for AllowedBrokers {
    async fn connect(&self, url: &str) -> Result<Arc<dyn Topic>> {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let driver = match scheme {
            "nats" | "tls" => "nats",
            "kafka" | "kafkas" => "kafka",
            _ => {
                return Err(Error::unsupported(
                    "changes can be exported only to NATS and Kafka; expected a URL such as \
                 nats://host:4222/subject or kafka://host:9092/topic",
                ));
            }
        };
        // This must extract the same host as the driver's parser. For these schemes, a backslash
        // does not end the authority.
        let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let hosts = authority.rsplit('@').next().unwrap_or_default();
        let is_listed = |host: &str| {
            let broker = format!("{scheme}://{host}");
            self.0
                .iter()
                .any(|listed| listed.trim_end_matches('/') == broker)
        };
        if !hosts
            .split(|c| c == ',' && driver == "kafka")
            .all(is_listed)
        {
            return Err(Error::denied(
                "this broker is not in the node's setting `outbound.brokers`; add it there as scheme://host:port",
            ));
        }
        super::connect_to_broker(driver, url).await
    }
}
