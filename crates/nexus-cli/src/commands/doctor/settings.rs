//! The `settings` check of `nexus doctor`: finds risky settings on each node that the URL lists.

use std::time::Duration;

use nexus_api::{GetCluster, ListWebhooks};
use nexus_client::{Client, Error, Kind, ReadOptions, Result};

use super::{Check, Risk};
use crate::app::App;
use crate::report::note;

/// A follower opens the zone at its first read, and forwards reads to the leader until then.
const FOLLOWER_TRIES: usize = 25;
const FOLLOWER_PAUSE: Duration = Duration::from_millis(200);

pub(super) async fn risks(app: &mut App) -> Result<Vec<Risk>> {
    let webhooks = app.client().await?.call(ListWebhooks::default()).await?;
    let (mut risks, mut nodes) = (Vec::new(), Vec::new());
    for url in app.url().split(',').map(str::trim) {
        let reached = async {
            let node = app.client_at(url).await?;
            read(&node, "instance").await.map(|_| (url, node))
        };
        match reached.await {
            Ok(node) => nodes.push(node),
            Err(error) => risks.push(unchecked(url, error)?),
        }
    }
    if nodes.len() > 1 && is_on_a_database(&nodes[0].1).await {
        note(
            "only the settings of the root zone's leader are checked; `nexus zones placement` lists the nodes that differ",
        );
        nodes.truncate(1);
    }
    if let Some((one, other)) = answered_by_one_node(&nodes).await? {
        risks.push(Check::Settings.risk(
            format!(
                "The same node responded for both {one} and {other}, so the settings of the \
                 other node were not checked."
            ),
            "run `nexus-node config show` on both machines; followers report their own \
             settings only with `cluster.follower_reads = true`",
        ));
    }
    for (url, node) in &nodes {
        risks.extend(settings_of(node, url, !webhooks.is_empty()).await?);
    }
    Ok(risks)
}

/// Nodes on a database have no log, and none of them serves reads as a follower.
async fn is_on_a_database(node: &Client) -> bool {
    let cluster = node.call(GetCluster::default()).await;
    cluster.is_ok_and(|it| it.is_on_a_database())
}

fn unchecked(url: &str, error: Error) -> Result<Risk> {
    match error.kind() {
        Kind::Unavailable => Ok(Check::Settings.risk(
            format!("The node at {url} does not respond: {error}"),
            "start that node, or remove it from NEXUS_URL",
        )),
        Kind::NotFound => Ok(Check::Settings.risk(
            format!(
                "The settings of {url} were not checked: a stored /__sys__ hides them, or the \
                 node runs an earlier version."
            ),
            format!("{} mv /__sys__ /__sys__.old", crate::advice::on_node()),
        )),
        _ => Err(error),
    }
}

/// Returns two URLs that still reach the same process after followers have had time to open the
/// zone.
async fn answered_by_one_node<'u>(
    nodes: &[(&'u str, Client)],
) -> Result<Option<(&'u str, &'u str)>> {
    let mut twins = None;
    for _ in 0..FOLLOWER_TRIES {
        let mut instances = std::collections::HashMap::new();
        twins = None;
        for (url, node) in nodes {
            let earlier = instances.insert(read(node, "instance").await?, *url);
            twins = twins.or(earlier.map(|earlier| (earlier, *url)));
        }
        if twins.is_none() {
            break;
        }
        tokio::time::sleep(FOLLOWER_PAUSE).await;
    }
    Ok(twins)
}

async fn read(node: &Client, name: &str) -> Result<String> {
    let path = format!("/__sys__/{name}");
    let file = node.read(&path, ReadOptions::default()).await?;
    Ok(String::from_utf8_lossy(&file.bytes).trim().to_owned())
}

async fn settings_of(node: &Client, url: &str, has_webhooks: bool) -> Result<Vec<Risk>> {
    let is = async |name: &str, value: &str| read(node, name).await.map(|found| found == value);
    let has_no_tls =
        is("settings/tls.self_made", "false").await? && is("settings/tls.certificate", "").await?;
    let states = [
        (
            is("cluster-member", "true").await?
                && is("settings/cluster.required", "false").await?
                && !is("settings/metastore", "raft").await?,
            "is a member of a cluster, and would start as an empty single node if it lost its data folder",
            "cluster.required = true",
        ),
        (
            has_no_tls && is("settings/allow_remote", "true").await?,
            "may serve other machines without TLS, so keys and files can travel unencrypted",
            "tls.self_made = true",
        ),
        (
            has_webhooks && is("settings/master_key", "").await?,
            "has no master key, so the secrets of webhooks are stored unencrypted",
            "master_key = \"file:PATH\"",
        ),
        (
            is("settings/object_adopt", "true").await?,
            "takes over its bucket prefix at every start, and so would a copy of it",
            "object_adopt = false",
        ),
        (
            is("settings/personal_directories", "open").await?,
            "creates personal memories and trajectories readable by everybody",
            "personal_directories = \"private\"",
        ),
    ];
    let risky = states.into_iter().filter(|(holds, ..)| *holds);
    let risks = risky.map(|(_, problem, setting)| {
        Check::Settings.risk(
            format!("The node at {url} {problem}."),
            format!("set `{setting}` in its configuration file, and restart it"),
        )
    });
    Ok(risks.collect())
}
