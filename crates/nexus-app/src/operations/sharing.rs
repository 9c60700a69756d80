//! Handlers for the operations on shares, groups, public links and relations.

use std::time::Duration;

use nexus_api::{
    CurrentRevision, GetRelationSchema, ListGroups, ListPublicLinks, LookUpRelations,
    ReadRelations, RelationChange, RelationChanges, RevokePublicLink, Sharing, WatchRelations,
};
use nexus_dispatch::requests::{
    Decide, ListNamespaces, ListRelationships, Relate, SearchEntities, SetNamespace, Triple,
    Unrelate,
};
use nexus_fs::{At, LogQuery};
use nexus_kernel::{Result, Revision};
use nexus_services::links::Links;
use nexus_services::sharing::{Entity, Shares};

use super::{Call, Table};
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request: nexus_api::Share| async move {
        if let Ok(site) = call.zone()?.site() {
            site.check_site_subject(&request.with).await?;
        }
        let sharing = shares(&call)?.share(call.context(), request).await?;
        Ok(with_links(&call, sharing))
    });
    table.serve(|call, request| async move {
        let sharing = shares(&call)?.unshare(call.context(), request).await?;
        Ok(with_links(&call, sharing))
    });
    table.serve(|call, request| async move {
        let sharing = shares(&call)?.restrict(call.context(), request).await?;
        Ok(with_links(&call, sharing))
    });
    table.serve(|call, request| async move { shares(&call)?.who(call.context(), request).await });
    table.serve(|call, request| async move { shares(&call)?.why(call.context(), request).await });
    table.serve(|call, request| async move {
        shares(&call)?.change_group(call.context(), request).await
    });
    table.serve(|call, _: ListGroups| async move { shares(&call)?.groups(call.context()).await });
    table.serve(|call, request| async move {
        let mut link = match call.zone()?.linked_tree() {
            Some(tree) => {
                links(&call)?
                    .create_in(&tree, call.context(), request)
                    .await?
            }
            None => links(&call)?.create(call.context(), request).await?,
        };
        if let (Some(address), Some(url)) = (&mut link.address, &call.services()?.public_url) {
            address.insert_str(0, url);
        }
        Ok(link)
    });
    table.serve(|call, _: ListPublicLinks| async move {
        Ok(links(&call)?.list(&call.context().principal))
    });
    table.serve(|call, request: RevokePublicLink| async move {
        match call.zone()?.linked_tree() {
            Some(tree) => {
                links(&call)?
                    .revoke_in(&tree, call.context(), &request.id)
                    .await
            }
            None => links(&call)?.revoke(call.context(), &request.id).await,
        }
    });
    relations(table);
    entities(table);
}

fn with_links(call: &Call, mut sharing: Sharing) -> Sharing {
    if let Ok(links) = links(call) {
        sharing.grants.extend(links.grants(&sharing.path));
    }
    sharing
}

fn relations(table: &mut Table) {
    table.serve(
        |call, _: GetRelationSchema| async move { shares(&call)?.schema(call.context()).await },
    );
    table.serve(|call, request| async move {
        shares(&call)?
            .set_schema(call.context(), request)
            .await
            .map(CurrentRevision::from)
    });
    table.serve(|call, request| async move {
        shares(&call)?
            .write(call.context(), request)
            .await
            .map(CurrentRevision::from)
    });
    table.serve(|call, request| async move { shares(&call)?.check(call.context(), request).await });
    table.serve(|call, mut request: ReadRelations| async move {
        request.limit = Some(page_limit(request.limit)?);
        shares(&call)?.read(call.context(), request).await
    });
    table.serve(|call, mut request: LookUpRelations| async move {
        request.limit = Some(page_limit(request.limit)?);
        shares(&call)?.look_up(call.context(), request).await
    });
    table
        .serve(|call, request| async move { shares(&call)?.expand(call.context(), request).await });
    table.serve(watch);
}

fn entities(table: &mut Table) {
    table.handle(|call, Relate(triple, expires)| async move {
        let related = shares(&call)?.relate(call.context(), parts(&triple), expires);
        related.await
    });
    table.handle(
        |call, Unrelate(id)| async move { shares(&call)?.unrelate(call.context(), &id).await },
    );
    table.handle(|call, request: ListRelationships| async move {
        let (subject, object) = (request.subject.as_ref(), request.object.as_ref());
        let found = shares(&call)?.relationships(call.context(), subject, object);
        found.await
    });
    table.handle(|call, Decide(question, facts)| async move {
        let verdict = shares(&call)?.decide(call.context(), parts(&question), facts);
        verdict.await
    });
    table.handle(|call, SearchEntities(question, page)| async move {
        let found = shares(&call)?.search(call.context(), parts(&question), page);
        found.await
    });
    table.handle(
        |call, ListNamespaces| async move { shares(&call)?.namespaces(call.context()).await },
    );
    table.handle(|call, SetNamespace(kind, config)| async move {
        let set = shares(&call)?.set_namespace(call.context(), &kind, config);
        set.await
    });
}

fn parts((subject, relation, object): &Triple) -> (&Entity, &str, &Entity) {
    (subject, relation, object)
}

async fn watch(call: Call, request: WatchRelations) -> Result<RelationChanges> {
    const WAIT: Duration = Duration::from_secs(30);
    let shares = shares(&call)?;
    shares.administer(call.context()).await?;
    let Some(after) = request.after else {
        return changes(&call, call.files.revision().await?).await;
    };
    let found = changes(&call, after).await?;
    if !found.changes.is_empty() {
        return Ok(found);
    }
    crate::audit::note_wait(true);
    let waited = async { Ok(tokio::time::timeout(WAIT, shares.changed(found.revision)).await) };
    _ = call.zone()?.until_closing(waited).await?;
    changes(&call, found.revision).await
}

/// Returns the next changes of relations in the operation log after the given revision.
async fn changes(call: &Call, after: Revision) -> Result<RelationChanges> {
    let newest = call.files.revision().await?;
    let mut query = LogQuery {
        operation: Some("relations".into()),
        since: Some(At::Revision(after)),
        until: Some(At::Revision(newest)),
        limit: 10,
        ..LogQuery::default()
    };
    let mut page = call.files.log(query.clone()).await?;
    while page.records.is_empty() && page.next.is_some() {
        query.cursor = page.next;
        page = call.files.log(query.clone()).await?;
    }
    let last = page.next.and(page.records.last());
    let revision = last.map_or(newest, |record| record.revision);
    let changes = page.records.into_iter().flat_map(|record| {
        record
            .service_rows
            .into_iter()
            .map(move |row| RelationChange {
                revision: record.revision,
                actor: record.actor.clone(),
                relationship: row.name,
                deleted: row.removed,
            })
    });
    Ok(RelationChanges {
        changes: changes.collect(),
        revision,
    })
}

fn shares(call: &Call) -> Result<&Shares> {
    call.services()?.shares()
}

fn links(call: &Call) -> Result<&Links> {
    call.services()?.links()
}
