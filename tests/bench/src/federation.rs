//! Benchmarks requests that cross mounts, each against the same request without the crossing.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::LocalBoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use nexus_api::{CreateKey, CreateZone, Rights, Role, ShareZone, ask};
use nexus_client::{
    At, Client, Durability, GrepQuery, ListOptions, MkdirOptions, ReadOptions, WriteOptions,
};
use nexus_testkit::faults::{Fault, FaultyLink};
use tempfile::TempDir;

use crate::http::Server;
use crate::report::{Report, time};
use crate::scale::resident_mib;
use crate::zone::{folder, noise};

const MOUNTS: usize = 10_000;
const PROPOSALS: usize = 1_000;
/// The delay that a proxy adds to each call from one cluster to the other.
const ROUND_TRIP: Duration = Duration::from_millis(20);

type Call<'a> = &'a dyn Fn() -> LocalBoxFuture<'a, nexus_client::Result<()>>;

struct Site {
    server: Server,
    client: Client,
    _data: TempDir,
}

impl Site {
    async fn start(node: &Path) -> Result<Self> {
        let data = folder()?;
        let (server, key) = Server::new_node(node, data.path())?;
        let client = Client::connect(&format!("http://{}", server.address()), &key).await?;
        Ok(Self {
            server,
            client,
            _data: data,
        })
    }

    async fn put(&self, path: &str) -> nexus_client::Result<()> {
        let options = WriteOptions {
            parents: true,
            durability: Durability::Relaxed,
            ..WriteOptions::default()
        };
        let text = format!("{path}\n{}needle\n", "some words of a line\n".repeat(200));
        self.client
            .write(path, text.into(), options)
            .await
            .map(drop)
    }

    fn stat<'a>(&'a self, path: &'a str) -> LocalBoxFuture<'a, nexus_client::Result<()>> {
        self.client
            .stat(path, At::latest())
            .map(|it| it.map(drop))
            .boxed_local()
    }

    async fn create_zone(&self, name: &str, at: &str) -> Result<()> {
        let (name, at) = (name.to_owned(), Some(at.to_owned()));
        Ok(self
            .client
            .call(ask!(CreateZone { name, at }))
            .await
            .map(drop)?)
    }

    /// Mounts a directory of `peer` at the same path here. The peer is reached at `address`.
    async fn join(&self, peer: &Self, path: &str, address: &str) -> Result<()> {
        peer.client.mkdir(path, MkdirOptions::default()).await?;
        let url = Some(format!("http://{address}"));
        let share = ask!(ShareZone {
            path: path.to_owned(),
            role: Role::Editor,
            url
        });
        let made = peer.client.federation().share(share).await?;
        self.client
            .federation()
            .join(&made.invitation, path, &path[1..])
            .await?;
        Ok(())
    }
}

