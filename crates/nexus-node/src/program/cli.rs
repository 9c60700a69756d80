//! The command line.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Parser, Subcommand};
use nexus_kernel::{Error, Result};

use crate::{ClusterCommand, Sources};

/// Runs a node: a durable, versioned filesystem behind HTTP and gRPC.
///
/// Without any setting it keeps its data in ./nexus-data and listens on 127.0.0.1:2026.
/// Settings come from --config, then from NEXUS_* variables, then from the command line,
/// each over the one before; `nexus-node config show` lists them all.
#[derive(Debug, Parser)]
#[command(version)]
pub(crate) struct Cli {
    /// What to do instead of running a node.
    #[command(subcommand)]
    pub(crate) command: Option<Command>,

    /// Read settings from this TOML file.
    #[arg(long, value_name = "FILE", env = "NEXUS_CONFIG", global = true)]
    config: Option<PathBuf>,

    /// The folder to keep data in.
    #[arg(long, value_name = "FOLDER", global = true)]
    data: Option<String>,

    /// Address and port to listen on; port 0 takes a free one.
    #[arg(long, value_name = "ADDRESS", global = true)]
    listen: Option<String>,

    /// Serve TLS with a certificate of the node's own, and print its fingerprint.
    #[arg(long, global = true)]
    tls: bool,

    /// Serve TLS with the certificate and chain in this PEM file.
    #[arg(long, value_name = "FILE", global = true)]
    tls_certificate: Option<String>,

    /// The PEM file with its private key.
    #[arg(long, value_name = "FILE", global = true)]
    tls_key: Option<String>,

    /// Allow an address that other machines can reach, without TLS.
    #[arg(long, global = true)]
    allow_remote: bool,

    /// Mount the zone on this empty directory too.
    #[arg(long, value_name = "FOLDER")]
    mount: Option<String>,

    /// Least severity that is logged: off, error, warn, info, debug or trace.
    #[arg(long, value_name = "LEVEL", global = true)]
    log: Option<String>,

    /// Any setting by name; may be given more than once.
    #[arg(long, value_name = "NAME=VALUE", global = true)]
    set: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Look at the configuration.
    Config {
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Keep the zone on several nodes, which go on when one is lost.
    Cluster {
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Make one more admin key, when all are lost. The node must not run.
    AdminKey,
    /// Bring an archive that `nexus zone export` wrote into a data folder that no node has used yet,
    /// as a zone with the same files, history and revisions. The node must not run. Interrupted, it
    /// goes on when it is run again. For a running node, use `nexus zone restore`.
    ImportZone(ImportZone),
    /// Restore all zones of a backup into a data folder that no node has used yet. Without a source it uses the
    /// scheduled backups in the bucket that `object_store` names, and takes that prefix over: a node that still
    /// runs on it can no longer write there. Interrupted, it resumes when it is run again.
    Restore(Restore),
    /// Move all contents from `object_store_from` to `object_store`, and end. The node must not run; it
    /// does the same while it runs, as long as it has both settings.
    CopyBlobs,
    /// Mount the zone on an empty directory, and open no door on the network. Ends with the
    /// mount: at a signal, or when somebody unmounts it.
    Mount(Mount),
}

#[derive(Debug, Args)]
pub(crate) struct ImportZone {
    /// The archive.
    pub(crate) archive: PathBuf,
    /// Not as the root zone, but as this one, which the root zone that was imported before lists.
    #[arg(long, value_name = "NAME")]
    pub(crate) zone: Option<String>,
    /// Throw away what an interrupted import of another archive has left behind.
    #[arg(long)]
    pub(crate) anew: bool,
    /// Print the result as JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// The folder or the URL of the bucket that holds the backups.
    pub(crate) source: Option<String>,
    /// Which backup; by default, the newest.
    #[arg(long, value_name = "NUMBER")]
    pub(crate) backup: Option<u64>,
    /// Only restore into a temporary folder, and verify it there. This disturbs no node.
    #[arg(long)]
    pub(crate) check: bool,
    /// Only list the backups.
    #[arg(long, conflicts_with_all = ["backup", "check"])]
    pub(crate) list: bool,
    /// Print the result as JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Mount {
    /// The directory.
    pub(crate) directory: PathBuf,
    /// Refuse every change.
    #[arg(long)]
    read_only: bool,
    /// Let the kernel gather writes: faster for many small ones, and only for a zone that
    /// nobody changes past the mount meanwhile.
    #[arg(long)]
    write_cache: bool,
    /// Among whom locks hold that programs take with flock and fcntl: all who use the zone through
    /// mounts, or those who use this one, which is faster.
    #[arg(long, value_name = "AMONG", value_parser = ["zone", "mount"])]
    locks: Option<String>,
    /// Act for a principal, user:ID or agent:ID, in the operation log.
    #[arg(
        long = "as",
        value_name = "PRINCIPAL",
        value_parser = NonEmptyStringValueParser::new()
    )]
    on_behalf_of: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Print every setting in effect, where it comes from and what it is for.
    Show {
        /// As JSON.
        #[arg(long)]
        json: bool,
    },
    /// Say whether a node could work with it: opens each store, and times a round trip.
    Check,
}

impl Cli {
    /// Where settings come from.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a `--set` without an equals sign.
    pub(crate) fn sources(&self) -> Result<Sources> {
        Ok(Sources {
            file: self.config.clone(),
            environment: environment(),
            flags: self.flags()?,
        })
    }

    fn flags(&self) -> Result<Vec<(String, String, String)>> {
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
        let given = given
            .into_iter()
            .filter_map(|(name, flag, value)| Some(Ok((name.to_owned(), value?, flag.to_owned()))));
        let set = self.set.iter().map(|pair| {
            let (name, value) = pair.split_once('=').ok_or_else(|| {
                Error::invalid("--set takes a name, an equals sign and a value")
                    .with("given", pair.escape_debug())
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

/// What a flag without a value sets, if it is there.
fn switch(given: bool) -> Option<String> {
    given.then(|| "true".to_owned())
}

/// The `NEXUS_*` variables. A value that is not UTF-8 is no value of any setting; it is
/// refused by whoever reads it.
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
