//! Measures zones whose sites are far apart. Each result and its baseline come from the same run.
//!
//! Many kernels lack netem, so rules in each namespace divert the connections between two nodes
//! through a proxy that delays them. The sites know each other by loopback URLs, and use no TLS.

mod edit;
mod rename;
mod throughput;

use std::fs::{self, File};
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use nexus_peers::proxy::Proxy;
use serde_json::json;

use crate::api::Api;
use crate::cluster::{Cluster, Setup};
use crate::enclosure::FOLDER;
use crate::http::JSON;
use crate::load::noise;
use crate::shell::{output, patiently, pause, within};
use crate::{install, network, usage};

const TIMEOUT_SECONDS: u32 = 1800;
const SYNCTHING_PORT: u16 = 22000;
/// The ports of Raft, one for each shared zone, and those of rsync and Syncthing.
const PORTS: [u16; 4] = [2030, 2031, 873, SYNCTHING_PORT];
const ROUNDS: usize = 5;
const BATCH_FILES: usize = 1000;
const BATCH_FILE_BYTES: usize = 128;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Part {
    /// A write in each mode, against a zone with one site.
    Write,
    /// A read at a replica, against a zone with one site.
    Read,
    /// Catching up with many small files, against rsync.
    Small,
    /// Catching up with one changed MiB in a large file, against rsync.
    Large,
    /// A batch over two zones of a cluster, against one inside a zone.
    Batch,
    /// What renaming a large directory costs the other site, against an empty directory.
    Rename,
    /// How soon an edit reaches a connected site, against Syncthing.
    Edit,
    /// Batched writes per second in eventual and async zones, against a zone with one site.
    Throughput,
}

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Measure only these parts, separated by commas.
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    only: Vec<Part>,
    /// The round trip between the sites, in milliseconds.
    #[arg(long, default_value_t = 50)]
    delay: u64,
    /// The number of files. The default is 10,000 for small, and 100,000 for rename and throughput.
    #[arg(long)]
    files: Option<NonZeroUsize>,
    /// The size of the large file.
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u16).range(2..))]
    large_mib: u16,
}

impl Options {
    fn includes(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }

    fn files_or(&self, default: usize) -> usize {
        self.files.map_or(default, NonZeroUsize::get)
    }

    /// Installs what the parts need. It must be called outside the namespaces.
    pub(crate) fn install(&self) -> Result<()> {
        if self.includes(Part::Edit) {
            install::syncthing()?;
        }
        Ok(())
    }
}

pub(crate) fn run(program: &Path, options: &Options) -> Result<()> {
    let parts = Part::value_variants()
        .iter()
        .filter(|it| options.includes(**it));
    for (first, part) in (1..).step_by(3).zip(parts) {
        let measure = match part {
            Part::Write => Pair::write,
            Part::Read => Pair::read,
            Part::Small => Pair::small,
            Part::Large => Pair::large,
            Part::Rename => rename::measure,
            Part::Edit => edit::measure,
            Part::Throughput => throughput::measure,
            Part::Batch => {
                batch(program, first)?;
                continue;
            }
        };
        let mut pair = Pair::start(program, first, Duration::from_millis(options.delay))?;
        measure(&mut pair, options)?;
        pair.sites.into_iter().try_for_each(Cluster::destroy)?;
    }
    Ok(())
}

fn compare(what: &str, result: f64, baseline: f64) {
    let ratio = result / baseline;
    let digits = if ratio < 0.1 { 3 } else { 2 };
    println!("{what}: {result:.2} / {baseline:.2} = {ratio:.digits$}");
}

fn seconds(work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let begin = Instant::now();
    work().map(|()| begin.elapsed().as_secs_f64())
}