/// Times two calls in turn, so that both meet the same noise, and returns their medians.
async fn medians(count: usize, calls: [Call<'_>; 2]) -> Result<[Duration; 2]> {
    let mut times = [Vec::new(), Vec::new()];
    for round in 0..count {
        for which in [round % 2, 1 - round % 2] {
            let start = Instant::now();
            calls[which]().await?;
            times[which].push(start.elapsed());
        }
    }
    Ok(times.map(|mut times| *times.select_nth_unstable(count / 2).1))
}

fn add(report: &mut Report, what: &str, [ours, baseline]: [Duration; 2], against: &str, most: f64) {
    let ratio = ours.div_duration_f64(baseline);
    let baseline = format!("{} {against}", time(baseline));
    report.row(
        what,
        time(ours),
        baseline,
        Some(ratio),
        &format!("<= {most:.2}x"),
        ratio <= most,
    );
}

pub(crate) async fn run(
    report: &mut Report,
    node: &Path,
    earlier: Option<&Path>,
    mib: usize,
) -> Result<()> {
    if let Some(earlier) = earlier {
        without_mounts(report, node, earlier).await?;
    }
    across_a_local_mount(report, node).await?;
    across_a_remote_mount(report, node, mib).await?;
    grep(report, node).await?;
    proposals(report, node).await?;
    many_mounts(report, node).await
}

async fn without_mounts(report: &mut Report, node: &Path, earlier: &Path) -> Result<()> {
    let (now, before) = (Site::start(node).await?, Site::start(earlier).await?);
    let path = "/a/b/c/f";
    let writes = medians(
        2_000,
        [&|| now.put(path).boxed_local(), &|| {
            before.put(path).boxed_local()
        }],
    )
    .await?;
    add(
        report,
        "write without mounts",
        writes,
        "in the other release",
        1.02,
    );
    let stats = medians(10_000, [&|| now.stat(path), &|| before.stat(path)]).await?;
    add(
        report,
        "stat without mounts",
        stats,
        "in the other release",
        1.02,
    );
    Ok(())
}

async fn across_a_local_mount(report: &mut Report, node: &Path) -> Result<()> {
    let (site, plain) = (Site::start(node).await?, Site::start(node).await?);
    site.create_zone("eng", "/eng").await?;
    for number in 0..1_000 {
        for path in [format!("/eng/d/{number}"), format!("/own/d/{number}")] {
            site.put(&path).await?;
            plain.put(&path).await?;
        }
    }
    let stats = medians(
        10_000,
        [&|| site.stat("/own/d/7"), &|| plain.stat("/own/d/7")],
    )
    .await?;
    add(
        report,
        "stat beside a mount",
        stats,
        "in a zone without mounts",
        1.02,
    );
    let stats = medians(
        10_000,
        [&|| site.stat("/eng/d/7"), &|| plain.stat("/eng/d/7")],
    )
    .await?;
    add(
        report,
        "stat across a local mount",
        stats,
        "inside a zone",
        1.1,
    );
    let options = ListOptions {
        details: true,
        limit: 1_000,
        ..ListOptions::default()
    };
    let [across, inside] = [&site, &plain].map(|it| {
        let options = &options;
        move || {
            it.client
                .list("/eng/d", options.clone())
                .map(|it| it.map(drop))
                .boxed_local()
        }
    });
    add(
        report,
        "list 1,000 across a local mount",
        medians(300, [&across, &inside]).await?,
        "inside a zone",
        1.1,
    );
    Ok(())
}

async fn across_a_remote_mount(report: &mut Report, node: &Path, mib: usize) -> Result<()> {
    let (site, peer) = (Site::start(node).await?, Site::start(node).await?);
    let line = FaultyLink::to(peer.server.address().parse()?).await;
    line.choose(|_| Fault::Delayed(ROUND_TRIP));
    site.join(&peer, "/far", &line.address().to_string())
        .await?;
    site.join(&peer, "/near", peer.server.address()).await?;
    let reader = |path: String| {
        let client = &site.client;
        move || {
            let path = path.clone();
            async move { client.read(&path, ReadOptions::default()).await.map(drop) }.boxed_local()
        }
    };
    let paths = ["/far", "/near"].map(|top| format!("{top}{}/f", "/d".repeat(20)));
    for path in &paths {
        peer.put(path).await?;
    }
    let [far, near] = paths.map(reader);
    let [far, near] = medians(50, [&far, &near]).await?;
    let times = [far.saturating_sub(near), ROUND_TRIP];
    add(
        report,
        "read at depth 20 across a remote mount: added by the distance",
        times,
        "for a round trip",
        1.25,
    );

    let pieces = (0..mib).map(|number| Ok(noise(number, 1 << 20)));
    peer.client
        .write_stream(
            "/near/big",
            stream::iter(pieces).boxed(),
            WriteOptions::default(),
        )
        .await?;
    let [across, direct] = [&site, &peer].map(|it| {
        move || {
            async move {
                let content = it.client.open("/near/big", ReadOptions::default()).await?;
                content.body.try_for_each(|_| async { Ok(()) }).await
            }
            .boxed_local()
        }
    });
    let times = medians(3, [&across, &direct]).await?;
    let memory = resident_mib(&site.server.pid().to_string())?;
    add(
        report,
        &format!("read {mib} MiB across a remote mount (node has {memory} MiB)"),
        times,
        "directly",
        1.0 / 0.7,
    );
    Ok(())
}

async fn grep(report: &mut Report, node: &Path) -> Result<()> {
    let (zones, plain) = (Site::start(node).await?, Site::start(node).await?);
    for zone in 0..100 {
        zones
            .create_zone(&format!("z{zone}"), &format!("/z{zone}"))
            .await?;
        for file in 0..100 {
            zones.put(&format!("/z{zone}/{file}")).await?;
            plain.put(&format!("/z{zone}/{file}")).await?;
        }
    }
    let count = async |site: &Site, pattern: &str| {
        let query = GrepQuery {
            pattern: pattern.to_owned(),
            path: "/".to_owned(),
            ..GrepQuery::default()
        };
        site.client
            .grep(query)
            .await?
            .try_fold(0, async |count, _| Ok(count + 1))
            .await
    };
    ensure!(
        count(&zones, "^/z.*/7$").await? == 100,
        "grep missed a zone"
    );
    let count = &count;
    let [across, inside] = [&zones, &plain]
        .map(|it| move || count(it, "^/z.*/7$").map(|it| it.map(drop)).boxed_local());
    add(
        report,
        "grep 10,000 files in 100 mounted zones",
        medians(15, [&across, &inside]).await?,
        "in one zone",
        1.3,
    );
    Ok(())
}

/// The plain writes go to a node that has no proposals.
async fn proposals(report: &mut Report, node: &Path) -> Result<()> {
    let (site, plain) = (Site::start(node).await?, Site::start(node).await?);
    let connect = async |site: &Site, propose: bool| {
        let key = ask!(CreateKey {
            name: "coder".to_owned(),
            id: "coder".to_owned(),
            rights: Rights::ReadWrite,
            propose
        });
        let secret = site.client.call(key).await?.secret;
        Client::connect(&format!("http://{}", site.server.address()), &secret).await
    };
    // An unchanged content might need no commit.
    let count = std::cell::Cell::new(0);
    let write = async |client: &Client| {
        let content = noise(count.replace(count.get() + 1), 4096);
        let written = client.write("/a/b/c/f", content, WriteOptions::default());
        written.await.map(drop)
    };
    site.put("/a/b/c/f").await?;
    plain.put("/a/b/c/f").await?;
    let (agent, writer) = (connect(&site, true).await?, connect(&plain, false).await?);
    for (others, what) in [
        (0, "write in a proposal"),
        (PROPOSALS - 1, "write in one of 1,000 proposals"),
    ] {
        for _ in 0..others {
            write(&connect(&site, true).await?).await?;
        }
        let write = &write;
        let [inside, outside] = [&agent, &writer].map(|it| move || write(it).boxed_local());
        add(
            report,
            what,
            medians(1_000, [&inside, &outside]).await?,
            "outside",
            1.3,
        );
    }
    Ok(())
}

async fn many_mounts(report: &mut Report, node: &Path) -> Result<()> {
    let (many, few) = (Site::start(node).await?, Site::start(node).await?);
    for (site, count) in [(&many, MOUNTS), (&few, 10)] {
        site.create_zone("eng", "/m/0").await?;
        site.put("/m/0/f").await?;
        for number in 1..count {
            site.client
                .federation()
                .mount("eng", &format!("/m/{number}"), false)
                .await?;
        }
    }
    let stats = medians(10_000, [&|| many.stat("/m/7/f"), &|| few.stat("/m/7/f")]).await?;
    add(
        report,
        "stat across one of 10,000 mounts",
        stats,
        "of 10",
        1.02,
    );
    Ok(())
}
