//! The kinds of faults, and the options that select them.

use anyhow::{Result, ensure};
use clap::ValueEnum;

use crate::servers::Mode;

/// A fault. In database mode, half of the network faults treat the servers as other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Fault {
    /// The largest possible minority, which includes the node, is cut off from the other nodes.
    Partition,
    /// The link between the node and one other node is cut. The remaining nodes reach both.
    CutLink,
    /// Packets from other nodes to the node are dropped, but the node can still send.
    Deaf,
    /// Packets from the node to other nodes are dropped, but the node can still receive.
    Mute,
    /// Some of the packets to and from the node are lost.
    Loss,
    /// The node is stopped with SIGSTOP.
    Pause,
    /// The node is killed.
    Kill,
    /// All nodes are killed.
    KillAll,
    /// The node's disk is filled.
    FullDisk,
    /// The node's wall clock jumps by up to an hour in either direction, and later jumps back.
    ClockJump,
    /// The node is removed, or killed in database mode, and a new one joins with an empty folder.
    Replace,
    /// A zone is moved to the node, or returned to the balancer. Needs --zone or --zones.
    Move,
    /// The node is drained, stopped with SIGTERM and restarted.
    Drain,
    /// The members' keys are rotated. Needs Raft.
    Rotate,
    /// The S3 server is killed. Needs --mode.
    BucketCrash,
    /// All packets to and from the S3 server are dropped. Needs --mode.
    BucketCut,
    /// PostgreSQL stops without a clean shutdown. Needs --mode.
    DatabaseCrash,
    /// All packets to and from PostgreSQL are dropped. Needs --mode.
    DatabaseCut,
}

impl Fault {
    pub(super) fn targets_a_server(self) -> bool {
        matches!(
            self,
            Self::BucketCrash | Self::BucketCut | Self::DatabaseCrash | Self::DatabaseCut
        )
    }

    fn applies_to(self, mode: Option<Mode>, has_zones: bool) -> bool {
        match self {
            Self::Move => has_zones,
            Self::Rotate => mode != Some(Mode::Database),
            _ => mode.is_some() || !self.targets_a_server(),
        }
    }
}

#[derive(clap::Args)]
pub(crate) struct Selection {
    /// Inject only these faults, separated by commas. The default is all that apply to the mode.
    #[arg(long, value_name = "FAULTS", value_delimiter = ',')]
    only: Vec<Fault>,
    /// Do not inject these faults.
    #[arg(
        long,
        value_name = "FAULTS",
        value_delimiter = ',',
        hide_possible_values = true
    )]
    without: Vec<Fault>,
}

impl Selection {
    /// `has_zones` says whether there is a zone other than the root zone, which cannot move.
    pub(crate) fn faults(&self, mode: Option<Mode>, has_zones: bool) -> Result<Vec<Fault>> {
        for fault in &self.only {
            ensure!(
                fault.applies_to(mode, has_zones),
                "the fault {fault:?} needs other options; see --help"
            );
        }
        let mut faults = Fault::value_variants().to_vec();
        faults.retain(|fault| self.only.is_empty() || self.only.contains(fault));
        faults.retain(|fault| fault.applies_to(mode, has_zones) && !self.without.contains(fault));
        ensure!(!faults.is_empty(), "--without leaves no fault to inject");
        Ok(faults)
    }
}
