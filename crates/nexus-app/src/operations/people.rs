//! Handlers for the operations on users and agents, and for the audit trail of denied requests.

use std::sync::Arc;

use futures::FutureExt;
use nexus_api::{
    AccessChange, DeleteUser, DescribeAccessChange, Heartbeat, ListAgents, ListRefusals, ListUsers,
    RemoveAgent, UpdateUser, User,
};
use nexus_dispatch::requests::Raw;
use nexus_federation::Extent;
use nexus_fs::{At, LogQuery};
use nexus_kernel::{Error, Result, Revision};
use nexus_proto::v1::{ScimRequest, ScimResponse};
use nexus_services::identity::{Directory, People};

use super::keys::to_new_key;
use super::{Call, Table};
use crate::errors::offered;
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request| async move {
        people(&call)?.create_user(call.context(), request).await
    });
    table.serve(|call, _: ListUsers| async move { people(&call)?.users(call.context()).await });
    table.serve(update_user);
    table.serve(|call, request: DeleteUser| async move {
        let deleted = people(&call)?.delete_user(call.context(), &request.name);
        follow_account(&call, deleted.await?).await
    });
    table.serve(|call, request| async move {
        let site = call.zone()?.site()?;
        site.offboard(call.context().clone(), request).await
    });
    table.serve(describe_access_change);
    table.serve(|call, request| async move {
        people(&call)?.set_password(call.context(), request).await
    });
    table.serve(
        |call, request| async move { people(&call)?.sign_in(request).await.map(to_new_key) },
    );
    table.serve(|call, request| async move {
        people(&call)?
            .create_scim_token(call.context(), request)
            .await
            .map(to_new_key)
    });
    table.serve_message(scim);

    table.serve(|call, request| async move {
        people(&call)?.register_agent(call.context(), request).await
    });
    table.serve(|call, _: ListAgents| async move {
        Ok(people(&call)?.agents(&call.context().principal))
    });
    table.serve(|call, request| async move {
        people(&call)?.suspend_agent(call.context(), request).await
    });
    table.serve(|call, request: RemoveAgent| async move {
        people(&call)?
            .remove_agent(call.context(), &request.name)
            .await
    });
    table.serve(|call, request: Heartbeat| async move {
        people(&call)?.heartbeat(&call.context().principal, request.busy)
    });

    table.serve(|call, mut request: ListRefusals| async move {
        request.limit = Some(page_limit(request.limit)?);
        call.services()?
            .audit()?
            .list(call.context(), request)
            .await
    });
}

async fn update_user(call: Call, request: UpdateUser) -> Result<User> {
    let changes_standing = request.disabled.is_some();
    let user = people(&call)?.update_user(call.context(), request).await?;
    match changes_standing {
        true => follow_account(&call, user).await,
        false => Ok(user),
    }
}

/// A server without federation has no other zones and no peers.
async fn follow_account(call: &Call, user: User) -> Result<User> {
    if let Ok(site) = call.zone()?.site() {
        site.follow_account(call.context().clone(), user.name.clone(), Extent::Account)
            .await?;
    }
    Ok(user)
}

async fn describe_access_change(call: Call, request: DescribeAccessChange) -> Result<AccessChange> {
    let (shares, revision) = (call.services()?.shares()?, request.revision);
    shares.administer(call.context()).await?;
    for service in ["relations", "users"] {
        let query = LogQuery {
            operation: Some(service.into()),
            since: Some(At::Revision(Revision(revision.0.saturating_sub(1)))),
            until: Some(At::Revision(revision)),
            ..LogQuery::default()
        };
        let Some(record) = call.files.log(query).await?.records.pop() else {
            continue;
        };
        let mut sentences = Vec::new();
        for row in &record.service_rows {
            sentences.push(match service {
                "users" => people(&call)?.describe_change(&row.name, revision).await?,
                _ => shares.describe_change(&row.name, revision).await?,
            });
        }
        // A role of everyone is stored for users and for agents.
        sentences.dedup();
        return Ok(AccessChange { sentences });
    }
    Err(Error::not_found(
        "this commit changed no roles or users; see `nexus log --operation relations`",
    )
    .with("revision", revision))
}

async fn scim(call: Call, Raw(request): Raw<ScimRequest>) -> Result<Raw<ScimResponse>> {
    let shares = offered(
        call.services()?.shares.clone(),
        "SCIM is not available: this server has no groups",
    )?;
    let mut directory =
        Directory::open(people(&call)?.clone(), shares, call.context().clone()).await?;
    if let Ok(site) = call.zone()?.site() {
        let who = call.context().clone();
        directory = directory.with_listener(Arc::new(move |name| {
            site.clone()
                .follow_account(who.clone(), name, Extent::Person)
                .boxed()
        }));
    }
    let request = nexus_scim::Request {
        method: request.method,
        base: request.base,
        path: request.path,
        parameters: request
            .parameters
            .into_iter()
            .map(|it| (it.name, it.value))
            .collect(),
        body: request.body.to_vec(),
    };
    let (body, created) = nexus_scim::serve(directory, request).await?;
    Ok(Raw(ScimResponse {
        body: body.map(|it| it.to_string()),
        created,
    }))
}

fn people(call: &Call) -> Result<&People> {
    call.services()?.people()
}
