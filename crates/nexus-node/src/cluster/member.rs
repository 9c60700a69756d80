//! The part of starting a cluster member that is the same with Raft and with a database.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use nexus_host::{Cluster, Environment, Member};
use nexus_kernel::Result;
use nexus_placement::{BUCKET_SETTING, Policy, Profile, Replicas};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::Started;
use crate::config::Config;
use crate::{drivers, sandboxes, tls};

/// The settings that change how a zone behaves, and that would therefore change when it moves. A
/// name that ends with a dot stands for its group.
const COMMON_SETTINGS: &[&str] = &[
    "cluster.copies",
    "cluster.replicas",
    "cluster.replace_after",
    "content.",
    "cors.",
    "dropbox.client_id",
    "google.client_id",
    "hooks.",
    "microsoft.client_id",
    "model.name",
    "mountable",
    "oidc.issuer",
    "outbound.hosts",
    "personal_directories",
    "record_zones",
    "requests.",
    "sandboxes.for",
];

/// Adds the services that belong to the node, and that every zone on it uses. The caller must have
/// locked the data folder.
pub(super) async fn add_node_services(
    environment: &mut Environment,
    config: &Config,
    address: SocketAddr,
) -> Result<()> {
    let (data, services) = (Some(config.data.as_path()), &mut environment.services);
    services.tls = tls::open(config, data)?;
    services.sandboxes = sandboxes::open(config, data, address, services.tls.as_ref()).await?;
    Ok(())
}

/// Serves until `stop` is cancelled, and then runs `close`.
pub(super) fn spawn(
    config: &Config,
    mut environment: Environment,
    cluster: Arc<dyn Cluster>,
    listener: TcpListener,
    stop: CancellationToken,
    close: BoxFuture<'static, Result<()>>,
) -> Started {
    let fingerprint = environment
        .services
        .tls
        .as_ref()
        .map(|tls| tls.fingerprint().to_owned());
    let replicas = match drivers::is_database(&config.stores.metastore) {
        true => Replicas::InDatabase,
        false => config
            .member
            .replicas
            .map_or(Replicas::Auto, Replicas::Exactly),
    };
    environment.storage.sites = drivers::site_stores(config);
    let member = Member {
        cluster,
        profile: profile(config, &environment),
        policy: Policy {
            replicas,
            replace_after: config.member.replace_after,
        },
        follower_reads: config.member.follower_reads,
        shutdown_deadline: config.shutdown_deadline,
        environment,
        stop,
    };
    let serving = tokio::spawn(async move {
        if let Err(error) = member.serve(listener).await.and(close.await) {
            tracing::error!(?error, "this member stopped serving because of an error");
        }
    });
    Started {
        serving,
        fingerprint,
        admin_key: None,
    }
}

fn profile(config: &Config, environment: &Environment) -> Profile {
    let is_common = |name: &str| {
        COMMON_SETTINGS
            .iter()
            .any(|common| name.starts_with(common))
    };
    let settings = config
        .observing
        .settings
        .iter()
        .filter(|(name, _)| is_common(name))
        .cloned();
    let master_key = if config.master_key.is_some() {
        "set"
    } else {
        ""
    };
    let derived = [
        (BUCKET_SETTING, environment.storage.contents_store()),
        ("master_key", master_key.to_owned()),
    ];
    Profile {
        domain: config.member.domain.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        settings: settings
            .chain(derived)
            .map(|(name, value)| (name.to_owned(), value))
            .collect(),
    }
}
