//! The handler that erases a path from the zone, and from all data that services derived from it.

use nexus_api::{Consistency, ErasePath, EraseReport};
use nexus_federation::ErasePart;
use nexus_federation::mechanisms::RuleKind;
use nexus_fs::{Session, TreeErasure};
use nexus_kernel::{Error, Result};
use nexus_services::task::run_to_completion;

use super::{Call, Table};
use crate::Services;

/// The data that an erasure cannot remove. Every report lists it.
const OUT_OF_REACH: [&str; 3] = [
    "earlier backups, archives and copies of the data folder, and any data that was sent \
     to clients, hooks and models, or to sites that have since left the zone",
    "file names, and who changed the files and when, remain in the history and the \
     operation log; webhook deliveries also keep sizes and hashes",
    "the operating system and the disk may keep the blocks of deleted files; encrypt the \
     disk to protect them",
];
const KEPT_FOR_SITES: &str = "each site of this eventual zone keeps the hashes and the custom metadata \
    of recent changes until all sites have caught up";
const UNTIL_QUORUM: &str = "a failover of this async zone can bring the files back until a majority \
    has the erasure; 'nexus zones wait' waits for that";

pub(super) fn serve(table: &mut Table) {
    // The erasure must run to completion even if the caller disconnects.
    table.serve(|call, request: ErasePath| run_to_completion(erase(call, request)));
    table.handle(|call, part: ErasePart| run_to_completion(erase_part(call, part)));
}

async fn erase(call: Call, request: ErasePath) -> Result<EraseReport> {
    call.services()?;
    call.files.check_administers().await?;
    if !request.dry_run && request.confirm != request.path {
        return Err(Error::invalid(
            "an erasure cannot be undone; repeat the path in `confirm`, or set `dry_run`",
        )
        .with("path", request.path));
    }
    let erasure = call
        .files
        .erase_tree(&request.path, request.dry_run)
        .await?;
    finish(call, erasure).await
}

async fn erase_part(call: Call, part: ErasePart) -> Result<EraseReport> {
    call.services()?;
    let mut erasure = call
        .files
        .erase_except(&part.scope, &part.kept, part.dry_run)
        .await?;
    erasure.former_paths.extend(part.paths_below);
    erasure.since = erasure.since.min(part.since);
    finish(call, erasure).await
}

/// Erases the derived data, waits briefly for the other sites, and says what remains.
async fn finish(call: Call, erasure: TreeErasure) -> Result<EraseReport> {
    let mut report = erase_derived(&call.files, call.services()?, erasure).await?;
    if super::conflicts::eventual(&call).is_some() {
        if !report.dry_run {
            let gaps = call
                .zone()?
                .unconfirmed(RuleKind::Erasure, "nexus erase")
                .await;
            report.out_of_reach.extend(gaps.pending);
            report.unfinished.extend(gaps.failed);
        }
        report.out_of_reach.push(KEPT_FOR_SITES.to_owned());
    }
    if call.zone()?.mode() == Consistency::Async {
        report.out_of_reach.push(UNTIL_QUORUM.to_owned());
    }
    report.out_of_reach.extend(call.zone()?.kept_at_sites());
    report.out_of_reach.dedup();
    report.out_of_reach.extend(OUT_OF_REACH.map(String::from));
    Ok(report)
}

/// Erases what the services and the stores keep of the files. A failed step does not stop the others.
#[nexus_macros::compile_once]
pub(crate) async fn erase_derived(
    files: &Session,
    services: &Services,
    mut erasure: TreeErasure,
) -> Result<EraseReport> {
    let mut steps = Vec::new();
    if let Some(automation) = &services.automation {
        let done = automation.workflows.erase(files, &mut erasure).await;
        steps.push(("workflow runs", done.map(|()| Vec::new())));
    }
    if !erasure.report.dry_run {
        if let Some(knowledge) = &services.knowledge {
            let done = knowledge.erase(&erasure.erased).await;
            steps.push(("search index", done.map(|()| Vec::new())));
        }
        let stores = ["contents", "object store", "metastore"].into_iter();
        steps.extend(stores.zip(files.scrub_stores().await?));
        if let Some(records) = &services.records {
            steps.push(("SQL tables", records.scrub(files.context()).await));
        }
    }
    let mut report = erasure.report;
    for (step, outcome) in steps {
        match outcome {
            Ok(remains) => report.out_of_reach.extend(remains),
            Err(error) => report.unfinished.push(format!("{step}: {error}")),
        }
    }
    Ok(report)
}
