//! Produces the measurements in `docs/PERFORMANCE.md`. Each result and its baseline are measured in
//! the same invocation. Run it with `cargo xtask bench`.
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool reports on its output"
)]

mod archive;
mod automation;
mod baseline;
mod blame;
mod cluster;
mod create;
mod diff;
mod federation;
mod feed;
mod fork;
mod grep;
mod history;
mod http;
mod knowledge;
mod lock;
mod mount;
mod permissions;
mod read;
mod records;
mod report;
mod runs;
mod sample;
mod scale;
mod start;
mod stores;
mod stream;
mod undo;
mod zone;
mod zones;

use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;

use mount::MountOptions;
use report::Report;

/// A zone in this process gets the allocator that it has in a node.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Benchmark Nexus against its baselines.
#[derive(Parser)]
struct Args {
    /// Only these groups: create, read, stream, archive, grep, http, feed, lock, scale, history,
    /// start, diff, undo, fork, stores, records, permissions, revocations, zones, federation,
    /// cluster, cluster-zones,
    /// cluster-snapshot, database, knowledge, automation, plugins, mount, run.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Files in the groups `scale`, `history`, `start`, `diff`, `undo`, `knowledge` and `run`; also the number of `revocations`.
    #[arg(long, default_value_t = 1_000_000)]
    files: usize,
    /// MiB in the groups `stream`, `stores` and `federation`, and in that row of the group `mount`.
    #[arg(long, default_value_t = 1024)]
    stream_mib: usize,
    /// Only these rows of the group `mount`: create, fsync, stat, read, medium, list, git, copy,
    /// stream, build, remote. Or of the group `run`: small, unchanged, npm, network, keep, build, large. Or of the group
    /// `knowledge`: growth, index, recall, writers, locomo.
    #[arg(long, value_delimiter = ',')]
    rows: Vec<String>,
    /// How often each row of the group `mount` is measured; the long ones half as often.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// The release build of the node, for the groups `http`, `feed`, `start` and `mount`.
    #[arg(long, default_value = "target/release/nexus-node")]
    node: PathBuf,
    /// The node of another release, with which the group `federation` compares paths without mounts.
    #[arg(long)]
    earlier_node: Option<PathBuf>,
    /// A file of the LoCoMo data set, with which the group `knowledge` measures what is found too.
    #[arg(long)]
    locomo: Option<PathBuf>,
    /// Serve the baseline of the group `http`.
    #[arg(long, hide = true)]
    echo: bool,
    /// Serve the baseline of the group `feed`.
    #[arg(long, hide = true)]
    broadcast: bool,
    /// Serve the bucket of the group `stores`.
    #[arg(long, hide = true)]
    bucket: bool,
    /// Serve a baseline of the group `mount` on this directory.
    #[arg(long, hide = true)]
    serve_memory: Option<PathBuf>,
    /// Do this to many files here, for the group `run`.
    #[arg(long, hide = true)]
    work: Option<String>,
    /// Print JSON instead of a table.
    #[arg(long)]
    json: bool,
}

impl Args {
    fn wants(&self, group: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| only == group)
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let args = Args::parse();
    rustix::thread::disable_transparent_huge_pages(true)?;
    if args.echo {
        return http::serve_echo().await;
    }
    if args.broadcast {
        return feed::serve_broadcast().await;
    }
    if args.bucket {
        return stores::serve().await;
    }
    if let Some(directory) = &args.serve_memory {
        return nexus_peers::memory::serve(directory);
    }
    if let Some(verb) = &args.work {
        return runs::work(verb);
    }
    let mut report = Report::default();
    let measured = measure(&args, &mut report).await;
    println!(
        "{}",
        if args.json {
            report.json()
        } else {
            report.table()
        }
    );
    measured
}

/// What was measured until something failed stays in the report.
async fn measure(args: &Args, report: &mut Report) -> Result<()> {
    let wanted = |group| args.wants(group);
    if wanted("create") {
        create::run(report).await?;
    }
    if wanted("read") {
        read::run(report).await?;
    }
    if wanted("stream") {
        stream::run(report, args.stream_mib).await?;
    }
    if wanted("archive") {
        archive::run(report).await?;
    }
    if wanted("grep") {
        grep::run(report).await?;
    }
    if wanted("http") {
        http::run(report, &args.node).await?;
    }
    if wanted("lock") {
        lock::run(report).await?;
    }
    if wanted("feed") {
        feed::run(report, &args.node).await?;
    }
    if wanted("scale") {
        scale::run(report, args.files).await?;
    }
    if wanted("history") {
        history::run(report, args.files).await?;
    }
    if wanted("start") {
        start::run(report, &args.node, args.files).await?;
    }
    if wanted("diff") {
        diff::run(report, args.files).await?;
    }
    if wanted("undo") {
        undo::run(report, args.files).await?;
    }
    if wanted("fork") {
        fork::run(report).await?;
    }
    measure_the_rest(args, report).await
}

/// What stands on more than a zone's own stores.
async fn measure_the_rest(args: &Args, report: &mut Report) -> Result<()> {
    let wanted = |group| args.wants(group);
    if wanted("stores") {
        stores::run(report, args.stream_mib).await?;
    }
    if wanted("records") {
        records::run(report, args.files).await?;
    }
    if wanted("knowledge") {
        knowledge::run(report, args.files, args.locomo.as_deref(), &args.rows).await?;
    }
    if wanted("plugins") {
        automation::hook(report).await?;
    }
    if wanted("automation") {
        automation::run(report).await?;
    }
    if wanted("permissions") {
        permissions::run(report).await?;
    }
    if wanted("revocations") {
        permissions::race(report, args.files as u64)?;
    }
    if wanted("zones") {
        zones::run(report, &args.node)?;
    }
    if wanted("federation") {
        federation::run(
            report,
            &args.node,
            args.earlier_node.as_deref(),
            args.stream_mib,
        )
        .await?;
    }
    if wanted("cluster") {
        cluster::run(report, &args.node).await?;
    }
    if wanted("cluster-zones") {
        cluster::large::idle_zones(report, &args.node).await?;
    }
    if wanted("cluster-snapshot") {
        cluster::large::snapshot(report, &args.node, args.files).await?;
    }
    if wanted("database") {
        cluster::database::run(report, &args.node).await?;
    }
    if wanted("mount") && can_mount(args, "mount") {
        mount(args, report)?;
    }
    if wanted("run") && can_mount(args, "run") {
        runs::run(report, &args.node, args.files, &args.rows)?;
    }
    Ok(())
}

/// Where all is measured, a machine that cannot mount leaves such a group out.
fn can_mount(args: &Args, group: &str) -> bool {
    let tell = |reason: &anyhow::Error| eprintln!("{group}: left out: {reason:#}");
    !args.only.is_empty() || mount::check_machine().inspect_err(tell).is_ok()
}

fn mount(args: &Args, report: &mut Report) -> Result<()> {
    let options = MountOptions {
        node: &args.node,
        rows: &args.rows,
        rounds: args.rounds,
        stream_mib: args.stream_mib,
    };
    mount::run(report, &options)
}
