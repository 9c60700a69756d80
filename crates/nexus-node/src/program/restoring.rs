//! Implements `nexus-node restore`, which lists, checks and restores backups.

use nexus_api::BackupInfo;
use nexus_api::time::format_rfc3339;
use nexus_config::stores::{bucket_of, is_database};
use nexus_kernel::{Error, Result};
use serde_json::json;

use super::cli::Restore;
use super::print;
use crate::{Config, Node, RestoreConfig, Restored};

pub(crate) async fn run(config: &Config, command: Restore) -> Result<()> {
    let mut which = RestoreConfig::default();
    (which.source, which.backup) = (command.source, command.backup);
    which.copy = command.copy;
    if command.list {
        let all = Node::list_backups(config, &which).await?;
        return all.iter().try_for_each(|backup| match command.json {
            true => print(&format!("{}\n", json!(backup))),
            false => print(&heading(backup)),
        });
    }
    let done = match command.check {
        true => Node::check_backup(config, &which).await?,
        false => Node::restore(config, &which).await?,
    };
    print(&match command.json {
        true => format!(
            "{}\n",
            json!({"backup": done.backup, "zones": done.zones, "copy": done.is_copy, "connections": done.connections, "notes": done.notes})
        ),
        false => text(&done, command.check),
    })?;
    let is_sound = done.zones.iter().all(|zone| zone.problems.is_empty());
    match (is_sound && done.backup.problems.is_empty(), command.check) {
        (false, true) => Err(Error::corrupt("the backup has the problems listed above")),
        (false, false) => Err(Error::corrupt(
            "the restore finished and a node can be started, but the backup had the \
             problems listed above",
        )),
        (true, false) if !command.json => print(next_step(config)),
        (true, _) => Ok(()),
    }
}

fn next_step(config: &Config) -> &'static str {
    if is_database(&config.stores.metastore) {
        "start a node on this data folder\n"
    } else if config.requires_cluster {
        "create the cluster on this data folder with `nexus-node cluster init`\n"
    } else if bucket_of(config).is_some() {
        "start a node on this data folder; for a cluster, restore with --set cluster.required=true \
         instead, into a new folder and an unused prefix\n"
    } else {
        "start a node on this data folder, or create a cluster with `nexus-node cluster init`\n"
    }
}

fn heading(backup: &BackupInfo) -> String {
    // Only the number is known of a backup whose manifest is damaged.
    let state = match backup.zones {
        0 => "is damaged".to_owned(),
        _ => format!("of {}", format_rfc3339(backup.created)),
    };
    format!("backup {} {state}\n", backup.id) + &indented(&backup.problems)
}

fn text(done: &Restored, is_check: bool) -> String {
    let verb = if is_check { "checked" } else { "restored" };
    let mut text = heading(&done.backup);
    for zone in &done.zones {
        text += &format!("{verb} zone {} at revision {}\n", zone.zone, zone.revision);
        text += &indented(&zone.problems);
    }
    for note in &done.notes {
        text += &format!("{note}\n");
    }
    if !is_check {
        text += &connections(done);
    }
    if done.is_protected {
        text += "the contents in the bucket are protected from gc and erase; when the old data folder is no longer needed, start once with --set object_keep_adopted=false\n";
    }
    text
}

fn connections(done: &Restored) -> String {
    let list = indented(&done.connections);
    match done.is_copy {
        true => format!(
            "this node is a copy, and is detached from:\n  the original's backup destinations\n{list}"
        ),
        false => format!(
            "this node replaces the original, and takes over:\n  its backup destinations\n{list}\
             to run beside the original instead, restore into a new folder with --copy\n"
        ),
    }
}

fn indented(problems: &[String]) -> String {
    let line = |problem: &String| format!("  {}\n", problem.escape_debug());
    problems.iter().map(line).collect()
}
