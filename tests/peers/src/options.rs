//! The command line.

use std::fmt;
use std::path::PathBuf;

use clap::{Parser, ValueEnum, value_parser};

use crate::enclosure::Stage;

/// Benchmarks Nexus against JuiceFS, MinIO and etcd on loopback, and prints medians and ratios.
///
/// Needs root, git, ip, unshare and micromamba. The rows git, small and large also need pip,
/// unless --juicefs is given.
#[derive(Parser)]
#[command(bin_name = "cargo xtask bench peers")]
pub(crate) struct Options {
    /// The groups of rows to measure, separated by commas [default: all].
    #[arg(long, value_name = "GROUPS", value_delimiter = ',')]
    only: Vec<Group>,
    /// The number of rounds without delay.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    pub(crate) rounds: u32,
    /// The milliseconds that a proxy adds to each round trip in the rows git, small and large.
    ///
    /// 0 means no proxy. A delay of D ms divides the workload by 2 + 2 D.
    #[arg(long, value_name = "MS", value_delimiter = ',', default_value = "0,1,20", value_parser = value_parser!(u32).range(..=200))]
    pub(crate) delays: Vec<u32>,
    /// The number of rounds with each delay other than 0.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    pub(crate) delayed_rounds: u32,
    /// Divide every count and size by this number, for a short run.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    shrink: u32,
    /// The seconds that the rows disk leave the node for background work before they measure.
    #[arg(long, value_name = "SECONDS", default_value_t = 8)]
    pub(crate) settle: u64,
    /// Keep JuiceFS's data in MinIO in the rows git and small too, instead of a local folder.
    #[arg(long)]
    pub(crate) juicefs_on_minio: bool,
    /// The `nexus-node` program. The rows cluster need its feature driver-raft, and the rows s3-* s3-gateway.
    #[arg(
        long,
        value_name = "PROGRAM",
        default_value = "target/release/nexus-node"
    )]
    pub(crate) node: PathBuf,
    /// The `nexus` program.
    #[arg(long, value_name = "PROGRAM", default_value = "target/release/nexus")]
    pub(crate) nexus: PathBuf,
    /// The `juicefs` program [default: a third party's build, installed from PyPI].
    #[arg(long, value_name = "PROGRAM")]
    pub(crate) juicefs: Option<PathBuf>,
    /// The folder for the installed peers, the logs and the data. Its disk is the one measured.
    #[arg(long, value_name = "FOLDER", default_value = "target/peers")]
    pub(crate) folder: PathBuf,
    #[arg(long, hide = true)]
    pub(crate) stage: Option<Stage>,
}

/// A group of rows that are measured together.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Group {
    /// git clone, and the first git status and git grep on a fresh mount, against JuiceFS.
    Git,
    /// Creating, renaming and removing small files through a mount, against JuiceFS.
    Small,
    /// Sequential write and cold read of 1 GiB through a mount, against JuiceFS on MinIO.
    Large,
    /// The same with each driver for buffers, against the system's allocator.
    Buffers,
    /// Durable HTTP PUT of 4 KiB, against MinIO.
    Put,
    /// The same on three nodes, against etcd.
    Cluster,
    /// PUT and GET of 4 KiB through the S3 gateway, against MinIO.
    S3Small,
    /// PUT and GET of 1 GiB through the S3 gateway, against REST.
    S3Large,
    /// A page of an S3 listing among 1,000,000 keys, against 10,000.
    S3List,
    /// Disk growth for appends and for SQLite updates, against the bytes changed.
    Disk,
    /// The time of a small change in a file of 1 GiB, against a file of 1 MiB.
    Change,
    /// Writes during a backup, against writes without one, and a restore, against restic.
    Backup,
    /// Reads that are recorded, and reads beside them, against a node that records none.
    Audit,
}

impl fmt::Display for Group {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value().ok_or(fmt::Error)?;
        out.write_str(value.get_name())
    }
}

impl Options {
    /// Returns the chosen groups, in the order of the table.
    pub(crate) fn groups(&self) -> impl Iterator<Item = Group> {
        let all = Group::value_variants().iter().copied();
        all.filter(|group| self.only.is_empty() || self.only.contains(group))
    }

    /// Returns whether any of `groups` is chosen.
    pub(crate) fn has_any(&self, groups: &[Group]) -> bool {
        self.groups().any(|group| groups.contains(&group))
    }

    /// Applies `--shrink` to a count or size. The result is at least 1.
    pub(crate) fn shrunk(&self, full: usize) -> usize {
        (full / self.shrink as usize).max(1)
    }
}
