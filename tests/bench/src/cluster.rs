//! Benchmarks a three-node cluster over gRPC, with a single node as the baseline. The nodes and
//! their clients all run on one machine.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nexus_client::{At, Client, WriteOptions};
use tokio::task::{block_in_place, spawn_blocking};

use crate::http::Server;
use crate::report::{Report, rate, time};
use crate::sample::{concurrent, each};
use crate::zone::{folder, noise};

pub(crate) mod database;
pub(crate) mod large;

const CLIENTS: usize = 100;
const KILLS: usize = 50;
const RESTARTS: usize = 9;
const STREAM_MIB: usize = 256;

struct Cluster {
    binary: PathBuf,
    top: PathBuf,
    key: String,
    nodes: Vec<Option<Server>>,
}

pub(crate) async fn run(report: &mut Report, node: &Path) -> Result<()> {
    let top = folder()?;
    let (single, key) = Server::new_node(node, &top.path().join("single"))?;
    let one = Client::connect(&format!("http://{}", single.address()), &key).await?;
    let mut cluster = block_in_place(|| Cluster::start(node, top.path()))?;
    let (leader, follower) = (cluster.client(0).await?, cluster.client(1).await?);
    compare(report, [&one, &leader, &follower]).await?;
    cluster.fail_over(report).await?;
    cluster.restart(report).await
}

async fn create(client: &Client, path: &str) -> nexus_client::Result<()> {
    client
        .write(path, noise(0, 4096), WriteOptions::default())
        .await
        .map(drop)
}

/// What [`measure`] finds of each; in turns, and the medians.
async fn medians<const N: usize>(clients: [&Client; N]) -> Result<[[f64; 4]; N]> {
    let mut rounds = [const { Vec::new() }; N];
    for round in 0..3 {
        for (subject, client) in clients.into_iter().enumerate() {
            rounds[subject].push(measure(client, &format!("/{round}-{subject}")).await?);
        }
    }
    Ok(rounds.map(|rounds| {
        [0, 1, 2, 3].map(|figure| {
            let mut all: Vec<_> = rounds.iter().map(|round| round[figure]).collect();
            all.sort_by(f64::total_cmp);
            all[all.len() / 2]
        })
    }))
}

/// Of a node by itself, of a leader, and at a follower.
async fn compare(report: &mut Report, clients: [&Client; 3]) -> Result<()> {
    let [one, three, through] = medians(clients).await?;
    let seconds: fn(f64) -> String = |p50| time(Duration::from_secs_f64(p50));
    let mib = |mib| format!("{mib:.0} MiB/s");
    let ratios = [0, 1, 2, 3].map(|figure| three[figure] / one[figure]);
    let rows = [
        (
            "durable create of 4 KiB, 1 client, p50",
            seconds,
            "<= 2.5",
            Some(ratios[0] <= 2.5),
        ),
        (
            "the same, 100 clients",
            rate,
            ">= 0.5",
            Some(ratios[1] >= 0.5),
        ),
        (
            "linearizable stat, 100 clients",
            rate,
            ">= 0.7",
            Some(ratios[2] >= 0.7),
        ),
        ("stream 256 MiB in", mib, "", None),
    ];
    for (figure, (what, show, target, met)) in rows.into_iter().enumerate() {
        let ours = format!(
            "{}; at a follower {}",
            show(three[figure]),
            show(through[figure])
        );
        report.judged(
            format!("3 nodes: {what}"),
            ours,
            format!("1 node {}", show(one[figure])),
            Some(ratios[figure]),
            target,
            met,
        );
    }
    let gain = three[1] * three[0];
    report.row(
        "3 nodes: creates of 100 clients",
        rate(three[1]),
        format!("of 1 client {}", rate(1.0 / three[0])),
        Some(gain),
        ">= 10",
        gain >= 10.0,
    );
    Ok(())
}

async fn measure(client: &Client, name: &str) -> Result<[f64; 4]> {
    rustix::fs::sync();
    let alone = each(500, async |i| {
        create(client, &format!("{name}-alone-{i}"))
            .await
            .expect("a create");
    })
    .await;
    let (shared, top) = (client.clone(), name.to_owned());
    let many = concurrent(1, CLIENTS, 50, move |i| {
        let (client, path) = (shared.clone(), format!("{top}-{i}"));
        async move { create(&client, &path).await.expect("a create") }
    });
    let (many, shared) = (many.await, client.clone());
    let reads = concurrent(1, CLIENTS, 200, move |_| {
        let client = shared.clone();
        async move { drop(client.stat("/", At::latest()).await.expect("a stat")) }
    });
    let (reads, seed) = (
        reads.await,
        name.bytes()
            .fold(0, |seed, byte| seed * 31 + usize::from(byte)),
    );
    let (content, start) = (noise(seed, STREAM_MIB << 20), Instant::now());
    client
        .write(&format!("{name}-large"), content, WriteOptions::default())
        .await?;
    Ok([
        alone.p50().as_secs_f64(),
        many,
        reads,
        STREAM_MIB as f64 / start.elapsed().as_secs_f64(),
    ])
}

