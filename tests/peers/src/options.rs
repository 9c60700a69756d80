//! The command line.

use std::fmt;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Parser, ValueEnum, value_parser};

use crate::enclosure::Stage;

/// Benchmarks Nexus against JuiceFS, MinIO and etcd on loopback, and prints medians and ratios.
///
/// Needs root, git, ip, unshare and micromamba. The rows git, small, work and large also need
/// pip, unless --juicefs is given. The rows work also need tar, make and cc, and the rows
/// folder need unison and GNU time.
#[derive(Parser)]
#[command(bin_name = "cargo xtask bench peers")]
pub(crate) struct Options {
    /// The groups of rows to measure, separated by commas [default: all].
    #[arg(long, value_name = "GROUPS", value_delimiter = ',')]
    only: Vec<Group>,
    /// The rows of the group work to measure, separated by commas [default: all].
    #[arg(long, value_name = "ROWS", value_delimiter = ',')]
    rows: Vec<Work>,
    /// The filesystems that the group work measures, separated by commas [default: all].
    #[arg(long, value_name = "SUBJECTS", value_delimiter = ',')]
    subjects: Vec<Subject>,
    /// The git checkout whose HEAD the group work clones, switches from and unpacks.
    #[arg(long, value_name = "FOLDER", default_value = ".")]
    pub(crate) repository: PathBuf,
    /// The number of rounds without delay.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    pub(crate) rounds: u32,
    /// The milliseconds that a proxy adds to each round trip in the rows git, small and large.
    ///
    /// 0 means no proxy. A delay of D ms divides the workload by 2 + 2 D. All other groups, including
    /// work, run once for each of --rounds, without delay.
    #[arg(long, value_name = "MS", value_delimiter = ',', default_value = "0,1,20", value_parser = value_parser!(u32).range(..=200))]
    pub(crate) delays: Vec<u32>,
    /// The number of rounds with each delay other than 0.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    pub(crate) delayed_rounds: u32,
    /// Divide every count and size by this number, for a short run.
    ///
    /// In the group work, it divides only the commits of switch and the sources of build.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    shrink: u32,
    /// The seconds that the rows disk leave the node for background work before they measure.
    #[arg(long, value_name = "SECONDS", default_value_t = 8)]
    pub(crate) settle: u64,
    /// Keep JuiceFS's data in MinIO in the rows git, small, work and large, instead of a local folder.
    ///
    /// Without this option, --delays slows down only JuiceFS's metadata, and not its data.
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
    /// Serve the in-memory FUSE filesystem on this folder, instead of measuring.
    #[arg(long, hide = true)]
    pub(crate) serve_memory: Option<PathBuf>,
}

/// A group of rows that are measured together.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Group {
    /// git clone, and the first git status and git grep on a fresh mount, against JuiceFS.
    Git,
    /// Creating, renaming and removing small files through a mount, against JuiceFS.
    Small,
    /// git, npm, uv, tar and make on each kind of mount, against JuiceFS and a FUSE filesystem in memory.
    Work,
    /// Sequential write and cold read of 1 GiB through a mount, against JuiceFS.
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
    /// nexus folder on 100,000 files: the first clone, an idle pass and one edit, against unison.
    Folder,
}

/// A row of the group `work`.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Work {
    /// git clone of --repository.
    Clone,
    /// git switch to 100 commits earlier, in a checkout that was there before the mount.
    Switch,
    /// npm install of pinned packages, from a cache.
    Npm,
    /// uv sync of pinned packages, from a cache.
    Uv,
    /// tar --extract of the source archive of --repository.
    Unpack,
    /// make of a C program with many headers, whose sources were there before the mount.
    Build,
}

/// A filesystem that the group `work` measures.
#[derive(Clone, Copy, PartialEq, Eq, Hash, ValueEnum)]
pub(crate) enum Subject {
    /// nexus mount, which is compared with juicefs and disk.
    Default,
    /// JuiceFS, with appendfsync everysec in Redis.
    Juicefs,
    /// nexus mount --relaxed, which is compared with memory.
    Relaxed,
    /// nexus-node mount, which is compared with memory.
    InProcess,
    /// A FUSE filesystem in memory, which shows what FUSE itself costs.
    Memory,
    /// A folder on the local disk.
    Disk,
}

impl fmt::Display for Group {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value().ok_or(fmt::Error)?;
        out.write_str(value.get_name())
    }
}

impl Options {
    /// Refuses a choice of rows or subjects that would have no effect.
    pub(crate) fn check(&self) -> Result<()> {
        ensure!(
            self.has_any(&[Group::Work]) || (self.rows.is_empty() && self.subjects.is_empty()),
            "--rows and --subjects apply only to the group work; add it to --only"
        );
        Ok(())
    }

    /// Returns the chosen groups, in the order of the table.
    pub(crate) fn groups(&self) -> impl Iterator<Item = Group> {
        chosen(&self.only)
    }

    /// Returns the chosen rows of the group `work`, in the order in which they run.
    pub(crate) fn rows(&self) -> Vec<Work> {
        chosen(&self.rows).collect()
    }

    /// Returns the chosen subjects of the group `work`.
    pub(crate) fn subjects(&self) -> Vec<Subject> {
        chosen(&self.subjects).collect()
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

/// Returns the named values in the order of their declaration, or all if none is named.
fn chosen<T: ValueEnum + Copy + PartialEq>(named: &[T]) -> impl Iterator<Item = T> {
    let all = T::value_variants().iter().copied();
    all.filter(|value| named.is_empty() || named.contains(value))
}