/// Returns the median milliseconds of each subject's calls. The subjects take turns, with a pause
/// so that the replication of one does not slow down the next.
fn medians<const N: usize>(
    calls: usize,
    mut call: impl FnMut(usize, usize) -> Result<()>,
) -> Result<[f64; N]> {
    let mut times = [const { Vec::new() }; N];
    for round in 0..ROUNDS {
        for (subject, times) in times.iter_mut().enumerate() {
            pause(500);
            for number in round * calls..(round + 1) * calls {
                times.push(1e3 * seconds(|| call(subject, number))?);
            }
        }
    }
    Ok(times.map(median))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Returns when a change has arrived. Each pause is 1 ms or 2 % of the time so far, so that
/// checking takes little from the work that is measured.
fn poll(has_arrived: &mut dyn FnMut() -> Result<bool>) -> Result<()> {
    let begin = Instant::now();
    while !has_arrived()? {
        ensure!(
            begin.elapsed().as_secs() < u64::from(TIMEOUT_SECONDS),
            "a change has not arrived after {TIMEOUT_SECONDS} s"
        );
        pause((begin.elapsed().as_millis() as u64 / 50).max(1));
    }
    Ok(())
}

/// Returns random printable characters.
fn text(length: usize) -> Result<String> {
    let bytes = noise(length)?;
    Ok(bytes.iter().map(|it| char::from(b'0' + it % 43)).collect())
}

/// Returns the bodies of batches that create the files `0`, `1` and so on in a new directory.
fn batches(directory: &str, files: usize) -> Result<Vec<String>> {
    let mut bodies = Vec::new();
    for first in (0..files).step_by(BATCH_FILES) {
        let mut steps = Vec::new();
        for number in first..files.min(first + BATCH_FILES) {
            let (path, content) = (format!("{directory}/{number}"), text(BATCH_FILE_BYTES)?);
            steps.push(json!({"op": "write", "path": path, "content": content, "parents": true}));
        }
        bodies.push(json!({"steps": steps}).to_string());
    }
    Ok(bodies)
}

fn send_batch(api: &mut Api, node: usize, body: &str) -> Result<()> {
    let answer = api.send(node, "POST /api/v2/batch", &[JSON], body.as_bytes())?;
    answer.success().map(drop).context("a batch failed")
}

/// Two single nodes, with a client for each.
struct Pair {
    sites: Vec<Cluster>,
    nodes: [usize; 2],
    apis: [Api; 2],
    _proxies: Vec<Proxy>,
}

impl Pair {
    fn start(program: &Path, first: usize, delay: Duration) -> Result<Self> {
        let (nodes, mut sites, mut proxies) = ([first, first + 1], Vec::new(), Vec::new());
        let public = |node: usize| SocketAddr::from(([127, 0, 0, 1], 3000 + node as u16));
        for (node, other) in [(first, first + 1), (first + 1, first)] {
            let settings = vec![
                ("NEXUS_PUBLIC_URL", format!("http://{}", public(node))),
                (
                    "NEXUS_SITES_ADDRESS",
                    format!("{}:{}", network::host(node), PORTS[0]),
                ),
            ];
            let setup = Setup {
                program: program.to_owned(),
                settings,
                standalone: true,
                on_disk: true,
                ..Setup::default()
            };
            sites.push(Cluster::found(setup, node..=node)?);
            let direct = PORTS.map(|port| [SocketAddr::from((network::host(other), port)); 2]);
            for [dialled, server] in direct
                .into_iter()
                .chain([[public(other), network::door(other)]])
            {
                let proxy = Proxy::start_at(network::BRIDGE, server, delay)?;
                network::divert(node, dialled, proxy.address)?;
                proxies.push(proxy);
            }
        }
        let apis = [0, 1].map(|site| Api::new(sites[site].key(), TIMEOUT_SECONDS));
        Ok(Self {
            sites,
            nodes,
            apis,
            _proxies: proxies,
        })
    }

    fn create(&mut self, site: usize, zone: &str) -> Result<()> {
        self.apis[site]
            .post(
                self.nodes[site],
                "zones",
                &json!({"name": zone, "at": format!("/{zone}")}),
            )
            .map(drop)
    }

    /// Gives both sites a zone that is named after its mode.
    fn share(&mut self, mode: &str) -> Result<()> {
        self.create(0, mode)?;
        let ([near, far], path) = (self.nodes, format!("/{mode}"));
        let body = json!({"zone": mode, "mode": mode}).to_string();
        self.apis[0]
            .send(
                near,
                "PUT /api/v2/sites/consistency",
                &[JSON],
                body.as_bytes(),
            )?
            .success()?;
        let made = self.apis[0].post(near, "sites/invitations", &json!({"path": path}))?;
        self.apis[1].post(
            far,
            "sites/join",
            &json!({"invitation": made["invitation"], "path": path}),
        )?;
        self.wait(mode)
    }

    fn wait(&mut self, zone: &str) -> Result<()> {
        let request = format!("GET /api/v2/sites/wait?path=/{zone}");
        within(TIMEOUT_SECONDS.into(), &mut || {
            self.apis[0].call(self.nodes[0], &request, b"").map(drop)
        })
    }

    fn write(&mut self, _: &Options) -> Result<()> {
        let zones = ["single", "eventual", "async", "strong"];
        self.create(0, zones[0])?;
        zones[1..].iter().try_for_each(|mode| self.share(mode))?;
        let times = medians::<4>(40, |zone, number| {
            self.apis[0].write(
                self.nodes[0],
                &format!("{}/{number}", zones[zone]),
                &noise(1024)?,
            )
        })?;
        for (mode, time) in zones.iter().zip(times).skip(1) {
            self.wait(mode)?;
            compare(
                &format!("ms per write of 1 KiB, {mode} against one site"),
                time,
                times[0],
            );
        }
        Ok(())
    }

    fn read(&mut self, _: &Options) -> Result<()> {
        let content = noise(1024)?;
        self.create(1, "single")?;
        self.share("strong")?;
        self.apis[0].write(self.nodes[0], "strong/f", &content)?;
        self.apis[1].write(self.nodes[1], "single/f", &content)?;
        self.wait("strong")?;
        let [local, stale, current] = medians(30, |subject, _| {
            let request = format!(
                "GET /api/v2/files/{}/f",
                ["single", "strong", "strong"][subject]
            );
            let header = Vec::from_iter((subject == 1).then_some("X-Nexus-Stale-Ms: 2000"));
            let answer = self.apis[1]
                .send(self.nodes[1], &request, &header, b"")?
                .success()?;
            ensure!(answer.body == content, "the read returned another content");
            Ok(())
        })?;
        compare(
            "ms per read at a replica, up to 2 s stale, against one site",
            stale,
            local,
        );
        compare(
            "ms per current read at a replica, against one site",
            current,
            local,
        );
        Ok(())
    }

    /// Starts the second site, and returns the seconds from its being ready until it has everything.
    fn catch_up(&mut self) -> Result<f64> {
        let far = self.nodes[1];
        self.sites[1].start(far)?;
        self.apis[1] = Api::new(self.sites[1].key(), TIMEOUT_SECONDS);
        while self.sites[1].is_ready(far).is_err() {
            ensure!(self.sites[1].ended(far)?.is_none(), "n{far} did not start");
            pause(5);
        }
        seconds(|| self.wait("eventual"))
    }

    fn check(&mut self, file: &str, content: &[u8]) -> Result<()> {
        let answer = self.apis[1].call(
            self.nodes[1],
            &format!("GET /api/v2/files/eventual/{file}"),
            b"",
        )?;
        ensure!(answer.body == content, "{file} differs at the second site");
        Ok(())
    }

    fn small(&mut self, options: &Options) -> Result<()> {
        self.share("eventual")?;
        self.sites[1].stop(self.nodes[1])?;
        let (files, mut samples) = (options.files_or(10_000), Vec::new());
        for directory in (0..files).step_by(100) {
            fs::create_dir_all(format!("{FOLDER}/from/{directory}"))?;
            let mut steps = Vec::new();
            for number in directory..files.min(directory + 100) {
                let content = text(1024)?;
                let file = format!("{directory}/{number}");
                fs::write(format!("{FOLDER}/from/{file}"), &content)?;
                steps.push(json!({"op": "write", "path": format!("/eventual/{file}"), "content": content, "parents": true}));
                samples.extend((number % 100 == 99).then_some((file, content)));
            }
            self.apis[0].post(self.nodes[0], "batch", &json!({"steps": steps}))?;
        }
        let baseline = self.rsync()?;
        compare(
            &format!("s to catch up with {files} files of 1 KiB, against rsync"),
            self.catch_up()?,
            baseline,
        );
        samples
            .iter()
            .try_for_each(|(file, content)| self.check(file, content.as_bytes()))
    }

    fn large(&mut self, options: &Options) -> Result<()> {
        self.share("eventual")?;
        let mut content = noise(usize::from(options.large_mib) << 20)?;
        for side in ["from", "to"] {
            fs::create_dir_all(format!("{FOLDER}/{side}"))?;
            fs::write(format!("{FOLDER}/{side}/large"), &content)?;
        }
        self.apis[0].write(self.nodes[0], "eventual/large", &content)?;
        println!(
            "s for the first copy of {} MiB: {:.2}",
            options.large_mib,
            seconds(|| self.wait("eventual"))?
        );
        self.sites[1].stop(self.nodes[1])?;
        let (middle, change) = (content.len() / 2, noise(1 << 20)?);
        content[middle..][..change.len()].copy_from_slice(&change);
        self.apis[0].write(self.nodes[0], "eventual/large", &content)?;
        File::options()
            .write(true)
            .open(format!("{FOLDER}/from/large"))?
            .write_all_at(&change, middle as u64)?;
        let sent = |pair: &Self| {
            usage::bytes_sent(&pair.sites[0], pair.nodes[0]).map(|it| it / f64::from(1 << 20))
        };
        let (before, baseline, between) = (sent(self)?, self.rsync()?, sent(self)?);
        compare(
            &format!(
                "s to catch up with 1 changed MiB in {}, against rsync",
                options.large_mib
            ),
            self.catch_up()?,
            baseline,
        );
        compare(
            "MiB sent for that change, against rsync",
            sent(self)? - between,
            between - before,
        );
        self.check("large", &content)
    }

    /// Returns the seconds that rsync takes to update the folder `to` durably, and removes both folders.
    fn rsync(&self) -> Result<f64> {
        output(Command::new("rsync").arg("--version"))
            .context("`rsync` is needed: apt-get install rsync")?;
        let [settings, from, to] = ["rsyncd.conf", "from", "to"].map(|it| format!("{FOLDER}/{it}"));
        fs::write(
            &settings,
            format!(
                "reverse lookup = no\nlog file = {FOLDER}/rsync.log\n[files]\npath = {from}\nuid = root\n"
            ),
        )?;
        let mut daemon = network::at(self.nodes[0])
            .args(["rsync", "--daemon", "--no-detach", "--config", &settings])
            .stdin(Stdio::null())
            .spawn()?;
        let url = format!("rsync://{}/files/", network::host(self.nodes[0]));
        let flush = || output(Command::new("sync").args(["-f", FOLDER])).map(drop);
        patiently(|| output(network::at(self.nodes[1]).args(["rsync", &url])))?;
        flush()?;
        let time = seconds(|| {
            output(network::at(self.nodes[1]).args(["rsync", "-aI", &url, &to]))
                .and_then(|_| flush())
        });
        daemon.kill()?;
        daemon.wait()?;
        [from, to].iter().try_for_each(fs::remove_dir_all)?;
        flush().and(time)
    }
}

/// The nodes of a cluster are at one site, so there is no delay between them.
fn batch(program: &Path, first: usize) -> Result<()> {
    let setup = Setup {
        program: program.to_owned(),
        on_disk: true,
        ..Setup::default()
    };
    let cluster = Cluster::found(setup, first..=first + 2)?;
    let mut api = cluster.api();
    let root = cluster
        .leader("root")
        .context("the root zone has no leader")?;
    let zones = [
        ("one", root),
        ("same", root),
        ("other", cluster.other_than(root)),
    ];
    for (zone, leader) in zones {
        api.post(
            root,
            "zones",
            &json!({"name": zone, "at": format!("/{zone}")}),
        )?;
        patiently(|| api.move_zone(root, zone, Some(leader)))?;
    }
    let [inside, same, other] = medians(20, |subject, number| {
        let paths = [
            format!("/one/a{subject}-{number}"),
            format!("/{}/b{number}", zones[subject].0),
        ];
        let steps = paths.map(|path| json!({"op": "write", "path": path, "content": "x"}));
        api.post(root, "batch", &json!({"steps": steps})).map(drop)
    })?;
    compare(
        "ms per batch over two zones with one leader, against one zone",
        same,
        inside,
    );
    compare(
        "ms per batch over two zones with two leaders, against one zone",
        other,
        inside,
    );
    cluster.destroy()
}
