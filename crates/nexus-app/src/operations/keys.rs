//! Handlers for the operations on API keys and delegations.

use nexus_api::{
    CreateKey, Delegate, GetKey, Identity, KeyPage, LimitKey, ListDelegations, ListKeys, NewKey,
    PrincipalKind, RevokeKey, UpdateKey, Whoami, convert,
};
use nexus_dispatch::requests::ChangeKey;
use nexus_kernel::Error;
use nexus_service_api::{CreatedKey, KeyUpdate, join_prefixes};

use super::Table;
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, _: Whoami| async move {
        let principal = &call.context().principal;
        let mut prefixes = principal.prefixes().map(str::to_owned);
        Ok(Identity {
            kind: principal.kind,
            id: principal.id.clone(),
            key_id: principal.key_id.clone(),
            zone: principal.zone.clone(),
            rights: principal.rights,
            prefix: prefixes.next(),
            other_prefixes: prefixes.collect(),
            now: Some(call.zone()?.app.clock.now()),
        })
    });
    table.serve(|call, ask: CreateKey| async move {
        if ask.kind == PrincipalKind::System {
            return Err(
                Error::invalid("a key must belong to a user or an agent").with("kind", "system")
            );
        }
        let zone = ask.zone.filter(|zone| !zone.is_empty());
        let new = convert!(nexus_service_api::NewKey {
            zone: zone.unwrap_or_else(|| call.context().principal.zone.clone()),
            prefix: join_prefixes(ask.prefix.iter().chain(&ask.other_prefixes)),
            ..ask.{name, kind, id, rights, expires}
        });
        let created = call.keys()?.create(call.context(), new).await?;
        Ok(told(created))
    });
    delegations(table);
    table.serve(|call, ask: ListKeys| async move {
        let (keys, limit) = (call.keys()?, page_limit(ask.limit)?);
        keys.list(call.context(), limit, ask.cursor.as_deref())
            .await
    });
    table.serve(
        |call, ask: GetKey| async move { call.keys()?.get(call.context(), &ask.key_id).await },
    );
    table.serve(|call, ask: UpdateKey| async move {
        let update = convert!(KeyUpdate {
            rights_max: None,
            ..ask.{name, rights, expires}
        });
        let keys = call.keys()?;
        keys.update(call.context(), &ask.key_id, update).await
    });
    table.handle(|call, ChangeKey(id, update)| async move {
        let keys = call.keys()?;
        keys.update(call.context(), &id, update).await
    });
    table.serve(|call, ask: LimitKey| async move {
        let keys = call.keys()?;
        keys.limit(call.context(), &ask.key_id, ask.rate).await
    });
    table.serve(|call, ask: RevokeKey| async move {
        call.keys()?.revoke(call.context(), &ask.key_id).await
    });
}

fn delegations(table: &mut Table) {
    table.serve(|call, ask: Delegate| async move {
        call.keys()?.delegate(call.context(), ask).await.map(told)
    });
    table.serve(|call, _: ListDelegations| async move {
        let keys = call.keys()?.delegations(&call.context().principal);
        Ok(KeyPage { keys, next: None })
    });
}

pub(super) fn told(created: CreatedKey) -> NewKey {
    NewKey {
        key: created.info,
        secret: created.secret,
    }
}
