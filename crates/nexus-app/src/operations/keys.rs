//! Handlers for the operations on API keys and delegations.

use nexus_api::{
    AddS3Host, CreateKey, CreateS3Credential, Delegate, GetKey, Identity, KeyPage, LimitKey,
    ListDelegations, ListKeys, ListProposingKeys, NewKey, PrincipalKind, ProposingKeys, RevokeKey,
    UpdateKey, Whoami, convert,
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
    table.serve(|call, request: CreateKey| async move {
        if request.kind == PrincipalKind::System {
            return Err(
                Error::invalid("a key must belong to a user or an agent").with("kind", "system")
            );
        }
        let zone = request.zone.filter(|zone| !zone.is_empty());
        let new = convert!(nexus_service_api::NewKey {
            zone: zone.unwrap_or_else(|| call.context().principal.zone.clone()),
            prefix: join_prefixes(request.prefix.iter().chain(&request.other_prefixes)),
            ..request.{name, kind, id, rights, expires}
        });
        let created = match request.propose {
            true => call.keys()?.create_proposing(call.context(), new).await?,
            false => call.keys()?.create(call.context(), new).await?,
        };
        Ok(to_new_key(created))
    });
    delegations(table);
    table.serve(|call, request: ListKeys| async move {
        let (keys, limit) = (call.keys()?, page_limit(request.limit)?);
        keys.list(call.context(), limit, request.cursor.as_deref())
            .await
    });
    table.serve(|call, request: GetKey| async move {
        call.keys()?.get(call.context(), &request.key_id).await
    });
    table.serve(|call, request: UpdateKey| async move {
        let update = convert!(KeyUpdate {
            rights_max: None,
            ..request.{name, rights, expires}
        });
        let keys = call.keys()?;
        keys.update(call.context(), &request.key_id, update).await
    });
    table.handle(|call, ChangeKey(id, update)| async move {
        let keys = call.keys()?;
        keys.update(call.context(), &id, update).await
    });
    table.serve(|call, request: LimitKey| async move {
        let keys = call.keys()?;
        keys.limit(call.context(), &request.key_id, request.rate)
            .await
    });
    table.serve(|call, request: RevokeKey| async move {
        call.keys()?.revoke(call.context(), &request.key_id).await
    });
}

fn delegations(table: &mut Table) {
    table.serve(|call, request: Delegate| async move {
        call.keys()?
            .delegate(call.context(), request)
            .await
            .map(to_new_key)
    });
    table.serve(|call, request: CreateS3Credential| async move {
        let services = call.services()?;
        if services.s3.is_none() {
            return Err(Error::unsupported(
                "this node has no S3 gateway; rebuild it with --features s3-gateway",
            ));
        }
        let (people, vault) = (services.people()?, services.vault()?);
        people
            .create_s3_credential(call.context(), request, vault)
            .await
    });
    table.serve_message(|call, request: AddS3Host| async move {
        let people = call.services()?.people()?;
        people.add_s3_host(call.context(), request).await
    });
    table.serve(|call, _: ListDelegations| async move {
        let keys = call.keys()?.delegations(&call.context().principal);
        Ok(KeyPage { keys, next: None })
    });
    table.serve(|call, _: ListProposingKeys| async move {
        let key_ids = call.keys()?.proposing_keys(&call.context().principal);
        Ok(ProposingKeys { key_ids })
    });
}

pub(crate) fn to_new_key(created: CreatedKey) -> NewKey {
    NewKey {
        key: created.info,
        secret: created.secret,
    }
}
