//! Real nodes of a cluster, each in a network namespace of its own: to try by hand, or with clients
//! and faults, after which what the clients were told is checked.

#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool reports on its output"
)]

mod check;
mod clients;
mod cluster;
mod disk;
mod door;
mod enclosure;
mod faults;
mod history;
mod http;
mod network;
mod report;
mod shell;
mod trial;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};

use crate::cluster::Cluster;

/// Real nodes of a cluster, each in a network namespace of its own. Needs root.
///
/// Ends with 1 if a promise was broken, and with 2 if it could not do its work.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// How many nodes.
    #[arg(long, global = true, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=5))]
    nodes: u8,
    /// A nexus-node that was built with the feature driver-raft.
    #[arg(long, global = true, default_value = "target/release/nexus-node")]
    program: PathBuf,
    /// Set by the program itself, when it starts again in its namespaces.
    #[arg(long, hide = true)]
    enclosed: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Start a cluster, say how to reach it, and run until interrupted.
    Cluster,
    /// Run clients against a cluster under faults, and check what they were told.
    Nemesis(trial::Options),
}

fn main() -> ExitCode {
    run(&Arguments::parse()).unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::from(2)
    })
}

fn run(arguments: &Arguments) -> Result<ExitCode> {
    let program = arguments.program.canonicalize();
    let program = program.with_context(|| format!("no {}", arguments.program.display()))?;
    if !arguments.enclosed {
        return enclosure::start_again_inside();
    }
    enclosure::move_in()?;
    let mut cluster = Cluster::found(program, arguments.nodes.into())?;
    match &arguments.command {
        Command::Cluster => show(&cluster),
        Command::Nemesis(options) => trial::run(&mut cluster, options),
    }
}

fn show(cluster: &Cluster) -> Result<ExitCode> {
    for node in cluster.nodes() {
        println!(
            "{}  http://{}  data {}  log {}",
            network::name(node),
            network::door(node),
            cluster::data(node).display(),
            cluster::log(node).display()
        );
    }
    println!("admin key: {}", cluster.key());
    println!("All this is only there for a shell or a command that is started with");
    let process = enclosure::process_from_outside()?;
    println!("  nsenter --target {process} --net --mount --wd");
    println!("There, `ip netns exec n1 nft ...` acts on the network of a node.");
    println!("Ctrl-C ends the cluster, and its data is gone.");
    loop {
        std::thread::park();
    }
}
