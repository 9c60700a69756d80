//! The top level of the command line: the global options and the list of commands.

use clap::{Parser, Subcommand};
use nexus_client::Result;

use crate::app::App;
use crate::commands::{
    agents, archive, audit, cluster, completions, conflicts, console, context, copy, credentials,
    cursors, delegate, deleted, diff, edit, grep, history, hooks, keys, lineage, links, list, lock,
    log, maintenance, mcp, memories, metadata, models, mount, mount_store, names, passages,
    playbooks, plugins, profile, proposals, quotas, read, records, refusals, relations, restore,
    retention, runs, search, sessions, sharing, skills, snapshot, sql, subscriptions, trajectories,
    undo, uploads, users, watch, workflow, workspace, write, zone,
};
use crate::connection::Connection;

/// A filesystem for AI agents that keeps the history of every change.
#[derive(Debug, Parser)]
#[command(
    name = "nexus",
    version,
    subcommand_required = true,
    arg_required_else_help = true,
    max_term_width = 100
)]
pub struct Cli {
    /// The node to connect to, and the caller's identity.
    #[command(flatten)]
    pub connection: Connection,
    /// Print JSON: one document, or one document per line if there are several results
    #[arg(long, global = true, help_heading = "Global options")]
    pub json: bool,
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

macro_rules! commands {
    ($($(#[$about:meta])+ $name:ident($arguments:ty),)*) => {
        /// A top-level command with its arguments.
        #[derive(Debug, Subcommand)]
        pub enum Command {
            $($(#[$about])+ $name($arguments),)*
        }

        impl Command {
            pub(crate) async fn run(self, app: &mut App) -> Result<()> {
                match self {
                    $(Self::$name(arguments) => Box::pin(arguments.run(app)).await,)*
                }
            }
        }
    };
}

impl Command {
    /// Returns whether the command starts a program in a run.
    #[must_use]
    pub fn enters_run(&self) -> bool {
        matches!(self, Self::Run(run) if run.enters())
    }

    /// Returns whether the command is `nexus mount`.
    #[doc(hidden)]
    #[must_use]
    pub fn is_mount(&self) -> bool {
        matches!(self, Self::Mount(_))
    }
}

commands! {
    /// Run a command on a private view of this folder, then keep or drop its changes
    Run(runs::RunCommand),
    /// List a directory
    Ls(list::Ls),
    /// Show a directory as a tree
    Tree(list::Tree),
    /// Show the total size of a file or directory
    Du(list::Du),
    /// Print the contents of files
    Cat(read::Cat),
    /// Show all attributes of a file or directory
    Stat(read::Stat),
    /// Write a file from an argument or from standard input
    Write(write::Write),
    /// Replace text in a file
    Edit(edit::Edit),
    /// Copy files within the node, or between the node and this machine
    Cp(copy::Cp),
    /// Move or rename a file or directory
    Mv(names::Mv),
    /// Remove files and directories
    Rm(names::Rm),
    /// Create directories
    Mkdir(names::Mkdir),
    /// Create a hard link or a symbolic link
    Ln(names::Ln),
    /// Change the permission bits of files and directories
    Chmod(names::Chmod),
    /// Find paths that match a glob pattern
    Glob(search::Glob),
    /// Find lines that match a regular expression
    Grep(grep::Grep),
    /// Search text files and documents by keywords or by meaning
    Search(passages::Search),
    /// Download models for searching by meaning and for reranking
    #[command(alias = "model")]
    Models(models::Models),
    /// Store a memory for later tasks
    Remember(memories::RememberCommand),
    /// Find the memories that are relevant to a question
    Recall(memories::RecallCommand),
    /// Erase memories and their history permanently
    Forget(memories::ForgetCommand),
    /// List, approve and organise memories
    #[command(alias = "memory")]
    Memories(memories::Memories),
    /// Record and review the steps that agents took in their tasks
    #[command(alias = "trajectory")]
    Trajectories(trajectories::Trajectories),
    /// Manage playbooks, which are lists of advice for agents
    #[command(alias = "playbook")]
    Playbooks(playbooks::Playbooks),
    /// Find, install and publish skills for agents
    #[command(alias = "skill")]
    Skills(skills::Skills),
    /// Assemble the context for a model within a token budget
    Context(context::Context),
    /// Find paths by name, type, tag or metadata
    Find(search::Find),
    /// Find files that have the same content
    FindDuplicates(search::FindDuplicates),
    /// Query files and their history with SQL
    Sql(sql::Sql),
    /// Read and change the custom metadata of a file or directory
    Meta(metadata::Meta),
    /// List, add and remove the tags of a file or directory
    #[command(name = "tags", alias = "tag")]
    Tag(metadata::Tag),
    /// List the versions of a file
    #[command(alias = "version")]
    Versions(history::Versions),
    /// Show the saves of a file, or the log of a directory
    History(history::History),
    /// Compare two versions of a file, or a directory at two points in time
    Diff(diff::Diff),
    /// Show who wrote each line of a file, and in which session
    Blame(crate::commands::blame::Blame),
    /// Show the sources of a file and the files that were derived from it
    Lineage(lineage::Lineage),
    /// List and resolve the conflicts between the sites of eventual zones
    #[command(alias = "conflict")]
    Conflicts(conflicts::Conflicts),
    /// Review the changes that agents have proposed, and accept or reject them
    #[command(alias = "proposal")]
    Proposals(proposals::Proposals),
    /// Make an earlier version of a file the current version
    Rollback(history::Rollback),
    /// Revert one operation, a range of operations or a whole session
    Undo(undo::Undo),
    /// Restore a file or directory to its state at an earlier point
    Restore(restore::Restore),
    /// List deleted files and directories, and who deleted them
    Deleted(deleted::Deleted),
    /// Show the operation log: who changed what, and when
    Log(log::Log),
    /// List sessions: who worked when, and how much they changed
    #[command(alias = "session")]
    Sessions(sessions::Sessions),
    /// Print changes as they happen
    Watch(watch::Watch),
    /// Manage workflows, which run steps when files change or on a schedule
    #[command(name = "workflows", alias = "workflow")]
    Workflow(workflow::Workflow),
    /// Submit tasks to work queues, and take them as a worker
    #[command(alias = "task")]
    Tasks(crate::commands::tasks::Tasks),
    /// Manage webhooks, which send changes to a URL
    #[command(alias = "webhook")]
    Webhooks(subscriptions::Webhooks),
    /// Manage exporters, which publish changes to a message broker
    #[command(alias = "exporter")]
    Exporters(subscriptions::Exporters),
    /// Manage hooks, which are called before or after operations
    #[command(alias = "hook")]
    Hooks(hooks::Hooks),
    /// Manage WebAssembly plugins, which provide hooks, commands and workflow steps
    #[command(alias = "plugin")]
    Plugins(plugins::Plugins),
    /// Manage cursors, which store a consumer's position in the change feed
    #[command(alias = "cursor")]
    Cursors(cursors::Cursors),
    /// Acquire, release and inspect locks
    #[command(name = "locks", alias = "lock")]
    Lock(lock::Lock),
    /// Create, compare and restore snapshots of a directory
    #[command(name = "snapshots", alias = "snapshot")]
    Snapshot(snapshot::Snapshot),
    /// Set how much history is kept
    Retention(retention::Retention),
    /// Limit the files, bytes or storage of a directory or of the whole zone
    #[command(alias = "quota")]
    Quotas(quotas::Quotas),
    /// Show what takes the zone's storage, and what would free it
    Usage(quotas::Usage),
    /// List and cancel unfinished uploads
    #[command(alias = "upload")]
    Uploads(uploads::Uploads),
    /// Register directories as workspaces, and list forks
    #[command(name = "workspaces", alias = "workspace")]
    Workspace(workspace::WorkspaceCommand),
    /// Create a copy of a directory that can be changed and merged back
    Fork(workspace::Fork),
    /// Bring the latest changes of its source into a fork
    Update(workspace::Update),
    /// Merge the changes of a fork back into its source
    Merge(workspace::Merge),
    /// Write a directory to an archive file
    Export(archive::Export),
    /// Import an archive file or a local folder into the node
    Import(archive::Import),
    /// Back up all zones to a folder or bucket, and manage the backups
    #[command(alias = "backups")]
    Backup(crate::commands::backup::Backup),
    /// Manage zones, which are independent trees with their own history and keys
    #[command(name = "zones", alias = "zone")]
    Zone(zone::Zone),
    /// Create a cluster and manage its members
    Cluster(cluster::Cluster),
    /// Mount a zone as a directory of this machine
    Mount(mount::Mount),
    /// Unmount a zone
    Umount(mount::Umount),
    /// Keep a plain local folder in step with a directory, without a mount
    Folder(crate::commands::folder::FolderCommand),
    /// Attach external buckets and folders to the tree
    #[command(name = "stores", aliases = ["store", "mount-store"])]
    MountStore(mount_store::MountStore),
    /// Inspect or rebuild the tables that `nexus sql` queries
    #[command(alias = "record")]
    Records(records::Records),
    /// Make a directory private to the people that it is shared with
    Restrict(sharing::Restrict),
    /// Give a user, agent or group a role on a file or directory
    Share(sharing::Share),
    /// Remove a role on a file or directory
    Unshare(sharing::Unshare),
    /// Show who has access to a file or directory
    Who(sharing::Who),
    /// Explain why a user or agent is allowed or denied an action on a path
    Why(sharing::Why),
    /// Manage the groups that files can be shared with
    #[command(name = "groups", alias = "group")]
    Group(sharing::Group),
    /// Give an agent some of your rights for a limited time
    Delegate(delegate::Delegate),
    /// Create credentials for S3 clients, such as aws, rclone and DuckDB
    S3(crate::commands::s3::S3),
    /// Store and check permissions on an application's own objects
    #[command(alias = "relation")]
    Relations(relations::Relations),
    /// Manage share links, which give access without an API key
    #[command(alias = "link")]
    Links(links::Links),
    /// Show the requests that the node denied
    #[command(alias = "refusal")]
    Refusals(refusals::Refusals),
    /// Record who reads the files of a directory
    Audit(audit::Audit),
    /// Manage user accounts
    #[command(alias = "user")]
    Users(users::Users),
    /// Log in with a password and print an API key that is valid for 12 hours
    Login(users::Login),
    /// Register and manage your agents
    #[command(alias = "agent")]
    Agents(agents::Agents),
    /// Manage the encrypted credentials that buckets and workflows use
    #[command(alias = "credential")]
    Credentials(credentials::Credentials),
    /// Connect your Google Drive, OneDrive or Dropbox, for attached stores
    #[command(alias = "account")]
    Accounts(crate::commands::accounts::Accounts),
    /// Create, list and revoke API keys
    #[command(alias = "key")]
    Keys(keys::Keys),
    /// Save a node's URL and an API key as the defaults for later commands
    Profile(profile::ProfileCommand),
    /// Show which node and key are in use, and check the connection
    Status(profile::Status),
    /// Open the node's web console in your browser, signed in
    Console(console::Console),
    /// Show the identity and the rights of your API key
    Whoami(maintenance::Whoami),
    /// Check that the node responds
    Health(maintenance::Health),
    /// Make all acknowledged changes durable
    Sync(maintenance::Sync),
    /// Delete stored content that is no longer referenced
    Gc(maintenance::Gc),
    /// Erase a file or directory and all its versions permanently
    Erase(crate::commands::erase::Erase),
    /// Check all stored data against its hashes
    Verify(maintenance::Verify),
    /// Report risks and problems, each with the command that fixes it
    Doctor(crate::commands::doctor::Doctor),
    /// Manage the node's long-running background jobs
    #[command(alias = "job")]
    Jobs(crate::commands::jobs::Jobs),
    /// Serve the node's tools to an agent over the Model Context Protocol (MCP)
    Mcp(mcp::Mcp),
    /// Print the completion script for a shell
    #[command(alias = "completion")]
    Completions(completions::Completions),
}

#[cfg(test)]
mod tests;
