//! Defines the arguments and help text of the `nexus-node` program.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, CommandFactory, Parser, Subcommand};
use nexus_kernel::{Error, Result};

use crate::{ClusterCommand, Sources};

/// Runs a Nexus node, which serves a durable, versioned filesystem over HTTP and gRPC.
///
/// By default, the node stores its data in ./nexus-data and listens on 127.0.0.1:2026. Settings are
/// read from the --config file, from NEXUS_* environment variables and from the command line; each
/// source overrides those before it. `nexus-node config show` lists all settings.
#[derive(Debug, Parser)]
#[command(version)]
pub(crate) struct Cli {
    /// A command to run instead of starting a node.
    #[command(subcommand)]
    pub(crate) command: Option<Command>,

    /// Read settings from this TOML file.
    #[arg(long, value_name = "FILE", env = "NEXUS_CONFIG", global = true)]
    config: Option<PathBuf>,

    /// The folder in which the node stores its data.
    #[arg(long, value_name = "FOLDER", global = true)]
    data: Option<String>,

    /// The address and port to listen on. Port 0 selects a free port.
    #[arg(long, value_name = "ADDRESS", global = true)]
    listen: Option<String>,

    /// Serve TLS with a self-signed certificate, and print its fingerprint.
    #[arg(long, global = true)]
    tls: bool,

    /// Serve TLS with the certificate and chain in this PEM file.
    #[arg(long, value_name = "FILE", global = true)]
    tls_certificate: Option<String>,

    /// The PEM file with the private key for --tls-certificate.
    #[arg(long, value_name = "FILE", global = true)]
    tls_key: Option<String>,

    /// Allow listening without TLS on an address that other machines can reach.
    #[arg(long, global = true)]
    allow_remote: bool,

    /// Also mount the zone on this empty directory.
    #[arg(long, value_name = "FOLDER")]
    mount: Option<String>,

    /// The minimum severity that is logged: off, error, warn, info, debug or trace.
    #[arg(long, value_name = "LEVEL", global = true)]
    log: Option<String>,

    /// Set any setting by name. This option can be repeated.
    #[arg(long, value_name = "NAME=VALUE", global = true)]
    set: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show or check the configuration.
    Config {
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Manage a cluster, which replicates the data on several nodes to survive the loss of one.
    Cluster {
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Create a new admin key, for use when all admin keys are lost. The node must be stopped.
    AdminKey,
    /// Import an archive from `nexus zones export` into an unused data folder, keeping its files,
    /// history and revisions. The node must be stopped. If the import is interrupted, run it again
    /// to resume. To import into a running node, use `nexus zones restore`.
    ImportZone(ImportZone),
    /// Restore all zones of a backup into an unused data folder. Without a source, this uses the
    /// scheduled backups in the bucket that `object_store` names and takes over that bucket prefix,
    /// so a node that still uses the prefix can no longer write to it. If the restore is
    /// interrupted, run it again to resume.
    Restore(Restore),
    /// Salvage all zones of a damaged data folder into a new folder, from what is readable and from
    /// backups, and list what was lost. The node must be stopped, and its folder is not changed. If
    /// the contents are in a bucket, the new folder takes over the bucket prefix.
    Repair(Repair),
    /// Move all contents from `object_store_from` to `object_store`, then exit. The node must be
    /// stopped. A running node that has both settings moves the contents in the background.
    CopyBlobs,
    /// Mount the zone on an empty directory without listening on the network. The command exits
    /// when it receives a signal or the directory is unmounted.
    Mount(Mount),
}

#[derive(Debug, Args)]
pub(crate) struct ImportZone {
    /// The archive to import.
    pub(crate) archive: PathBuf,
    /// Import into this zone instead of the root zone. The previously imported root zone must list
    /// it.
    #[arg(long, value_name = "NAME")]
    pub(crate) zone: Option<String>,
    /// Discard the partial data of an interrupted import of another archive.
    #[arg(long)]
    pub(crate) anew: bool,
    /// Print the result as JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// The folder or bucket URL that holds the backups.
    pub(crate) source: Option<String>,
    /// The number of the backup to use. The default is the newest.
    #[arg(long, value_name = "NUMBER")]
    pub(crate) backup: Option<u64>,
    /// Only verify the backup, by restoring it into a temporary folder. Running nodes are not
    /// affected.
    #[arg(long)]
    pub(crate) check: bool,
    /// Restore a copy that can run beside the original node. It is detached from sites, peers, attached
    /// stores and outgoing automation, and needs stores of its own.
    #[arg(long, conflicts_with_all = ["check", "list"])]
    pub(crate) copy: bool,
    /// Only list the backups.
    #[arg(long, conflicts_with_all = ["backup", "check"])]
    pub(crate) list: bool,
    /// Print the result as JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Repair {
    /// The new data folder.
    #[arg(long, value_name = "FOLDER")]
    pub(crate) into: PathBuf,
    /// The folder or bucket URL that holds backups. The default is the bucket that `object_store`
    /// names, if any.
    #[arg(long, value_name = "BACKUPS")]
    pub(crate) from: Option<String>,
    /// The number of the newest backup to use.
    #[arg(long, value_name = "NUMBER")]
    pub(crate) backup: Option<u64>,
    /// Keep the keys, accounts and roles that cannot be confirmed, and only list them. Access that
    /// was revoked or restricted may then work again.
    #[arg(long)]
    pub(crate) keep_access: bool,
    /// Print each finding as a line of JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Mount {
    /// The empty directory to mount the zone on.
    pub(crate) directory: PathBuf,
    /// Reject all changes.
    #[arg(long)]
    read_only: bool,
    /// Let the kernel cache and combine writes. This speeds up many small writes, but is safe only
    /// if the zone is changed solely through this mount.
    #[arg(long)]
    write_cache: bool,
    /// The scope of flock and fcntl locks: all mounts of the zone (zone), or only this mount
    /// (mount), which is faster.
    #[arg(long, value_name = "AMONG", value_parser = ["zone", "mount"])]
    locks: Option<String>,
    /// Record changes in the operation log as made on behalf of this principal, user:ID or
    /// agent:ID.
    #[arg(
        long = "as",
        value_name = "PRINCIPAL",
        value_parser = NonEmptyStringValueParser::new()
    )]
    on_behalf_of: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Print every setting with its effective value, its source and a description.
    Show {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Check that a node can use the configuration, by opening each store and timing a round trip.
    Check,
}

impl Cli {
    /// Collects the sources of settings.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if a `--set` has no equals sign.
    pub(crate) fn sources(&self) -> Result<Sources> {
        Ok(Sources {
            file: self.config.clone(),
            environment: environment(),
            flags: self.flags()?,
        })
    }

