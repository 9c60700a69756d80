//! A node as a member of a cluster, in builds that have that.

use std::time::Duration;

#[cfg_attr(not(feature = "driver-raft"), path = "cluster/absent.rs")]
mod commands;

pub(crate) use commands::{run, start};

/// What is done about the cluster of a data folder.
#[derive(Clone, Debug, clap::Subcommand)]
#[non_exhaustive]
pub enum ClusterCommand {
    /// Make this data folder the first member of a new cluster, with all that it has. The node must not run.
    Init {
        /// Where the other nodes reach this one.
        #[arg(long, value_name = "HOST:PORT")]
        address: String,
        /// The folder was imported from a backup: leave out the revisions that the lost cluster may have used after it.
        #[arg(long)]
        restored: bool,
    },
    /// Print a token with which one more node may join.
    Invite {
        /// How long it is good for, in s or m.
        #[arg(long, value_name = "TIME", default_value = "60m", value_parser = crate::config::some_time)]
        valid: Duration,
    },
    /// Make a new data folder a member of a cluster. Then start the node; it votes once it has caught up.
    Join {
        /// Where the other nodes reach this one.
        #[arg(long, value_name = "HOST:PORT")]
        address: String,
        /// What `cluster invite` has printed on a member; `-` reads it from standard input.
        token: String,
        /// It votes and keeps the log, but has no files and never serves them: a small third node beside two.
        #[arg(long)]
        witness: bool,
    },
    /// Show the members, who leads, and how far each is.
    Status {
        /// As JSON.
        #[arg(long)]
        json: bool,
    },
    /// Take a node out of the cluster for good.
    Remove {
        /// Its id or address.
        node: String,
    },
    /// Have a node lead.
    Transfer {
        /// Its id or address.
        node: String,
    },
    /// Before a node is stopped: it hands over, leads no more, and refuses new clients, until it is started again.
    Drain {
        /// Its id or address.
        node: String,
    },
    /// Compare the nodes, and have each read and mend its contents. One that differs from most is quarantined.
    Check,
    /// When most nodes are lost for good: say what it would mean to go on with this one alone. The node must not run.
    Recover {
        /// Do it.
        #[arg(long)]
        apply: bool,
    },
}
