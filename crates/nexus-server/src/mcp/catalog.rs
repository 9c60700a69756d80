//! The catalogue through which MCP clients find and call API operations by name.

use std::sync::LazyLock;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use nexus_api::{ListMounts, ListWorkflowTools, Operation, Row};
use nexus_app::encoded::schemas::schema_of_request;
use nexus_app::encoded::{Served, catalog};
use nexus_kernel::{Error, Result};
use nexus_mcp::{Offered, Operations, WorkflowTool};
use nexus_service_api::Context;
use serde_json::{Map, Value};

use crate::shared::Shared;
use crate::{audit, protocol};

/// The operations that have a single response in JSON. Those that manage mounts and peers are left
/// out, because a model may be using the key of a person who is allowed to run them.
pub(crate) struct Catalog(pub(crate) Shared);

fn served() -> impl Iterator<Item = &'static Served> {
    let is_for_people =
        |row: &Row| row.group == ListMounts::ROW.group && row.name != ListMounts::ROW.name;
    catalog()
        .iter()
        .filter(move |served| served.json.is_some() && !is_for_people(&served.row))
}

/// Returns whether an OAuth grant may call an operation. What is not listed is refused, so that a token
/// cannot be turned into other access, such as a key, a public link, a webhook or a role.
fn is_for_oauth_grants(row: &Row) -> bool {
    const GROUPS: [&str; 16] = [
        "change",
        "conflicts",
        "contexts",
        "feed",
        "files",
        "history",
        "learning",
        "locks",
        "memories",
        "metadata",
        "quotas",
        "read",
        "search",
        "skills",
        "snapshots",
        "workspaces",
    ];
    const NAMES: [&str; 8] = [
        "get_workflow_run",
        "list_mounts",
        "list_workflow_runs",
        "list_workflows",
        "run_workflow",
        "who",
        "whoami",
        "why",
    ];
    GROUPS.contains(&row.group) || NAMES.contains(&row.name)
}

static OFFERED: LazyLock<Vec<Offered>> = LazyLock::new(|| {
    let offered = served().map(|served| {
        let mut request = schema_of_request(served);
        let help = request.remove("description").unwrap_or_default();
        Offered {
            name: served.row.name,
            help: help.as_str().unwrap_or_default().to_owned(),
            request: request.to_value(),
        }
    });
    offered.collect()
});

impl Operations for Catalog {
    fn all(&self) -> &[Offered] {
        &OFFERED
    }

    fn failed(&self, context: &Context, what: &str, error: &Error) {
        if let Some(reason) = audit::reason(error) {
            let (who, id) = (&*context.principal, context.request_id.as_deref());
            let operation = format!("mcp {what}");
            self.0.record_refusal(Some(who), id, &operation, reason);
        }
    }

    fn workflows<'a>(&'a self, context: &'a Context) -> BoxFuture<'a, Vec<WorkflowTool>> {
        let zone = self.0.client(context.clone());
        Box::pin(async move {
            // The other tools are still listed if workflows are not available or their node is
            // down.
            let tools = zone.call(ListWorkflowTools::default()).await;
            tools.inspect_err(protocol::log).unwrap_or_default()
        })
    }

    fn call(
        &self,
        context: &Context,
        name: &str,
        request: Map<String, Value>,
    ) -> BoxFuture<'_, Result<Bytes>> {
        let found = served().find(|served| served.row.name == name);
        let Some(codec) = found.and_then(|served| served.json.as_ref()) else {
            let unknown = Error::not_found(
                "there is no such operation; use find_operation to list the operations",
            );
            return futures::future::err(unknown.with("operation", name.escape_debug())).boxed();
        };
        if !found.is_some_and(|served| is_for_oauth_grants(&served.row))
            && let Some(people) = &self.0.services.people
            && people.oauth().is_grant(&context.principal)
        {
            let refusal = Error::denied(
                "an assistant that is connected with OAuth cannot manage access or automation; ask \
                 the person to do this",
            );
            return futures::future::err(refusal.with("operation", name)).boxed();
        }
        let request = Value::Object(request).to_string().into();
        let zone = self.0.client(context.clone());
        Box::pin(async move { Ok(codec.call(&zone, request).await?.bytes) })
    }
}
