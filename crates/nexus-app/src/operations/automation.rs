//! Handlers for the operations on workflows, webhooks, exporters, hooks and plugins.

use futures::future::BoxFuture;
use nexus_api::{
    AddHook, AllowCommands, CallPlugin, CancelRun, CreateExporter, CreateWebhook, DeleteRun,
    DisablePlugin, DisableWorkflow, EnablePlugin, EnableWorkflow, GetRun, ListDeliveries,
    ListExporters, ListHooks, ListPlugins, ListRuns, ListWebhooks, ListWorkflowTools,
    ListWorkflows, RemoveExporter, RemoveHook, RemoveWebhook, ReplayWebhook, RetryRun,
    RotateWebhookSecret, RunWorkflow, TestWorkflow,
};
use nexus_automation::Automation;
use nexus_fs::Session;
use nexus_kernel::Result;
use nexus_services::task::to_the_end;

use super::{Call, Table};
use crate::audit::note_wait;

/// Registers one handler per line, written as `Request => expression;`.
macro_rules! serve {
    ($table:ident, $how:ident, |$it:ident, $files:ident, $ask:ident| $($request:ty => $run:expr;)*) => {$(
        $table.serve(|call, $ask: $request| $how(call, $ask, |$it, $files, $ask| Box::pin(async move {
            let _ = &$ask;
            $run.await
        })));
    )*};
}

type Run<O, A> = for<'a> fn(&'a Automation, &'a Session, O) -> BoxFuture<'a, Result<A>>;

async fn asked<O, A>(call: Call, ask: O, run: Run<O, A>) -> Result<A> {
    let automation = call.services()?.automation()?;
    call.zone()?
        .until_closing(run(automation, &call.files, ask))
        .await
}

/// Runs a change to completion even if the caller disconnects. Otherwise the stored row and its
/// background task could disagree.
async fn changed<O: Send + 'static, A: Send + 'static>(
    call: Call,
    ask: O,
    run: Run<O, A>,
) -> Result<A> {
    to_the_end(asked(call, ask, run)).await
}

pub(super) fn serve(table: &mut Table) {
    table.serve_message(|call, _: ListWorkflowTools| async move {
        let automation = call.services()?.automation()?;
        Ok(automation.workflows.tools(&call.files).await)
    });
    serve! { table, asked, |it, files, ask|
        ListWorkflows => it.workflows.list(files, ask);
        RunWorkflow => { note_wait(ask.wait_ms > 0); it.workflows.run(files, ask) };
        TestWorkflow => it.workflows.test(files, ask);
        ListRuns => it.workflows.runs(files, ask);
        GetRun => { note_wait(ask.wait_ms > 0); it.workflows.get(files, ask.id, ask.wait_ms) };
        CancelRun => it.workflows.cancel(files, ask.id);
        RetryRun => it.workflows.retry(files, ask.id);
        DeleteRun => it.workflows.delete(files, ask.id);
        ListWebhooks => it.webhooks.list(files);
        ListDeliveries => it.webhooks.deliveries(files, ask);
        ListExporters => it.exporters.list(files);
        ListHooks => it.hooks.list(files);
        ListPlugins => it.hooks.list_plugins(files);
        CallPlugin => it.hooks.call_plugin(files, ask);
    }
    serve! { table, changed, |it, files, ask|
        EnableWorkflow => it.workflows.enable(files, ask);
        DisableWorkflow => it.workflows.disable(files, &ask.workflow);
        AllowCommands => it.workflows.allow_commands(files, ask);
        CreateWebhook => it.webhooks.create(files, ask);
        RemoveWebhook => it.webhooks.remove(files, &ask.name);
        RotateWebhookSecret => it.webhooks.rotate(files, ask);
        ReplayWebhook => it.webhooks.replay(files, ask);
        CreateExporter => it.exporters.create(files, ask);
        RemoveExporter => it.exporters.remove(files, &ask.name);
        AddHook => it.hooks.add(files, ask);
        RemoveHook => it.hooks.remove(files, &ask.name);
        EnablePlugin => it.hooks.enable_plugin(files, ask);
        DisablePlugin => it.hooks.disable_plugin(files, &ask.name);
    }
}
