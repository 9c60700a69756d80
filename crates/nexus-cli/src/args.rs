//! What can be typed.

use clap::{Parser, Subcommand};
use nexus_client::Result;

use crate::app::App;
use crate::commands::{
    agents, archive, care, cluster, completions, context, copy, credentials, cursors, delegate,
    diff, edit, grep, history, hooks, keys, lineage, links, list, lock, log, mcp, memories,
    metadata, mount, mount_store, names, passages, playbooks, profile, read, records, refusals,
    relations, retention, runs, search, sharing, skills, snapshot, sql, subscriptions,
    trajectories, undo, users, watch, workflow, workspace, write, zone,
};
use crate::connection::Connection;
use crate::exit::Exit;

/// Files that keep their history: on a node, from the command line.
#[derive(Debug, Parser)]
#[command(
    name = "nexus",
    version,
    after_help = after_help(),
    subcommand_required = true,
    arg_required_else_help = true,
    max_term_width = 100
)]
pub struct Cli {
    /// Which node, and as whom.
    #[command(flatten)]
    pub connection: Connection,
    /// Print JSON: one document, or one a line where there are many
    #[arg(long, global = true, help_heading = "Global options")]
    pub json: bool,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

fn after_help() -> String {
    format!(
        "\
Paths are those of the node; only `cp` knows both sides and marks the node's with `nx:`.

Examples:
  nexus run -- make package                     Try a command on this folder; needs no node
  nexus write /notes/todo.txt 'call Ada' -p     Write a file, and the directory it is in
  nexus cp -r ./project nx:/project             Copy a folder to the node; again to resume
  nexus ls -l /project                          List it
  nexus grep -i 'fixme' /project --include '*.rs'
  nexus edit /notes/todo.txt --old Ada --new Bob
  nexus versions /notes/todo.txt                What the file has been
  nexus cat /notes/todo.txt --at '5m ago'       ... and was five minutes ago
  nexus rollback /notes/todo.txt v1             Bring it back
  nexus log --path /notes                       Who did what
  nexus mount work                              Use it all as a directory

{}",
        Exit::HELP
    )
}

macro_rules! commands {
    ($($(#[$about:meta])+ $name:ident($arguments:ty),)*) => {
        /// Everything the command can do.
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

commands! {
    /// Run a command on a private view of this folder, then keep or drop what it did
    Run(runs::RunCommand),
    /// List a directory
    Ls(list::Ls),
    /// Draw a directory as a tree
    Tree(list::Tree),
    /// How much a file or directory holds
    Du(list::Du),
    /// Print files
    Cat(read::Cat),
    /// Show all attributes of a path
    Stat(read::Stat),
    /// Write a file from an argument or standard input
    Write(write::Write),
    /// Replace passages of a file
    Edit(edit::Edit),
    /// Copy files and folders, on the node or between it and this computer
    Cp(copy::Cp),
    /// Move or rename
    Mv(names::Mv),
    /// Remove files and directories
    Rm(names::Rm),
    /// Make directories
    Mkdir(names::Mkdir),
    /// Make a link
    Ln(names::Ln),
    /// Change permission bits
    Chmod(names::Chmod),
    /// Find paths by pattern
    Glob(search::Glob),
    /// Find lines by regular expression
    Grep(grep::Grep),
    /// Find the passages that answer a question, in texts and documents
    Search(passages::Search),
    /// Keep something for later tasks
    Remember(memories::RememberCommand),
    /// Find the memories that bear on a question
    Recall(memories::RecallCommand),
    /// Erase memories, with their history
    Forget(memories::ForgetCommand),
    /// Memories: approve, hold, pin, unpin, weigh, graph, register, unregister, directories
    #[command(alias = "memory")]
    Memories(memories::Memories),
    /// What agents did: start, step, end, feedback, relearn, reflect, show, list
    #[command(alias = "trajectory")]
    Trajectories(trajectories::Trajectories),
    /// Advice by entries: list, show, add, update, merge, delete, helpful, harmful
    #[command(alias = "playbook")]
    Playbooks(playbooks::Playbooks),
    /// Skills: list, search, validate, install, import, export, publish, proposals, approve, reject
    #[command(alias = "skill")]
    Skills(skills::Skills),
    /// Put together what a model is to read, within a budget: build
    Context(context::Context),
    /// Find paths by name, tag or metadata
    Find(search::Find),
    /// Find files with the same content
    FindDuplicates(search::FindDuplicates),
    /// Ask about files and their history in SQL
    Sql(sql::Sql),
    /// Custom metadata: get, set, rm
    Meta(metadata::Meta),
    /// Tags: ls, add, rm
    Tag(metadata::Tag),
    /// List what a file has been
    Versions(history::Versions),
    /// Compare two versions of a file, or a file or directory at two points
    Diff(diff::Diff),
    /// Show where a file comes from and what was made of it
    Lineage(lineage::Lineage),
    /// Make an earlier version the newest
    Rollback(history::Rollback),
    /// Take operations back
    Undo(undo::Undo),
    /// Make a directory or file what it was at a point
    Restore(undo::Restore),
    /// Who did what, and when
    Log(log::Log),
    /// Print changes as they happen
    Watch(watch::Watch),
    /// Steps that files and times start: list, enable, disable, run, runs, show, logs, cancel, retry, test, commands
    #[command(alias = "workflows")]
    Workflow(workflow::Workflow),
    /// Changes sent to an address: add, list, remove, rotate, replay, deliveries
    #[command(alias = "webhook")]
    Webhooks(subscriptions::Webhooks),
    /// Changes published to a message broker: add, list, remove
    #[command(alias = "exporter")]
    Exporters(subscriptions::Exporters),
    /// Calls before and after operations: add, list, remove
    #[command(alias = "hook")]
    Hooks(hooks::Hooks),
    /// WebAssembly components with hooks and commands: enable, list, disable, run
    #[command(alias = "plugin")]
    Plugins(hooks::Plugins),
    /// Remember how far a consumer of the changes has come
    Cursors(cursors::Cursors),
    /// Locks: acquire, extend, release, inspect, list, force-unlock, run
    Lock(lock::Lock),
    /// Snapshots: create, list, show, diff, update, pin, unpin, delete
    Snapshot(snapshot::Snapshot),
    /// How much history is kept: set, list, remove, run
    Retention(retention::Retention),
    /// Workspaces: register, list, info, unregister, forks
    Workspace(workspace::WorkspaceCommand),
    /// Make another of a directory, to be changed by itself
    Fork(workspace::Fork),
    /// Bring what changed in a fork back
    Merge(workspace::Merge),
    /// Write a tree into an archive file
    Export(archive::Export),
    /// Bring an archive file or a folder into the node
    Import(archive::Import),
    /// Back up all zones to a folder or bucket; list, check, prune, status
    #[command(alias = "backups")]
    Backup(crate::commands::backup::Backup),
    /// Zones: create, list, show, set, destroy, export, verify, restore
    #[command(alias = "zones")]
    Zone(zone::Zone),
    /// The cluster of a data folder: init, invite, join, status, remove, transfer, drain, check, recover
    Cluster(cluster::Cluster),
    /// Mount the zone as a directory
    Mount(mount::Mount),
    /// Unmount a zone
    Umount(mount::Umount),
    /// Show a bucket or a folder of others in the tree: mount, list, sync, remove
    MountStore(mount_store::MountStore),
    /// The tables that SQL asks: status, wait, rebuild
    Records(records::Records),
    /// Make a directory private to those it is shared with
    Restrict(sharing::Restrict),
    /// Give somebody a role on a file or directory
    Share(sharing::Share),
    /// Take a role away
    Unshare(sharing::Unshare),
    /// Show who may use a file or directory
    Who(sharing::Who),
    /// Explain why somebody may use it, or why not
    Why(sharing::Why),
    /// Groups to share with: add, remove, list
    Group(sharing::Group),
    /// Give an agent a part of your rights for a time
    Delegate(delegate::Delegate),
    /// Permissions on a program's own things: schema, write, delete, list, check, lookup, expand, watch
    Relations(relations::Relations),
    /// Addresses for people without a key: create, list, revoke
    #[command(alias = "link")]
    Links(links::Links),
    /// Show who was refused what
    Refusals(refusals::Refusals),
    /// Accounts: add, list, set, password, disable, enable, delete
    #[command(alias = "user")]
    Users(users::Users),
    /// Sign in by a password, and print a key for 12 hours
    Login(users::Login),
    /// Your agents: register, list, suspend, resume, remove, heartbeat
    #[command(alias = "agent")]
    Agents(agents::Agents),
    /// Credentials of buckets and workflows, kept encrypted: set, list, remove
    Credentials(credentials::Credentials),
    /// Manage API keys
    Keys(keys::Keys),
    /// Keep a node's URL and a key, so that no command needs them again: save, remove
    Profile(profile::ProfileCommand),
    /// Show which node is used, how, and as whom
    Status(profile::Status),
    /// Show who the key says you are
    Whoami(care::Whoami),
    /// Ask whether the node answers
    Health(care::Health),
    /// Make everything acknowledged so far durable
    Sync(care::Sync),
    /// Remove content that nothing refers to any more
    Gc(care::Gc),
    /// Erase a file or directory with every version, for good
    Erase(crate::commands::erase::Erase),
    /// Read everything back and compare it with its hashes
    Verify(care::Verify),
    /// Report risky states, each with the command that mends it
    Doctor(crate::commands::doctor::Doctor),
    /// Long work of the node: start, list, show, pause, resume, cancel
    #[command(alias = "job")]
    Jobs(crate::commands::jobs::Jobs),
    /// Serve the node's tools to an agent's program (MCP)
    Mcp(mcp::Mcp),
    /// Print the completions of a shell
    Completions(completions::Completions),
}

#[cfg(test)]
mod tests;
