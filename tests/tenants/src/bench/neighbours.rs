//! Measures a quiet tenant beside a noisy one, and the noisy tenant alone.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nexus_peers::noise::noise;
use nexus_peers::report::{Report, Unit, size};
use nexus_peers::rounds::alternate;

use super::heavy::Kind;
use super::{Options, Part};
use crate::client::{Client, Refusal, expect};
use crate::load::{both, in_parallel, p99, pause_until, prose};
use crate::node::{Folder, Node, Program};

const QUIET_CLIENTS: u32 = 8;
/// The time between two requests of the quiet tenant.
const QUIET_GAP: Duration = Duration::from_millis(5);

/// Each kind gets new nodes, so that no background work is charged to the next kind.
pub(super) fn measure(
    kind: Kind,
    options: &Options,
    folder: &Folder,
    report: &mut Report,
) -> Result<()> {
    let (name, time) = (kind.name(), Duration::from_secs(options.seconds));
    let mut settings = Vec::new();
    if kind == Kind::Embedding {
        let model = options.model.canonicalize();
        let model =
            model.context("the model is missing; run `cargo xtask setup` or give --model")?;
        settings.push(format!("search.embedder={}", model.display()));
    }
    let node = folder.start(&name, &options.program, &settings)?;
    let quiet = node.admin().create_zone("quiet")?;
    let alone = options.has(Part::Quiet).then(|| {
        quiet_p99(&quiet, 0, QUIET_GAP * 60)?;
        quiet_p99(&quiet, 1, time)
    });
    let alone = alone.transpose()?;
    let noisy = Noisy::new(&node, kind, options)?;
    if let Some(alone) = alone {
        let (rate, beside) = both(|| noisy.rate(time), || quiet_p99(&quiet, 2, time));
        let (beside, rate) = (beside?, rate?);
        let (refusals, peak) = (noisy.refusals.load(Relaxed), size(node.usage()?.peak));
        report.row(
            &format!("Quiet p99 beside {name} ({rate:.1}/s, {refusals} refused, peak {peak})"),
            &Unit::Seconds.show(beside),
            &format!("alone {}", Unit::Seconds.show(alone)),
            &format!("{:.2}", beside / alone),
        );
    }
    if !options.has(Part::Noisy) {
        return Ok(());
    }
    let what = format!("Noisy tenant alone: {name}");
    let Some(node) = options.earlier_node.clone() else {
        report.row(
            &what,
            &format!("{:.1}/s", noisy.rate(time)?),
            "no --earlier-node",
            "",
        );
        return Ok(());
    };
    let program = Program {
        node,
        settings: Vec::new(),
    };
    let earlier_node = folder.start(&format!("{name}-earlier"), &program, &settings)?;
    let earlier = Noisy::new(&earlier_node, kind, options)?;
    let [[now], [before]] = alternate(2, [&noisy, &earlier], |it| Ok([it.rate(time / 2)?]))?;
    let (baseline, ratio) = (
        format!("earlier node {before:.1}/s"),
        format!("{:.2}", now / before),
    );
    report.row(&what, &format!("{now:.1}/s"), &baseline, &ratio);
    Ok(())
}

/// Sends everyday requests on a fixed schedule, and returns their p99. If a slow response delays
/// later requests, the delay counts towards their time, so that a stall is not counted only once.
fn quiet_p99(tenant: &Client, phase: usize, time: Duration) -> Result<f64> {
    let start = Instant::now();
    let latencies = in_parallel(0..QUIET_CLIENTS, |index| {
        let (mut client, mut latencies) = (tenant.another(), Vec::new());
        let (path, mut due) = (format!("/{index}/note.txt"), start + QUIET_GAP * index);
        let mut text = None;
        while due < start + time {
            let seed = phase << 48 | (index as usize) << 32 | latencies.len();
            // The clients are at different steps, so that their writes do not come in bursts.
            let step = latencies.len() + index as usize;
            let late = due.elapsed();
            pause_until(due);
            let sent = Instant::now();
            match (step % 6, &text) {
                (0, _) | (_, None) => {
                    client.write(&path, text.insert(prose(seed, 4096) + "draft"))?;
                }
                (1, Some(text)) => {
                    ensure!(client.read(&path)? == text.as_bytes(), "{path} is wrong");
                }
                (2, _) => client.edit(&path, "draft", "final")?,
                (3, _) => expect(&client.get(&format!("stat?path={path}"))?, "/kind", "file")?,
                (4, _) => drop(client.write(&format!("{path}.bin"), noise(seed, 100_000))?),
                _ => expect(
                    &client.get(&format!("list?path=/{index}"))?,
                    "/entries/0/path",
                    &*path,
                )?,
            }
            latencies.push((late + sent.elapsed()).as_secs_f64());
            due += QUIET_GAP * QUIET_CLIENTS;
        }
        Ok(latencies)
    });
    let latencies = latencies.context("the quiet tenant got an error")?;
    p99(latencies.concat()).context("the quiet tenant sent no request")
}

struct Noisy {
    kind: Kind,
    admin: Client,
    clients: usize,
    next_unit: AtomicUsize,
    /// The number of responses with status 429.
    refusals: AtomicUsize,
}

impl Noisy {
    /// Creates the tenant's zone and data, and does one unit of work as a warm-up.
    fn new(node: &Node, kind: Kind, options: &Options) -> Result<Self> {
        let mut admin = node.admin().create_zone("noisy")?;
        let clients = kind.clients_max().min(options.clients as usize);
        kind.prepare(&mut admin, clients)?;
        kind.work(&mut admin, 0, 0)?;
        Ok(Self {
            kind,
            admin,
            clients,
            next_unit: AtomicUsize::new(1),
            refusals: AtomicUsize::new(0),
        })
    }

    /// Begins units of work for `time`, waits for them, and returns the finished units per second.
    /// A client that gets status 429 waits for as long as `Retry-After` says.
    fn rate(&self, time: Duration) -> Result<f64> {
        let start = Instant::now();
        let finished = in_parallel(0..self.clients, |index| {
            let (mut client, mut finished) = (self.admin.another(), 0.0);
            while start.elapsed() < time {
                let unit = self.next_unit.fetch_add(1, Relaxed);
                let Err(error) = self.kind.work(&mut client, index, unit) else {
                    finished += 1.0;
                    continue;
                };
                let refusal = Refusal::of(&error, 429);
                let wait = refusal.and_then(|it| it.retry_after).ok_or(error)?;
                self.refusals.fetch_add(1, Relaxed);
                pause_until((Instant::now() + wait).min(start + time));
            }
            Ok(finished)
        });
        let finished = finished.context("the noisy tenant got an error")?;
        Ok(finished.iter().sum::<f64>() / start.elapsed().as_secs_f64())
    }
}
