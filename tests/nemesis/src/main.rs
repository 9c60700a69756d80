//! Runs a cluster of real nodes, each in its own network namespace. The cluster is either left
//! running for manual testing, or tested with clients and injected faults, after which the clients'
//! responses are checked for consistency.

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
mod sites;
mod trial;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};

use crate::cluster::Cluster;

/// Run a cluster of real nodes, each in its own network namespace. Needs root.
///
/// Exits with status 1 if a guarantee was violated, and with status 2 if the test could not run.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// The number of nodes.
    #[arg(long, global = true, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=5))]
    nodes: u8,
    /// The path of a nexus-node that was built with the driver-raft feature.
    #[arg(long, global = true, default_value = "target/release/nexus-node")]
    program: PathBuf,
    /// Set by the program itself when it restarts inside its namespaces.
    #[arg(long, hide = true)]
    enclosed: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Start a cluster, print how to reach it, and run until interrupted.
    Cluster {
        /// The number of separate clusters. With more than one, the nodes serve TLS, so that the
        /// clusters can share directories.
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=3))]
        sites: u8,
    },
    /// Run clients against a cluster while injecting faults, and check the responses.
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
    let program =
        program.with_context(|| format!("could not find {}", arguments.program.display()))?;
    if !arguments.enclosed {
        return enclosure::start_again_inside();
    }
    enclosure::move_in()?;
    network::make_bridge()?;
    let nodes = arguments.nodes.into();
    match &arguments.command {
        Command::Cluster { sites: 1 } => show(&Cluster::found(program, nodes)?),
        Command::Cluster { sites } => sites::start(&program, usize::from(*sites), nodes)?,
        Command::Nemesis(options) => {
            return trial::run(&mut Cluster::found(program, nodes)?, options);
        }
    }
    wait()
}

fn show(cluster: &Cluster) {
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
}

fn wait() -> Result<ExitCode> {
    println!("These addresses and paths are visible only to a shell or command started with");
    let process = enclosure::process_from_outside()?;
    println!("  nsenter --target {process} --net --mount --wd");
    println!("In that shell, `ip netns exec n1 nft ...` changes a node's packet filter.");
    println!("Ctrl-C stops the cluster and deletes its data.");
    loop {
        std::thread::park();
    }
}
