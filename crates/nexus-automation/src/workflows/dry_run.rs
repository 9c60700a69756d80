//! Tests a workflow without side effects, using the caller's permissions. Steps that only read are
//! performed, and other steps report what they would do.

use nexus_api::{ReadLog, RunState, StepState, TestWorkflow, WorkflowRun, ask};
use nexus_fs::{At, LogQuery, Record, Session};
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use serde_json::{Value, json};

use super::Workflows;
use super::actions::Attempt;
use super::arrivals::{Arrivals, Logged};
use super::definition::Definition;
use super::parameters::planned;
use super::run::{Changes, Finished, Run};
use super::step::{Action, Parse, Step};
use super::template::Scope;
use super::trees;
use crate::context::ZoneContext;

/// The number of recent commits that are searched for a change that would trigger the workflow.
const LOOKED_AT: usize = 1_000;
/// The number of pages of directories that are searched for such a change.
const PAGES_MAX: usize = 200;
const TOLD_BYTES_MAX: usize = 4 << 20;

#[compile_once]
impl Workflows {
    /// Reports what a workflow would do, without changing any file or sending any request from its
    /// steps.
    pub async fn test(&self, files: &Session, ask: TestWorkflow) -> Result<WorkflowRun> {
        let path = self.find(files, &ask.workflow).await?;
        let workflow = Definition::read(&path, &self.context.text_of(files, &path).await?.0)?;
        super::names::check(&workflow).map_err(|why| why.with("path", &path))?;
        let (owner, now) = (self.context.owner(files)?, self.context.now());
        let mut run = Run::new(
            &path,
            &owner,
            event(&self.context, files, &workflow, ask.revision).await?,
            workflow.inputs(ask.inputs)?,
            now,
        );
        let mut scope = run.scope(0, &workflow);
        let condition = workflow.source.condition.as_ref();
        if !condition.map_or(Ok(true), |condition| condition.holds(&scope))? {
            (run.state, run.reason) = (
                RunState::Refused,
                Some("the workflow's `if` condition is false".into()),
            );
            return Ok(run.into_api(0, Vec::new()));
        }
        let secrets = workflow.source.secrets.iter();
        scope.set_secrets(secrets.map(|name| (name.clone(), json!("***"))).collect());
        run.state = RunState::Succeeded;
        let mut test = DryRun {
            context: &self.context,
            workflow: &workflow,
            files,
            scope,
            steps: Vec::new(),
            bytes: 0,
        };
        for step in &workflow.source.steps {
            let state = test.step(step, step.name.clone()).await?;
            if let (Action::ForEach(each), StepState::Planned) = (&step.action, state) {
                // Only the first item is shown. The list may depend on a step that was only planned.
                if let Some(item) = each
                    .items(&test.scope)
                    .ok()
                    .and_then(|items| items.into_iter().next())
                {
                    test.scope.begin_item(0, item);
                }
                for inner in &each.steps {
                    test.step(inner, step.name_of_inner(0, inner)).await?;
                }
                test.scope
                    .end_item(each.steps.iter().map(|inner| &inner.name));
            }
        }
        Ok(run.into_api(0, test.steps))
    }
}

struct DryRun<'a> {
    context: &'a ZoneContext,
    workflow: &'a Definition,
    files: &'a Session,
    scope: Scope,
    steps: Vec<(String, Finished)>,
    bytes: usize,
}

impl DryRun<'_> {
    async fn step(&mut self, step: &Step, name: String) -> Result<StepState> {
        // A condition may refer to the output of a step that was only planned, so an error does
        // not skip the step.
        let (state, output) = if matches!(step.applies(&self.scope), Ok(false)) {
            (StepState::Skipped, json!({}))
        } else if matches!(
            step.action,
            Action::Search(_) | Action::Parse(Parse { to: None, .. })
        ) {
            let attempt = Attempt::unrecorded(self.context, self.workflow, self.files, &self.scope);
            match attempt.perform(step).await {
                Ok(output) => (StepState::Done, output),
                Err(why) => (StepState::Failed, json!({ "error": why.to_string() })),
            }
        } else {
            (StepState::Planned, planned(&step.action, &self.scope)?)
        };
        if state == StepState::Done {
            self.scope.finish_step(&step.name, output.clone());
        }
        self.bytes += output.to_string().len();
        if self.bytes > TOLD_BYTES_MAX {
            return Err(Error::limit(
                "the results of the workflow test exceed 4 MiB",
            ));
        }
        let finished = Finished {
            place: self.steps.len(),
            item: None,
            approved: Changes::new(),
            state,
            ended: self.context.now(),
            output,
        };
        self.steps.push((name, finished));
        Ok(state)
    }
}

/// Returns the last commits of each mount that the workflow follows.
async fn mounted_records(
    context: &ZoneContext,
    files: &Session,
    workflow: &Definition,
    revision: Option<Revision>,
) -> Result<Vec<Record>> {
    let (tree, mut records) = (context.client(files)?, Vec::new());
    for mount in workflow.watched().survey(&tree).await.followed {
        let log = ask!(ReadLog {
            path_prefix: Some(mount.path),
            until: revision.map(|it| it.to_string().into()),
            newest_first: true,
            limit: Some(LOOKED_AT),
        });
        let page = match tree.call(log).await {
            // The revision is one of another zone.
            Err(why) if matches!(why.kind(), Kind::InvalidArgument | Kind::NotFound) => continue,
            page => page?,
        };
        for record in page.records {
            records.push(record.try_into()?);
        }
    }
    Ok(records)
}

async fn event(
    context: &ZoneContext,
    files: &Session,
    workflow: &Definition,
    revision: Option<Revision>,
) -> Result<Value> {
    if !workflow.watches() && revision.is_none() {
        return Ok(json!({ "kind": "manual", "actor": files.context().principal.actor() }));
    }
    let query = LogQuery {
        until: revision.map(At::Revision),
        newest_first: true,
        limit: LOOKED_AT,
        ..LogQuery::default()
    };
    let mut records = match files.log(query).await {
        Err(why) if why.kind() == Kind::InvalidArgument && context.has_mounts() => Vec::new(),
        page => page?.records,
    };
    if context.has_mounts() {
        records.extend(mounted_records(context, files, workflow, revision).await?);
        records.sort_by_key(|record| std::cmp::Reverse(record.time.0));
    }
    let mut pages = 0..PAGES_MAX;
    for record in &records {
        if revision.is_some_and(|revision| revision != record.revision) {
            continue;
        }
        let arrivals = &Arrivals::of(record);
        for change in &record.changes {
            let logged = Logged {
                record,
                arrivals,
                change,
            };
            if let Some(event) = logged.event(workflow) {
                return workflow.event_of(context, files, record, event).await;
            }
            let Some(tree) = logged.tree(workflow) else {
                continue;
            };
            let mut next = Some(None);
            while let Some(cursor) = next.filter(|_| pages.next().is_some()) {
                let (mut changes, cursor) =
                    trees::page(files, workflow, (record, tree), cursor).await?;
                changes.retain(|file| logged.reports(workflow, &file.path));
                if let Some(seen) = files.visible_part(record.with_changes(changes)).await? {
                    return workflow
                        .event_of(context, files, record, &seen.changes[0])
                        .await;
                }
                next = cursor.map(Some);
            }
        }
    }
    Err(Error::not_found(match revision {
        Some(_) => {
            "no change in this commit would trigger the workflow; `nexus log` shows what \
                 the commit changed"
        }
        None => {
            "none of the last 1000 commits would trigger the workflow; make a matching \
                 change or specify a revision"
        }
    }))
}
