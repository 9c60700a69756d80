//! Handlers for the operations on workflows, webhooks, exporters, hooks and plugins.

use futures::future::BoxFuture;
use nexus_api::{
    AddHook, AllowCommands, CallPlugin, CancelRun, CreateExporter, CreateWebhook, DecideApproval,
    DeleteRun, DisablePlugin, DisableWorkflow, EnablePlugin, EnableWorkflow, GetRun, ListApprovals,
    ListDeliveries, ListExporters, ListHooks, ListPlugins, ListRuns, ListWebhooks,
    ListWorkflowTools, ListWorkflows, RemoveExporter, RemoveHook, RemoveWebhook, ReplayWebhook,
    RetryRun, RotateWebhookSecret, RunWorkflow, TestWorkflow,
};
use nexus_automation::Automation;
use nexus_dispatch::requests::Inspect;
use nexus_fs::{BULK_READ, Session};
use nexus_kernel::Result;
use nexus_services::task::run_to_completion;

use super::audit::check_members_observe_reads;
use super::{Call, Table};
use crate::audit::note_wait;

mod approvals;

pub(super) use approvals::serve_at_sites;

/// Registers one handler per line, written as `Request => expression;`.
macro_rules! serve {
    ($table:ident, $how:ident, |$it:ident, $files:ident, $request:ident| $($operation:ty => $run:expr;)*) => {$(
        $table.serve(|call, $request: $operation| $how(call, $request, |$it, $files, $request| Box::pin(async move {
            let _ = &$request;
            $run.await
        })));
    )*};
}

type Run<O, A> = for<'a> fn(&'a Automation, &'a Session, O) -> BoxFuture<'a, Result<A>>;

async fn run_handler<O, A>(call: Call, request: O, run: Run<O, A>) -> Result<A> {
    let automation = call.services()?.automation()?;
    call.zone()?
        .until_closing(run(automation, &call.files, request))
        .await
}

/// Runs a change to completion even if the caller disconnects. Otherwise the stored row and its
/// background task could disagree.
async fn changed<O: Send + 'static, A: Send + 'static>(
    call: Call,
    request: O,
    run: Run<O, A>,
) -> Result<A> {
    run_to_completion(run_handler(call, request, run)).await
}

fn groups_of_caller(call: &Call) -> Result<Vec<String>> {
    match &call.services()?.shares {
        Some(shares) => shares.groups_of(&call.files.context().principal),
        None => Ok(Vec::new()),
    }
}

async fn add_hook(call: Call, request: AddHook) -> Result<nexus_api::Hook> {
    if request.actions.iter().any(|action| action == BULK_READ) {
        check_members_observe_reads(&call).await?;
    }
    changed(call, request, |it, files, request| {
        Box::pin(it.hooks.add(files, request))
    })
    .await
}

async fn enable_plugin(call: Call, request: EnablePlugin) -> Result<nexus_api::PluginInfo> {
    let bulk_reads = check_members_observe_reads(&call).await;
    changed(
        call,
        (request, bulk_reads),
        |it, files, (request, bulk_reads)| {
            Box::pin(it.hooks.enable_plugin_with(files, request, bulk_reads))
        },
    )
    .await
}

pub(super) fn serve(table: &mut Table) {
    table.serve(enable_plugin);
    table.serve(add_hook);
    table.handle(|call, request: Inspect| async move {
        call.services()?
            .automation()?
            .inspect(&call.files, request)
            .await
    });
    table.serve(|call, request: ListApprovals| async move {
        let (automation, groups) = (call.services()?.automation()?, groups_of_caller(&call)?);
        automation
            .workflows
            .approvals(&call.files, &groups, request)
            .await
    });
    table.serve(|call, request: DecideApproval| async move {
        let (automation, groups) = (call.services()?.automation()?, groups_of_caller(&call)?);
        let decided = automation.workflows.decide(&call.files, &groups, request);
        call.zone()?.until_closing(decided).await
    });
    table.serve_message(|call, _: ListWorkflowTools| async move {
        let automation = call.services()?.automation()?;
        Ok(automation.workflows.tools(&call.files).await)
    });
    serve! { table, run_handler, |it, files, request|
        ListWorkflows => it.workflows.list(files, request);
        RunWorkflow => { note_wait(request.wait_ms > 0); it.workflows.run(files, request) };
        TestWorkflow => it.workflows.test(files, request);
        ListRuns => it.workflows.runs(files, request);
        GetRun => { note_wait(request.wait_ms > 0); it.workflows.get(files, request.id, request.wait_ms) };
        CancelRun => it.workflows.cancel(files, request.id);
        RetryRun => it.workflows.retry(files, request.id);
        DeleteRun => it.workflows.delete(files, request.id);
        ListWebhooks => it.webhooks.list(files);
        ListDeliveries => it.webhooks.deliveries(files, request);
        ListExporters => it.exporters.list(files);
        ListHooks => it.hooks.list(files);
        ListPlugins => it.hooks.list_plugins(files);
        CallPlugin => it.hooks.call_plugin(files, request);
    }
    serve! { table, changed, |it, files, request|
        EnableWorkflow => it.workflows.enable(files, request);
        DisableWorkflow => it.workflows.disable(files, &request.workflow);
        AllowCommands => it.workflows.allow_commands(files, request);
        CreateWebhook => it.webhooks.create(files, request);
        RemoveWebhook => it.webhooks.remove(files, &request.name);
        RotateWebhookSecret => it.webhooks.rotate(files, request);
        ReplayWebhook => it.webhooks.replay(files, request);
        CreateExporter => it.exporters.create(files, request);
        RemoveExporter => it.exporters.remove(files, &request.name);
        RemoveHook => it.hooks.remove(files, &request.name);
        DisablePlugin => it.hooks.disable_plugin(files, &request.name);
    }
}
