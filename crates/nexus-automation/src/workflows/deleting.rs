//! Deletes execution records, which contain data that their steps read. A record is deleted on
//! request, when a file that it used is erased, or when retention removes the corresponding
//! history.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use nexus_api::WorkflowRun;
use nexus_fs::{At, ProgressRecords, Session, TreeErasure, is_within};
use nexus_kernel::{Error, Kind, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use serde_json::Value;

use super::definition::parts_of;
use super::engine::{EngineCommand, EngineHandle};
use super::run::{Finished, RUNS, Run, finished_steps};
use super::sources;
use super::{Workflows, bodies};
use crate::context::{ZoneContext, check_may_change, decode, from_ordinal};
use crate::tree::Question;

/// The number of executions that are read or deleted in one batch.
const PAGE: usize = 256;
const EXPIRE_EVERY: Duration = Duration::from_mins(1);
/// An execution can finish after its history was removed, so all are checked once in this many
/// rounds even if retention has removed nothing.
const ROUNDS_PER_SCAN: u32 = 60;
/// The name of the error fact that shows that retention has removed the requested history.
const COLLECTED: &str = "oldest_readable";

#[compile_once]
impl Workflows {
    /// Deletes a finished execution, and returns it without its steps.
    pub async fn delete(&self, files: &Session, id: u64) -> Result<WorkflowRun> {
        check_may_change(files)?;
        let (run, sees_all) = self.seen(files, id).await?;
        if !sees_all {
            return Err(Error::denied(
                "only the user who enabled the workflow, or an administrator, can delete \
                 its executions",
            ));
        }
        let shown = self.shown(files, id, (run, sees_all), Vec::new()).await?;
        self.engine.execute(EngineCommand::Delete(vec![id])).await?;
        Ok(shown)
    }

    /// Cancels and deletes the executions that may contain data from erased files; a dry run only
    /// finds them. Adds the executions to the report, and adds the files that they wrote to the
    /// report's list of copies.
    pub async fn erase(&self, files: &Session, erasure: &mut TreeErasure) -> Result<()> {
        files.check_administers().await?;
        let (mut runs, mut written) = (BTreeSet::new(), BTreeSet::new());
        // Each execution that was triggered by another, paired with that other execution.
        let mut followers = Vec::new();
        let mut pages = Pages::of(&self.context);
        while let Some(page) = pages.next().await? {
            for (id, mut run) in page {
                if run.ended.is_none_or(|(time, _)| time >= erasure.since) {
                    match bodies::load(&pages.journal, id, &mut run).await {
                        // The record has just been purged.
                        Err(error) if error.kind() == Kind::NotFound => continue,
                        loaded => loaded?,
                    }
                }
                let steps = finished_steps(&pages.journal, id).await?;
                if holds_some(&run, &steps, erasure) {
                    runs.insert(id);
                    let paths = steps
                        .iter()
                        .filter_map(|(_, step)| step.output["path"].as_str());
                    written.extend(paths.map(str::to_owned));
                } else if run.event["kind"] == "after" {
                    followers.extend(run.event["run"].as_u64().map(|leader| (id, leader)));
                }
            }
        }
        // Process the oldest first, because a follower may have followers of its own.
        for (id, leader) in followers.into_iter().rev() {
            if runs.contains(&leader) {
                runs.insert(id);
            }
        }
        written.retain(|path| !erasure.former_paths.contains(path));
        written.extend(erasure.report.copies.drain(..));
        erasure.report.copies = written.into_iter().take(TreeErasure::LISTED_MAX).collect();
        let runs: Vec<u64> = runs.into_iter().collect();
        erasure
            .report
            .out_of_reach
            .extend(submitted_tasks(&pages.journal, &runs).await?);
        if !erasure.report.dry_run {
            self.cancel_open(files, &runs).await?;
            delete_all(&self.engine, &runs).await?;
        }
        erasure.report.workflow_runs = runs;
        Ok(())
    }

    async fn cancel_open(&self, files: &Session, runs: &[u64]) -> Result<()> {
        for id in runs {
            let cancel = EngineCommand::Cancel(*id, files.context().principal.actor());
            match self.engine.execute(cancel).await {
                // A conflict means that the execution has already finished.
                Err(error) if error.kind() != Kind::Conflict => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Deletes the finished executions whose history was removed by retention. This also runs
    /// automatically, within a minute of the removal.
    pub async fn expire(&self, files: &Session) -> Result<()> {
        files.check_administers().await?;
        expire(&self.context, &self.engine).await
    }
}

/// Describes the tasks that executions submitted, whose payloads may hold what they had read.
async fn submitted_tasks(journal: &ProgressRecords, runs: &[u64]) -> Result<Vec<String>> {
    let mut tasks = Vec::new();
    for run in runs {
        for (_, Finished { output, .. }) in finished_steps(journal, *run).await? {
            let Some((queue, id)) = output["queue"].as_str().zip(output["id"].as_str()) else {
                continue;
            };
            if tasks.len() == TreeErasure::LISTED_MAX {
                tasks.push("workflows submitted further tasks".to_owned());
                return Ok(tasks);
            }
            tasks.push(format!(
                "a workflow submitted the task {id} in the queue {queue}; see `nexus tasks clear`"
            ));
        }
    }
    Ok(tasks)
}

pub(super) async fn follow_retention(context: Arc<ZoneContext>, engine: Weak<EngineHandle>) {
    let mut handled = 0;
    for round in (1..=ROUNDS_PER_SCAN).cycle() {
        tokio::time::sleep(EXPIRE_EVERY).await;
        let Some(engine) = engine.upgrade() else {
            return;
        };
        let collected = context.zone.stats().collected;
        if collected == handled && round < ROUNDS_PER_SCAN {
            continue;
        }
        match expire(&context, &engine).await {
            Ok(()) => handled = collected,
            Err(error) => {
                tracing::warn!(%error, "cannot delete expired workflow executions; will retry");
            }
        }
    }
}

/// Deletes expired executions. An execution expires with the revision of the file that triggered it
/// or, if no file did, with the history of the time at which it finished.
async fn expire(context: &ZoneContext, engine: &EngineHandle) -> Result<()> {
    let (files, mut pages) = (context.system(), Pages::of(context));
    while let Some(page) = pages.next().await? {
        let mut expired = Vec::new();
        for (id, run) in page {
            let Some((ended, _)) = run.ended else {
                continue;
            };
            let (path, at) = match run.event["path"]
                .as_str()
                .zip(run.event["revision"].as_u64())
            {
                Some((path, revision)) => (path, At::Revision(Revision(revision))),
                None => ("/", At::Time(Timestamp(ended))),
            };
            let then = match context.files_of(&run.owner) {
                _ if run.event["mount"].is_null() => files.lstat(path, at).await.map(drop),
                Ok(owner) => context
                    .ask_at(&owner, path, at, Question::Exists)
                    .await
                    .map(drop),
                Err(_) => files.lstat("/", At::Time(Timestamp(ended))).await.map(drop),
            };
            if then.is_err_and(|error| error.fact(COLLECTED).is_some()) {
                expired.push(id);
            }
        }
        delete_all(engine, &expired).await?;
    }
    Ok(())
}

async fn delete_all(engine: &EngineHandle, runs: &[u64]) -> Result<()> {
    for some in runs.chunks(PAGE) {
        engine.execute(EngineCommand::Delete(some.to_vec())).await?;
    }
    Ok(())
}

/// Returns whether an execution refers to an erased file, or has output of unknown origin that
/// could come from one.
fn holds_some(run: &Run, steps: &[(String, Finished)], erasure: &TreeErasure) -> bool {
    let paths = &erasure.former_paths;
    if run.ended.is_some_and(|(time, _)| time < erasure.since) {
        return false;
    }
    let outputs = || steps.iter().map(|(_, step)| &step.output);
    let event = run
        .body
        .as_ref()
        .map_or(&run.event, |body| &body.event.json);
    let mut values = [event, &run.inputs, &run.outputs]
        .into_iter()
        .chain(outputs());
    if values.any(|value| names_one(value, paths)) {
        return true;
    }
    // Earlier versions did not record what `parse` had read.
    let has_no_source = |output: &Value| output["format"].is_string() && output["source"].is_null();
    if run.event["path"].is_null() && outputs().any(has_no_source) {
        return true;
    }
    // A command can print any file in its workflow's directory.
    let (directory, _) = parts_of(&run.workflow).unwrap_or(("/", ""));
    let texts = outputs().flat_map(|output| [&output["stdout"], &output["stderr"]]);
    let mut printed = texts.filter_map(Value::as_str);
    let errors = outputs().filter_map(|output| output["error"].as_str());
    let mut errors = errors.chain(run.failures.iter().map(|failure| &*failure.error));
    let may_quote_one = |error| {
        sources::paths_of(error).is_none_or(|read| read.iter().any(|path| paths.contains(path)))
    };
    if errors.clone().any(may_quote_one) {
        return true;
    }
    let has_printed = printed.any(|text| !text.is_empty())
        || errors.any(|error| error.contains("\nstdout:\n") || error.contains("\nstderr:\n"));
    has_printed && paths.iter().any(|path| is_within(path, directory))
}

fn names_one(value: &Value, paths: &BTreeSet<String>) -> bool {
    match value {
        Value::String(text) => paths.contains(text),
        Value::Array(items) => items.iter().any(|item| names_one(item, paths)),
        Value::Object(fields) => fields.values().any(|field| names_one(field, paths)),
        _ => false,
    }
}

/// Reads all executions in pages, newest first.
struct Pages {
    journal: ProgressRecords,
    before: Option<String>,
}

impl Pages {
    fn of(context: &ZoneContext) -> Self {
        Self {
            journal: context.zone.journal(),
            before: None,
        }
    }

    async fn next(&mut self) -> Result<Option<Vec<(u64, Run)>>> {
        let entries = self
            .journal
            .last(RUNS, self.before.as_deref(), PAGE)
            .await?;
        let Some((last, _)) = entries.last() else {
            return Ok(None);
        };
        self.before = Some(last.clone());
        let runs = entries
            .iter()
            .map(|(id, run)| Ok((from_ordinal(id)?, decode(run)?)));
        runs.collect::<Result<_>>().map(Some)
    }
}
