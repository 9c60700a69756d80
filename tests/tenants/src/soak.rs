//! The soak test: steady work on a bounded set of files, under which a node's use of resources must
//! level off.

mod agent;
mod chart;
mod mcp;
mod series;

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::value_parser;
use nexus_peers::process::output;
use serde_json::json;

use self::agent::Agent;
use self::series::{Sample, Series};
use crate::load::{both, in_parallel, p99, pause_until};
use crate::node::{Folder, Node, Program, command};

const AGENTS_PER_ZONE: usize = 2;
/// The run ends early after this many failed tasks.
const FAILURES_MAX: usize = 100;
/// An extra MCP session is abandoned after this many tasks. Sessions that open during other work
/// keep more memory resident than those that first filled the table, so the warm-up must replace
/// them all. The rate stays the same afterwards, which makes a leak for each session easy to see.
const TASKS_PER_ABANDONED_SESSION: u32 = 8;
const UPLOAD_EXPIRY: &str = "uploads.expire_after";

/// Runs mixed agent work against a node with retention on, and records what the node uses.
///
/// Fails if a request fails, a result is wrong, or a series does not level off. Caches and logs
/// are still filling during the first minutes, so a short run reports growth. Needs Linux.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// How long to run.
    #[arg(long, value_name = "N", default_value_t = 60, value_parser = value_parser!(u32).range(1..))]
    minutes: u32,
    /// The number of zones with agents, including the root zone. Each has two agents.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = value_parser!(u32).range(1..=100))]
    zones: u32,
    /// The tasks that all agents together begin each second. A task has about two requests.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = value_parser!(u32).range(1..))]
    rate: u32,
    /// How long history and abandoned uploads are kept.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = value_parser!(u64).range(10..=86_400))]
    retention: u64,
    /// Only these tasks, separated by commas, to find the cause of growth [default: all].
    #[arg(long, value_name = "TASKS", value_delimiter = ',', value_parser = agent::TASKS.map(|task| task.0))]
    only: Vec<String>,
    #[command(flatten)]
    program: Program,
    /// The folder for soak.csv, soak.svg, the node's log and, after a failure, its data.
    #[arg(long, default_value = "target/soak")]
    folder: PathBuf,
}

/// The outcome of one task, and the seconds that each of its requests took.
type Done = (Result<()>, Vec<f64>);

pub(crate) fn run(options: &Options) -> Result<()> {
    let folder = Folder::claim(&options.folder)?;
    let mut settings = vec!["retention.every=10s".to_owned()];
    if output(command(&options.program.node).args(["config", "show"]))?.contains(UPLOAD_EXPIRY) {
        settings.push(format!("{UPLOAD_EXPIRY}={}s", options.retention));
    } else {
        eprintln!("this node has no setting {UPLOAD_EXPIRY}, so abandoned uploads will pile up");
    }
    let mut node = folder.start("node", &options.program, &settings)?;
    let agents = prepare(&node, options)?;
    let gap = Duration::from_secs(1) / options.rate;
    let (period, start) = (gap * agents.len() as u32, Instant::now());
    let (sender, done) = mpsc::channel();
    let work = |(mut agent, index): (Agent, u32)| {
        repeat(|| agent.next_task(), start + gap * index, period, &sender);
        Ok(())
    };
    let mut admin = node.admin();
    let abandon = || {
        if options.only.is_empty() || options.only.iter().any(|task| task == "mcp") {
            let task = || (mcp::abandon_session(&mut admin), Vec::new());
            repeat(task, start, gap * TASKS_PER_ABANDONED_SESSION, &sender);
        }
    };
    let (((), worked), verdict) = both(
        || both(abandon, || in_parallel(agents.into_iter().zip(0..), work)),
        || observe(&node, &folder.path, options.minutes, done),
    );
    worked.and(verdict).with_context(|| {
        node.keep_data();
        format!(
            "the soak failed (chart, log and data: {})",
            folder.path.display()
        )
    })
}

fn prepare(node: &Node, options: &Options) -> Result<Vec<Agent>> {
    let full = json!({"name": "full", "quota": {"bytes": 1024}});
    let full = node.admin().create("zones", full)?;
    let mut agents = Vec::new();
    for zone in 0..options.zones {
        let mut admin = match zone {
            0 => node.admin(),
            _ => node.admin().create_zone(&format!("tenant-{zone}"))?,
        };
        let policy = json!({"pattern": "/**", "max_age_ms": options.retention * 1000});
        admin.call("PUT", "retention", policy)?;
        for _ in 0..AGENTS_PER_ZONE {
            agents.push(Agent::new(&mut admin, agents.len(), &full, &options.only)?);
        }
    }
    mcp::fill_session_table(&mut node.admin())?;
    Ok(agents)
}

/// Begins a task once in each period, until nobody receives the outcomes any more.
fn repeat(mut task: impl FnMut() -> Done, mut due: Instant, period: Duration, done: &Sender<Done>) {
    loop {
        pause_until(due);
        if done.send(task()).is_err() {
            return;
        }
        due += period;
    }
}

/// Samples the node until the time is over, and judges the run.
fn observe(node: &Node, folder: &Path, minutes: u32, done: Receiver<Done>) -> Result<()> {
    let count = minutes.saturating_mul(6).max(30);
    let interval = Duration::from_mins(minutes.into()) / count;
    let (mut series, mut csv) = (Series::all(), File::create(folder.join("soak.csv"))?);
    let names = Vec::from_iter(series.iter().map(|it| it.name));
    writeln!(csv, "seconds,{},failed tasks", names.join(","))?;
    let (start, mut cpu_seconds) = (Instant::now(), node.usage()?.cpu_seconds);
    let (mut requests, mut failures) = (0, 0);
    for index in 1..=count {
        pause_until(start + interval * index);
        let (seconds, mut latencies) = (start.elapsed().as_secs(), Vec::new());
        for (outcome, times) in done.try_iter() {
            latencies.extend(times);
            if let Err(error) = outcome {
                failures += 1;
                eprintln!("{seconds} s: {error:#}");
            }
        }
        requests += latencies.len();
        let (usage, interval) = (node.usage()?, interval.as_secs_f64());
        let cpu_before = std::mem::replace(&mut cpu_seconds, usage.cpu_seconds);
        let sample = Sample {
            usage,
            files: node.files(),
            cores: (cpu_seconds - cpu_before) / interval,
            rate: latencies.len() as f64 / interval,
            // If no task has ended, the requests have been waiting for the whole interval.
            p99: p99(latencies).unwrap_or(interval),
        };
        let values = series
            .iter_mut()
            .map(|it| format!("{:.2}", it.record(&sample)));
        writeln!(
            csv,
            "{seconds},{},{failures}",
            Vec::from_iter(values).join(",")
        )?;
        fs::write(
            folder.join("soak.svg"),
            chart::draw(&series, count, minutes),
        )?;
        if index.is_multiple_of(6) {
            eprintln!("{seconds} s: {sample}");
        }
        ensure!(failures < FAILURES_MAX, "{failures} tasks failed");
    }
    println!("{}", series::table(&series));
    println!("{requests} requests in {minutes} min, {failures} failed tasks");
    let growing = Vec::from_iter(series.iter().filter(|it| it.grows()).map(|it| it.name));
    ensure!(failures == 0, "{failures} tasks failed");
    ensure!(
        growing.is_empty(),
        "these did not level off: {}",
        growing.join(", ")
    );
    Ok(())
}
