//! Defines the `nexus-node cluster` subcommands, and starts a node as a cluster member in builds
//! that support clusters.

use std::time::Duration;

#[cfg_attr(not(feature = "driver-raft"), path = "cluster/absent.rs")]
mod commands;
mod member;

pub(crate) use commands::run;
pub(crate) use member::start;

/// A member that has begun to serve.
pub(crate) struct Started {
    /// Runs until the member is stopped, or has logged a fatal error.
    pub serving: tokio::task::JoinHandle<()>,
    /// The fingerprint of its TLS certificate.
    pub fingerprint: Option<String>,
    /// The first admin key, if this member has created it.
    pub admin_key: Option<nexus_service_api::CreatedKey>,
}

/// A subcommand that manages the cluster to which a data folder belongs.
#[derive(Clone, Debug, clap::Subcommand)]
#[non_exhaustive]
pub enum ClusterCommand {
    /// Create a cluster with this data folder, and all its data, as the first member. The node must
    /// be stopped.
    Init {
        /// The address at which other members connect to this node.
        #[arg(long, value_name = "HOST:PORT")]
        address: String,
        /// The data folder was restored from a backup. Skip the revision numbers that the lost
        /// cluster may have used after the backup.
        #[arg(long)]
        restored: bool,
    },
    /// Print a token that lets one more node join the cluster.
    Invite {
        /// How long the token is valid, in seconds (s) or minutes (m).
        #[arg(long, value_name = "TIME", default_value = "60m", value_parser = nexus_config::some_time)]
        valid: Duration,
    },
    /// Add a new data folder to a cluster. Start the node afterwards; it becomes a voter once it
    /// has caught up.
    Join {
        /// The address at which other members connect to this node.
        #[arg(long, value_name = "HOST:PORT")]
        address: String,
        /// The token that `cluster invite` printed on a member, or `-` to read the token from
        /// standard input.
        token: String,
        /// Join as a witness, which votes and stores the Raft log but neither stores nor serves
        /// files. Use it as a small third member beside two full members.
        #[arg(long)]
        witness: bool,
    },
    /// Show the members, the leader and each member's replication progress.
    Status {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Remove a member from the cluster permanently, and revoke its key.
    Remove {
        /// The member's id or address.
        node: String,
    },
    /// Transfer leadership to a member.
    Transfer {
        /// The member's id or address.
        node: String,
    },
    /// Prepare a member to be stopped. It hands over the zones that it leads, and neither leads nor
    /// accepts new clients until it is restarted.
    Drain {
        /// The member's id or address.
        node: String,
    },
    /// Compare the members, and make each one verify and repair its file contents. A member that
    /// differs from the majority is quarantined.
    Check,
    /// Show the plan for continuing with only this member after a majority was permanently lost.
    /// The node must be stopped.
    Recover {
        /// Carry out the plan.
        #[arg(long)]
        apply: bool,
    },
    /// Replace the keys with which the members authenticate to each other. Earlier copies of data
    /// folders and unused invitations no longer give access afterwards.
    Rotate,
    /// Print the id of the member that owns the data folder. It fails for any other folder.
    Id,
}
