//! Runs a cluster of real nodes, each in its own network namespace. The cluster is either left
//! running for manual testing, or tested with clients and injected faults, after which the clients'
//! responses are checked for consistency. Other commands test balancing and upgrades, and measure
//! how the cluster scales.

#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool reports on its output"
)]

mod apart;
mod api;
mod balance;
mod check;
mod clients;
mod clock;
mod cluster;
mod disk;
mod distance;
mod door;
mod enclosure;
mod faults;
mod grpc;
mod history;
mod http;
mod install;
mod load;
mod mounts;
mod network;
mod report;
mod scale;
mod servers;
mod shared;
mod shell;
mod sites;
mod trial;
mod upgrade;
mod usage;

use std::path::{Path, PathBuf};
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
    /// The number of nodes. The default is 3, or 6 for balance, or 1 at each site for apart.
    #[arg(long, global = true, value_parser = clap::value_parser!(u8).range(3..=50))]
    nodes: Option<u8>,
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
    /// Check that busy zones are spread evenly, also after a node is added under load.
    Balance(balance::Options),
    /// Upgrade an earlier release: a cluster under load, a PostgreSQL store, or one of two sites.
    Upgrade(upgrade::Options),
    /// Measure how capacity grows with nodes and zones.
    Scale(scale::Options),
    /// Measure zones whose sites are far apart.
    Sites(distance::Options),
    /// Let two sites of an eventual zone work apart through FUSE and MCP, and check how they heal.
    Apart(apart::Options),
    /// Check that several mounts see each other's changes, while one is paused or killed.
    Mounts(mounts::Options),
}

impl Arguments {
    /// Refuses the common options that the command cannot honour.
    fn check(&self) -> Result<()> {
        match self.command {
            Command::Cluster { sites: 2.. } | Command::Apart(_) => ensure!(
                self.mode.is_none(),
                "--mode supports only one site; omit --mode or --sites"
            ),
            Command::Upgrade(_) => ensure!(
                self.mode != Some(Mode::Raft),
                "a Raft cluster is upgraded with local contents; omit --mode"
            ),
            Command::Scale(_) | Command::Sites(_) => ensure!(
                self.mode.is_none() && self.nodes.is_none(),
                "each part chooses its own cluster; omit --mode and --nodes"
            ),
            _ => {}
        }
        Ok(())
    }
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
    arguments.check()?;
    let (faults, needs_servers) = match &arguments.command {
        Command::Nemesis(options) => (options.faults(mode)?, mode.is_some()),
        Command::Scale(options) => (Vec::new(), options.needs_servers()),
        _ => (Vec::new(), mode.is_some()),
    };
    let faketime = faults.contains(&Fault::ClockJump).then(clock::library);
    let setup = Setup {
        program,
        mode,
        settings: mode.map(servers::settings).unwrap_or_default(),
        faketime: faketime.transpose()?,
        ..Setup::default()
    };
    let programs = needs_servers.then(|| Programs::find(arguments.minio.as_deref()));
    let programs = programs.transpose()?;
    let on_disk = matches!(arguments.command, Command::Scale(_) | Command::Sites(_));
    if !arguments.enclosed {
        if let Command::Sites(options) = &arguments.command {
            options.install()?;
        }
        let code = enclosure::start_again_inside();
        on_disk.then(enclosure::clear_real_disk).transpose()?;
        return code;
    }
    enclosure::move_in()?;
    on_disk.then(enclosure::use_real_disk).transpose()?;
    network::make_bridge()?;
    let servers = programs.map(Servers::create).transpose()?;
    run_enclosed(arguments, setup, servers, faults)
}

fn run_enclosed(
    arguments: &Arguments,
    setup: Setup,
    servers: Option<Servers>,
    faults: Vec<Fault>,
) -> Result<ExitCode> {
    let (mode, nodes) = (arguments.mode, arguments.nodes.map_or(3, usize::from));
    match &arguments.command {
        Command::Cluster { sites: 1 } => {
            let cluster = Cluster::found(setup, 1..=nodes)?;
            mode.into_iter().for_each(show_servers);
            show(&cluster);
            show_access()?;
        }
        Command::Cluster { sites } => {
            sites::start(&setup.program, usize::from(*sites), nodes)?;
            show_access()?;
        }
        Command::Nemesis(options) => {
            let mut cluster = Cluster::found(setup, 1..=nodes)?;
            return trial::run(&mut cluster, servers, faults, options);
        }
        Command::Balance(options) => {
            let nodes = arguments.nodes.map_or(6, usize::from);
            return conclude("balance", balance::run(setup, nodes, options));
        }
        Command::Upgrade(options) => {
            let passed = upgrade::run(setup, servers.as_ref(), nodes, options);
            return conclude("upgrade", passed);
        }
        Command::Sites(options) => {
            return conclude(
                "sites",
                distance::run(&setup.program, options).map(|()| true),
            );
        }
        Command::Apart(options) => {
            let nodes = arguments.nodes.map_or(1, usize::from);
            return conclude("apart", apart::run(&setup.program, nodes, options));
        }
        Command::Mounts(options) => return conclude("mounts", mounts::run(setup, nodes, options)),
        Command::Scale(options) => {
            let measured = scale::run(&setup.program, servers.as_ref(), options);
            return conclude("scale", measured.map(|()| true));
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

/// Saves the logs unless the command has passed.
fn conclude(command: &str, passed: Result<bool>) -> Result<ExitCode> {
    if !matches!(passed, Ok(true)) {
        report::keep_logs(&Path::new("target/nemesis").join(command))?;
    }
    Ok(ExitCode::from(u8::from(!passed?)))
}
