//! Upgrades the nodes of an earlier release, and checks that no request fails and no write is lost.

mod repository;
mod site;
mod sites;

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::cluster::{COMMAND_SECONDS, Cluster, Setup};
use crate::load::{Load, Zone, create_zones};
use crate::servers::Servers;
use crate::shell::pause;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The nexus-node of the earlier release.
    #[arg(long, value_name = "PROGRAM")]
    from: PathBuf,
    /// The number of zones besides the root zone.
    #[arg(long, default_value_t = 9)]
    zones: usize,
    /// The requests per second in each zone.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Upgrade the leader last instead of first.
    #[arg(long, conflicts_with = "mode")]
    leader_last: bool,
    /// Instead, let a site of the earlier release share zones with a new one, and then upgrade it.
    #[arg(long, conflicts_with_all = ["mode", "nodes", "zones", "rate", "leader_last"])]
    sites: bool,
}

/// How long the clients work with each combination of versions.
const STAGE_MS: u64 = 5000;

/// Returns whether all checks passed. With `servers`, the zones are in PostgreSQL.
pub(crate) fn run(
    mut setup: Setup,
    servers: Option<&Servers>,
    nodes: usize,
    options: &Options,
) -> Result<bool> {
    let old = options.from.canonicalize();
    let old = old.with_context(|| format!("could not find {}", options.from.display()))?;
    if options.sites {
        return sites::run(&old, &setup.program);
    }
    let new = std::mem::replace(&mut setup.program, old);
    if let Some(servers) = servers {
        (setup.settings, setup.standalone) = (servers.new_database("upgrade")?, true);
    }
    let mut cluster = Cluster::found(setup, 1..=servers.map_or(nodes, |_| 1))?;
    let mut zones = create_zones(&cluster, 0..options.zones)?;
    zones.push(Zone::new("root".to_owned(), cluster.key().to_owned()));
    let mut order = Vec::new();
    if cluster.uses_raft() {
        let leader = cluster.leader("root");
        order.extend(cluster.nodes());
        order.sort_by_key(|node| (Some(*node) == leader) == options.leader_last);
    } else {
        println!("the old node fills the database");
        let mut fill = || {
            pause(STAGE_MS);
            Ok(())
        };
        if !Load::new(1, options.rate, false).during(&mut zones, &mut fill)? {
            return Ok(false);
        }
        cluster.upgrade(1, &new)?;
        (1..nodes).try_for_each(|_| cluster.grow())?;
    }
    Load::new(nodes, options.rate, true).during(&mut zones, &mut || {
        for node in &order {
            pause(STAGE_MS);
            println!("upgrading n{node}");
            cluster.drain(*node, COMMAND_SECONDS)?;
            cluster.upgrade(*node, &new)?;
        }
        println!("all nodes run the new version");
        cluster.wait_until_spread()?;
        println!("the leaders have spread");
        pause(STAGE_MS);
        cluster.nodes().try_for_each(|node| cluster.is_ready(node))
    })
}
