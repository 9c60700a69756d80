//! The catalogue through which MCP clients find and call API operations by name.

use std::sync::LazyLock;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use nexus_api::{
    AcceptProposal, DecideApproval, DecideSkill, ListMounts, ListWorkflowTools, Operation,
    PrincipalKind, RejectProposal, ReturnProposal, Row, UpdateMemory,
};
use nexus_app::encoded::schemas::schema_of_request;
use nexus_app::encoded::{Served, catalog};
use nexus_dispatch::ZoneClient;
use nexus_kernel::{Error, Result};
use nexus_mcp_engine::{Offered, Operations, WorkflowTool};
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

/// The operations that an OAuth grant may call. They leave out whatever gives other access (keys,
/// links, webhooks, roles), acts with another key (workflows), or destroys history.
const FOR_OAUTH_GRANTS: &str = "
    whoami list_proposing_keys who why list_mounts list_quotas check_space
    stat list usage duplicates mkdir rename copy symlink hard_link edit batch
    metadata set_metadata tags set_tags find search search_status read_text build_context
    versions rollback log revision sync diff diff_tree lineage undo restore undo_job saves list_deleted
    list_activity review_session last_changes list_conflicts resolve_conflict wait_for_replication
    blame diff_session
    create_snapshot list_snapshots get_snapshot
    submit_proposal get_own_proposal review_proposal
    get_workspace list_workspaces fork update_fork list_forks merge review_merge merge_texts
    acquire_lock extend_lock release_lock inspect_lock list_locks
    submit_task submit_tasks next_task heartbeat_task complete_task fail_task cancel_task retry_task
    get_task list_tasks list_queues
    remember recall update_memory consolidate_memories memory_graph list_memory_directories
    start_trajectory add_to_trajectory trajectory list_trajectories
    reflect update_playbook playbook list_playbooks
    list_skills skill install_skill import_skills export_skill publish_skill list_skill_proposals";

/// Returns whether a call is a decision that a model may not make. With a person's key, a model's
/// own skills and memories cannot be told from those of others.
fn needs_person(context: &Context, name: &str, request: &Map<String, Value>) -> bool {
    let approves = if name == DecideSkill::ROW.name {
        request
            .get("approve")
            .is_some_and(|it| it.as_bool() != Some(false))
    } else {
        let is_pending = |state: &Value| state.is_null() || state.as_str() == Some("pending");
        name == UpdateMemory::ROW.name && !request.get("state").is_none_or(is_pending)
    };
    let decisions = [
        DecideApproval::ROW.name,
        AcceptProposal::ROW.name,
        RejectProposal::ROW.name,
        ReturnProposal::ROW.name,
    ];
    decisions.contains(&name) || approves && context.principal.kind == PrincipalKind::User
}

impl Catalog {
    fn is_oauth_grant(&self, context: &Context) -> bool {
        let people = self.0.services.people.as_ref();
        people.is_some_and(|people| people.oauth().is_grant(&context.principal))
    }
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

    fn is_offered(&self, context: &Context, name: &str) -> bool {
        !self.is_oauth_grant(context) || FOR_OAUTH_GRANTS.split_whitespace().any(|it| it == name)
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
            if self.is_oauth_grant(context) {
                return Vec::new();
            }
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
        self.call_through(self.0.client(context.clone()), name, request)
    }

    fn call_through(
        &self,
        zone: ZoneClient,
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
        if !self.is_offered(zone.context(), name) {
            let refusal = Error::denied(
                "an assistant that is connected with OAuth cannot call this operation; ask the \
                 person to do it",
            );
            return futures::future::err(refusal.with("operation", name)).boxed();
        }
        if needs_person(zone.context(), name, &request) {
            let refusal = Error::denied(
                "only a person can make this decision, and MCP calls come from a model; ask the \
                 person to use the console or the `nexus` command",
            );
            return futures::future::err(refusal).boxed();
        }
        let request = Value::Object(request).to_string().into();
        Box::pin(async move { Ok(codec.call(&zone, request).await?.bytes) })
    }
}