/// Asks again until it is acknowledged.
async fn insist(client: &Client) -> Result<()> {
    let start = Instant::now();
    while let Err(error) = create(client, "/again").await {
        ensure!(start.elapsed() < Duration::from_secs(30), error);
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    Ok(())
}

impl Cluster {
    fn new(binary: &Path, top: &Path, key: String) -> Self {
        Self {
            binary: binary.to_owned(),
            top: top.to_owned(),
            key,
            nodes: vec![None, None, None],
        }
    }

    fn start(binary: &Path, top: &Path) -> Result<Self> {
        let mut cluster = Self::new(binary, top, String::new());
        let said = cluster.command(0, &["init", "--address", &address(0)])?;
        cluster.key = said
            .lines()
            .find_map(|line| line.strip_prefix("admin key: "))
            .context("no key")?
            .to_owned();
        cluster.start_node(0)?;
        (1..3).try_for_each(|node| cluster.join(node))?;
        cluster.settle(0)?;
        Ok(cluster)
    }

    fn join(&mut self, node: usize) -> Result<()> {
        let token = self.command(0, &["invite"])?;
        self.command(node, &["join", "--address", &address(node), &token])?;
        self.start_node(node)
    }

    fn command(&self, node: usize, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.binary);
        let output = command
            .arg("--data")
            .arg(self.top.join(node.to_string()))
            .arg("cluster")
            .args(arguments)
            .output()?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    fn start_node(&mut self, node: usize) -> Result<()> {
        self.nodes[node] = Some(Server::node(
            &self.binary,
            &self.top.join(node.to_string()),
        )?);
        Ok(())
    }

    async fn client(&self, node: usize) -> Result<Client> {
        let address = self.nodes[node]
            .as_ref()
            .context("it does not run")?
            .address();
        Ok(Client::connect(&format!("http://{address}"), &self.key).await?)
    }

    /// Until all are up to date, and that one leads.
    fn settle(&self, leader: usize) -> Result<()> {
        let is_settled = |status: String| {
            status.matches("up to date").count() == 3 && !status.contains("learner")
        };
        while !is_settled(self.command(0, &["status"])?) {}
        self.command(0, &["transfer", &address(leader)]).map(drop)
    }

    /// Node 1 or 2, which leads now, and a client at node 0 that was just served.
    async fn take_leader(&mut self, round: usize) -> Result<(usize, Server, Client)> {
        let leader = 1 + round % 2;
        block_in_place(|| self.settle(leader))?;
        let client = self.client(0).await?;
        insist(&client).await?;
        Ok((
            leader,
            self.nodes[leader].take().context("it does not run")?,
            client,
        ))
    }

    async fn fail_over(&mut self, report: &mut Report) -> Result<()> {
        let mut gaps = Vec::new();
        for round in 0..KILLS {
            let (leader, server, client) = self.take_leader(round).await?;
            let start = Instant::now();
            drop(server);
            insist(&client).await?;
            gaps.push(start.elapsed());
            self.start_node(leader)?;
        }
        gaps.sort_unstable();
        for (which, gap, seconds) in [
            ("p50", gaps[KILLS / 2], 1),
            ("the longest", gaps[KILLS - 1], 2),
        ] {
            let what =
                format!("leader killed, until the next acknowledged write: {which} of {KILLS}");
            report.row(
                what,
                time(gap),
                String::new(),
                None,
                &format!("<= {seconds} s"),
                gap <= Duration::from_secs(seconds),
            );
        }
        Ok(())
    }

    async fn restart(&mut self, report: &mut Report) -> Result<()> {
        let mut longest = Duration::ZERO;
        for round in 0..RESTARTS {
            let (leader, server, client) = self.take_leader(round).await?;
            let ended = spawn_blocking(|| server.terminate());
            let mut is_last = false;
            while !std::mem::replace(&mut is_last, ended.is_finished()) {
                let start = Instant::now();
                insist(&client).await?;
                longest = longest.max(start.elapsed());
            }
            ended.await??;
            self.start_node(leader)?;
        }
        let what = format!("leader stopped, the longest gap in writes of {RESTARTS} times");
        report.row(
            what,
            time(longest),
            String::new(),
            None,
            "<= 300 ms",
            longest <= Duration::from_millis(300),
        );
        Ok(())
    }
}

fn address(node: usize) -> String {
    format!("127.0.20.{}:12027", node + 1)
}