    /// Returns each setting that has a flag in this command, with the flag and its value if given.
    fn named_flags(&self) -> Vec<(&'static str, &'static str, Option<String>)> {
        let mut given = vec![
            ("data", "--data", self.data.clone()),
            ("listen", "--listen", self.listen.clone()),
            ("allow_remote", "--allow-remote", switch(self.allow_remote)),
            ("tls.self_made", "--tls", switch(self.tls)),
            (
                "tls.certificate",
                "--tls-certificate",
                self.tls_certificate.clone(),
            ),
            ("tls.key", "--tls-key", self.tls_key.clone()),
            ("mount.directory", "--mount", self.mount.clone()),
            ("log.level", "--log", self.log.clone()),
        ];
        if let Some(Command::Mount(mount)) = &self.command {
            given.extend([
                ("mount.read_only", "--read-only", switch(mount.read_only)),
                (
                    "mount.write_cache",
                    "--write-cache",
                    switch(mount.write_cache),
                ),
                ("mount.locks", "--locks", mount.locks.clone()),
                ("mount.as", "--as", mount.on_behalf_of.clone()),
            ]);
        }
        given
    }

    fn flags(&self) -> Result<Vec<(String, String, String)>> {
        let given = self
            .named_flags()
            .into_iter()
            .filter_map(|(name, flag, value)| Some(Ok((name.to_owned(), value?, flag.to_owned()))));
        let set = self.set.iter().map(|pair| {
            let (name, value) = pair.split_once('=').ok_or_else(|| {
                Error::invalid("--set expects NAME=VALUE").with("given", pair.escape_debug())
            })?;
            Ok((
                name.trim().to_owned(),
                value.trim().to_owned(),
                "--set".to_owned(),
            ))
        });
        given.chain(set).collect()
    }
}

/// Returns the argument parser of `nexus-node`, for the generated reference of commands.
#[must_use]
pub fn command_line() -> clap::Command {
    Cli::command()
}

/// Returns the name and flag of each setting that has a flag, for the generated reference of
/// settings.
#[must_use]
pub fn setting_flags() -> Vec<(&'static str, &'static str)> {
    // `mount` is the only command that adds flags for settings.
    let flags = Cli::parse_from(["nexus-node", "mount", "folder"]).named_flags();
    flags.iter().map(|&(name, flag, _)| (name, flag)).collect()
}

/// Returns the setting's value for a boolean flag, or `None` if the flag is absent.
fn switch(given: bool) -> Option<String> {
    given.then(|| "true".to_owned())
}

/// Returns the `NEXUS_*` variables. A value that is not UTF-8 is converted lossily, and left for
/// the setting's parser to reject.
fn environment() -> Vec<(String, String)> {
    let ours = std::env::vars_os().filter_map(|(name, value)| {
        let name = name
            .into_string()
            .ok()
            .filter(|name| name.starts_with("NEXUS_"))?;
        Some((name, value.to_string_lossy().into_owned()))
    });
    ours.collect()
}
