//! Benchmarks clusters with many zones and clusters with many files.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nexus_api::WaitForRecords;
use nexus_client::Client;
use tokio::task::block_in_place;

use super::{Cluster, address, create, insist};
use crate::http::Server;
use crate::report::{Report, rate, time};
use crate::scale::resident_mib;
use crate::zone::{TestZone, folder, noise};
use crate::zones::{ZONES, ask};

/// A wait that is long enough for an idle zone to close, first on the leader and then on the
/// followers.
const SETTLED_AFTER: Duration = Duration::from_secs(110);
const IDLE: Duration = Duration::from_secs(20);

pub(crate) async fn idle_zones(report: &mut Report, node: &Path) -> Result<()> {
    let top = folder()?;
    let mut cluster = block_in_place(|| Cluster::start(node, top.path()))?;
    let mut row = |what: &str, figure, limit, met| {
        report.judged(
            format!("3 nodes, {ZONES} zones: {what}"),
            figure,
            String::new(),
            None,
            limit,
            met,
        );
    };
    let (first, start) = (
        cluster.nodes[0]
            .as_ref()
            .context("the first node is not running")?,
        Instant::now(),
    );
    for i in 0..ZONES {
        ask(
            first,
            &cluster.key,
            "POST /api/v2/zones",
            &format!(r#"{{"name":"z{i}"}}"#),
        )?;
        ask(
            first,
            &cluster.key,
            &format!("PUT /zone:z{i}/api/v2/files/f"),
            "text",
        )?;
    }
    row("made, each with a file", time(start.elapsed()), "", None);
    for was_restarted in [false, true] {
        if was_restarted {
            cluster.nodes.fill_with(|| None);
            let start = Instant::now();
            (0..3).try_for_each(|node| cluster.start_node(node))?;
            insist(&cluster.client(0).await?).await?;
            let first = cluster.nodes[0].as_ref().context("it runs")?;
            ensure!(ask(first, &cluster.key, "GET /zone:z7/api/v2/files/f", "")?.ends_with("text"));
            let took = start.elapsed();
            row(
                "all killed, until a zone answers",
                time(took),
                "<= 5 s",
                Some(took.as_secs() < 5),
            );
        }
        let (cpu, mib) = idle(&cluster).await?;
        let what = if was_restarted {
            "idle since the start"
        } else {
            "idle, all were used"
        };
        let figure = format!("{cpu:.1} % of a core, {mib} MiB");
        row(
            what,
            figure,
            "<= 2 %, <= 500 MiB",
            Some(cpu <= 2.0 && mib <= 500),
        );
    }
    Ok(())
}

/// Of the node that takes most.
async fn idle(cluster: &Cluster) -> Result<(f64, u64)> {
    let nodes = || cluster.nodes.iter().flatten();
    tokio::time::sleep(SETTLED_AFTER).await;
    let before = nodes().map(Server::cpu).collect::<Result<Vec<_>>>()?;
    tokio::time::sleep(IDLE).await;
    let (mut cpu, mut mib) = (Duration::ZERO, 0);
    for (node, before) in nodes().zip(before) {
        cpu = cpu.max(node.cpu()? - before);
        mib = mib.max(resident_mib(&node.pid().to_string())?);
    }
    Ok((100.0 * cpu.div_duration_f64(IDLE), mib))
}

/// Creates a second, one after the other, until it has ended.
async fn serving(client: &Client, name: &str, has_ended: impl Fn() -> bool) -> Result<f64> {
    let (start, mut made) = (Instant::now(), 0);
    while !has_ended() {
        create(client, &format!("/{name}-{made}")).await?;
        made += 1;
    }
    Ok(f64::from(made) / start.elapsed().as_secs_f64())
}

pub(crate) async fn snapshot(report: &mut Report, node: &Path, files: usize) -> Result<()> {
    let top = folder()?;
    let data = top.path().join("0");
    let (single, key) = Server::new_node(node, &data)?;
    single.terminate()?;
    let zone = TestZone::open(&data).await?;
    zone.fill("/tree", files, |i| noise(i, 100)).await?;
    zone.close().await?;

    let mut cluster = Cluster::new(node, top.path(), key);
    cluster.command(0, &["init", "--address", &address(0)])?;
    cluster.start_node(0)?;
    let client = cluster.client(0).await?;
    insist(&client).await?;
    let timeout_ms = Some(600_000);
    client
        .call(nexus_api::ask!(WaitForRecords { timeout_ms }))
        .await?;
    let start = Instant::now();
    let alone = serving(&client, "before", || start.elapsed().as_secs() >= 10).await?;
    cluster.join(1)?;
    let (start, folder) = (Instant::now(), top.path().join("1"));
    // The empty one goes when the snapshot has taken its place.
    let (empty, fetched) = (
        folder.join("metastore.redb"),
        folder.join("cluster/state-1.redb"),
    );
    let beside = serving(&client, "meanwhile", || fetched.exists() && !empty.exists()).await?;
    let took = start.elapsed();
    let per_second = std::os::unix::fs::MetadataExt::blocks(&fetched.metadata()?) as f64 * 512e-6
        / took.as_secs_f64();
    let what = format!("a new node fetches {files} files");
    report.row(
        what,
        format!("{}, {per_second:.0} MB/s of its metastore", time(took)),
        String::new(),
        None,
        ">= 50 MB/s",
        per_second >= 50.0,
    );
    let ratio = beside / alone;
    report.row(
        "creates of 1 client meanwhile",
        rate(beside),
        format!("before {}", rate(alone)),
        Some(ratio),
        ">= 0.8",
        ratio >= 0.8,
    );
    Ok(())
}
