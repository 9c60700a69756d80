//! The flags that set a run's rules and limits.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use nexus_client::Result;
use nexus_run::{
    Access, Controls, HostRule, Limits, NetworkMode, Permission, Published, Rule, Session,
};

use crate::format::parse_size;
use crate::points;

/// The access rules. Each may be given more than once, and applies for the rest of the run.
#[derive(Args, Debug)]
#[command(
    next_help_heading = "Rules (each covers a path and everything below it; the most specific rule applies)"
)]
pub(super) struct Flags {
    /// Allow changes to the path; they are staged in the run
    #[arg(long, value_name = "PATH")]
    allow: Vec<PathBuf>,
    /// Allow reading the path, but not changing it
    #[arg(long, value_name = "PATH")]
    read_only: Vec<PathBuf>,
    /// Prompt on the terminal before the path is read or changed
    #[arg(long, value_name = "PATH")]
    ask: Vec<PathBuf>,
    /// Leave the path visible, but deny opening it
    #[arg(long, value_name = "PATH")]
    deny: Vec<PathBuf>,
    /// Hide the path; a pattern such as '**/*.pem' hides matching names at any depth
    #[arg(long, alias = "hide", value_name = "PATH")]
    hidden: Vec<PathBuf>,
    /// How long a prompt waits for an answer before access is denied
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = points::length)]
    ask_timeout: Duration,
    /// Do not print a summary when the command exits
    #[arg(short, long, help_heading = None::<&str>)]
    pub(super) quiet: bool,
    #[command(flatten)]
    network: NetworkFlags,
    #[command(flatten)]
    limits: LimitFlags,
}

#[derive(Args, Debug)]
#[command(
    next_help_heading = "Network (a HOST is a name, *.DOMAIN, an address or range, or @models, @packages or @code; each may end in :PORT, except for presets)"
)]
struct NetworkFlags {
    /// What happens to hosts that no rule names [default: none if hosts are allowed, otherwise open]
    #[arg(long, value_name = "MODE", value_enum)]
    net: Option<Mode>,
    /// Allow connections to the hosts, separated by commas; localhost:PORT opens a port of this machine
    #[arg(long, value_name = "HOST")]
    allow_host: Vec<String>,
    /// Prompt on the terminal before a connection to the hosts
    #[arg(long, value_name = "HOST")]
    ask_host: Vec<String>,
    /// Refuse connections to the hosts
    #[arg(long, value_name = "HOST")]
    deny_host: Vec<String>,
    /// Show a port of the run outside it, on localhost unless an address is given; port 0 picks a free one
    #[arg(long, value_name = "[[ADDRESS:]PORT:]RUN_PORT")]
    publish: Vec<Published>,
    /// Give the command a placeholder in the variable NAME, and send its real value only to HOST, over HTTPS
    #[arg(long, value_name = "NAME@HOST")]
    secret: Vec<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Mode {
    Open,
    Ask,
    None,
}

#[derive(Args, Debug)]
#[command(next_help_heading = "Limits")]
struct LimitFlags {
    /// The memory that the run's processes may use, such as 2GiB
    #[arg(long, value_name = "SIZE", value_parser = memory)]
    max_memory: Option<u64>,
    /// The number of processes and threads that the run may have
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..4_000_000))]
    max_processes: Option<u64>,
    /// Stop each command after this time, with exit status 124
    #[arg(long, value_name = "TIME", value_parser = points::length)]
    max_time: Option<Duration>,
    /// The disk space that the run's changes may take
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    max_staged: Option<u64>,
}

fn memory(text: &str) -> Result<u64, &'static str> {
    let bytes = Some(parse_size(text)?).filter(|bytes| *bytes >= 8 << 20);
    bytes.ok_or("no program starts with less than 8MiB; write the unit too, as in 512MiB")
}

impl Flags {
    /// Returns whether any rule or limit was given.
    pub(super) fn restrict(&self) -> Result<bool> {
        Ok(!self.rules().is_empty() || self.controls()? != Controls::default())
    }

    pub(super) fn session(&self, command: Vec<OsString>) -> Result<Session> {
        Ok(Session {
            command,
            rules: self.rules(),
            controls: self.controls()?,
            patience: self.ask_timeout,
            passage: None,
        })
    }

    pub(super) fn controls(&self) -> Result<Controls> {
        let (network, limits, mut hosts) = (&self.network, &self.limits, Vec::new());
        let lists = [
            (Permission::Allow, &network.allow_host),
            (Permission::Ask, &network.ask_host),
            (Permission::Deny, &network.deny_host),
        ];
        for (access, texts) in lists {
            hosts.extend(HostRule::parse(access, &texts.join(","))?);
        }
        Ok(Controls {
            mode: network.net.map(|mode| match mode {
                Mode::Open => NetworkMode::Open,
                Mode::Ask => NetworkMode::Ask,
                Mode::None => NetworkMode::None,
            }),
            hosts,
            lists_hosts: !network.allow_host.is_empty(),
            published: network.publish.clone(),
            // Clap would repeat a malformed argument, which may be the secret itself.
            secrets: network
                .secret
                .iter()
                .map(|text| text.parse())
                .collect::<Result<_>>()?,
            limits: Limits {
                memory: limits.max_memory,
                processes: limits.max_processes,
                time: limits.max_time,
                staged: limits.max_staged,
            },
        })
    }

    pub(super) fn rules(&self) -> Vec<Rule> {
        let lists = [
            (Access::Allow, &self.allow),
            (Access::ReadOnly, &self.read_only),
            (Access::Ask, &self.ask),
            (Access::Deny, &self.deny),
            (Access::Hidden, &self.hidden),
        ];
        let rules = lists.into_iter().flat_map(|(access, paths)| {
            paths.iter().map(move |path| Rule {
                access,
                path: path.clone(),
            })
        });
        rules.collect()
    }
}
