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
mod clock;
mod cluster;
mod disk;
mod door;
mod enclosure;
mod faults;
mod grpc;
mod history;
mod http;
mod install;
mod network;
mod report;
mod servers;
mod shared;
mod shell;
mod sites;
mod trial;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};

use crate::cluster::{Cluster, Setup};
use crate::faults::Fault;
use crate::install::Programs;
use crate::servers::{Mode, Server, Servers};

/// Run a cluster of real nodes, each in its own network namespace. Needs root.
///
/// Exits with status 1 if a guarantee was violated, and with status 2 if the test could not run.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// The number of nodes.
    #[arg(long, global = true, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=9))]
    nodes: u8,
    /// Also start PostgreSQL, MinIO and Redis, and run the nodes in this production mode. By default,
    /// the nodes use Raft and keep everything on their own disks.
    #[arg(long, global = true)]
    mode: Option<Mode>,
    /// The path of the MinIO server. By default, micromamba installs it into .tools/minio.
    #[arg(long, global = true, value_name = "PROGRAM")]
    minio: Option<PathBuf>,
    /// The path of a nexus-node that was built with the feature driver-raft, and for --mode also with
    /// driver-postgres, driver-s3 and driver-redis.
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
    let mode = arguments.mode;
    let faults = match &arguments.command {
        Command::Nemesis(options) => options.selection.faults(mode)?,
        Command::Cluster { sites } => {
            ensure!(
                *sites == 1 || mode.is_none(),
                "--mode supports only one site; omit --mode or --sites"
            );
            Vec::new()
        }
    };
    let faketime = faults.contains(&Fault::ClockJump).then(clock::library);
    let setup = Setup {
        program,
        mode,
        settings: mode.map(servers::settings).unwrap_or_default(),
        faketime: faketime.transpose()?,
    };
    let programs = mode.map(|_| Programs::find(arguments.minio.as_deref()));
    let programs = programs.transpose()?;
    if !arguments.enclosed {
        return enclosure::start_again_inside();
    }
    enclosure::move_in()?;
    network::make_bridge()?;
    let nodes = arguments.nodes.into();
    let servers = programs.map(Servers::create).transpose()?;
    match &arguments.command {
        Command::Cluster { sites: 1 } => {
            let mut cluster = Cluster::found(setup, 1..=nodes)?;
            mode.into_iter().for_each(show_servers);
            show(&cluster);
            show_access()?;
            if !cluster.uses_raft() {
                return supervise(&mut cluster);
            }
        }
        Command::Cluster { sites } => {
            sites::start(&setup.program, usize::from(*sites), nodes)?;
            show_access()?;
        }
        Command::Nemesis(options) => {
            let mut cluster = Cluster::found(setup, 1..=nodes)?;
            return trial::run(&mut cluster, servers, faults, options);
        }
    }
    loop {
        std::thread::park();
    }
}

fn show_servers(mode: Mode) {
    for server in Server::ALL {
        let (host, name) = (network::name(server.host()), server.name());
        let (address, log) = (server.address(), server.log());
        println!("{host}  {name}  {address}  log {}", log.display());
    }
    println!("Every node has these variables:");
    for (name, value) in servers::settings(mode) {
        println!("  {name}='{value}'");
    }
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

fn show_access() -> Result<()> {
    println!("These addresses and paths are visible only to a shell or command started with");
    let process = enclosure::process_from_outside()?;
    println!("  nsenter --target {process} --net --mount --wd");
    println!("In that shell, `ip netns exec n1 nft ...` changes a node's packet filter.");
    println!("Ctrl-C stops the cluster and deletes its data.");
    Ok(())
}

/// Restarts the nodes that exit, as an active node does when it loses the database.
fn supervise(cluster: &mut Cluster) -> Result<ExitCode> {
    println!("Only the active node listens. A node that exits is restarted.");
    loop {
        shell::pause(1000);
        for node in cluster.nodes() {
            if let Some(status) = cluster.ended(node)? {
                println!("n{node} exited with {status}, and is restarted");
                cluster.start(node)?;
            }
        }
    }
}
