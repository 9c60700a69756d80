//! Keys that the bearer of another key has made for an agent.
//!
//! Such a key names the one that it was made with, and copies nothing of it: what it may do is worked
//! out along that chain at each request.

use nexus_api::Delegate;
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{Delegation, KeyInfo, NewKey, Principal, PrincipalKind, Rights};

use super::store::{Stored, Table};
use crate::prefix::{self, Place, place_for};

/// How often a right is passed on at most.
const DEPTH_MAX: usize = 8;
/// Most keys in force that stand on those of one bearer, so that nobody uses up those of the zone.
const DELEGATIONS_MAX: usize = 200;

/// A key, the one that it was made with, and so on.
pub(super) fn chain<'t>(table: &'t Table, key: &'t Stored) -> impl Iterator<Item = &'t Stored> {
    let above = |key: &&Stored| {
        table
            .get(key.record.info.delegated_by.as_ref()?)
            .map(|key| &**key)
    };
    std::iter::successors(Some(key), above).take(DEPTH_MAX + 1)
}

/// Whoever comes with a key, if every link of its chain is in force.
pub(super) fn bearer(table: &Table, key: &Stored, now: Timestamp) -> Option<Principal> {
    let mut bearer = key.record.principal(key.revocation.clone());
    for link in chain(table, key).take_while(|link| link.record.ended(now).is_none()) {
        let info = &link.record.info;
        bearer.rights = bearer.rights.min(info.rights);
        bearer.expires = bearer.expires.into_iter().chain(info.expires).min();
        if info.delegated_by.is_none() {
            return Some(bearer);
        }
    }
    None
}

/// When a key or a link of its chain ended, if one has. A link that is forgotten ended long ago.
pub(super) fn ended(table: &Table, key: &Stored, now: Timestamp) -> Option<Timestamp> {
    let end = chain(table, key)
        .filter_map(|link| link.record.ended(now))
        .min();
    end.or_else(|| {
        chain(table, key)
            .last()?
            .record
            .info
            .delegated_by
            .as_ref()
            .map(|_| Timestamp::EPOCH)
    })
}

pub(super) fn of(table: &Table, key: &Stored) -> Option<Delegation> {
    key.record.info.delegated_by.as_ref()?;
    let mut links: Vec<_> = chain(table, key).collect();
    let first = links.pop()?;
    Some(Delegation {
        from: first.record.principal(first.revocation.clone()),
        agents: links
            .iter()
            .map(|link| link.record.info.name.clone())
            .collect(),
    })
}

/// Whether a key stands on one of somebody's.
pub(super) fn is_from(table: &Table, key: &Stored, who: &Principal) -> bool {
    chain(table, key)
        .skip(1)
        .any(|link| link.record.info.kind == who.kind && link.record.info.id == who.id)
}

/// What is known of a key, with the end that its chain gives it.
pub(super) fn told(table: &Table, key: &Stored) -> KeyInfo {
    let links = || chain(table, key).map(|link| &link.record.info);
    KeyInfo {
        revoked: links().filter_map(|link| link.revoked).min(),
        expires: links().filter_map(|link| link.expires).min(),
        ..key.record.info.clone()
    }
}

/// The key that somebody asks for, if it grants no more than their own.
pub(super) fn narrower(
    table: &Table,
    who: &Principal,
    ask: Delegate,
    now: Timestamp,
) -> Result<NewKey> {
    let own = who.key_id.as_ref().and_then(|id| table.get(id));
    let own = own.ok_or_else(|| {
        Error::denied("only the bearer of a key of this zone can delegate; sign in, or make one")
    })?;
    let path = prefix::parse(&ask.path)?;
    if ask.rights > who.rights.min(Rights::ReadWrite)
        || place_for(who, path.as_deref().unwrap_or("/")) != Place::Within
    {
        return Err(Error::denied("a delegation gives no more than your own key has, and never administration; ask for less")
            .with("rights", who.rights.as_str())
            .with("prefix", prefix::shown(who).as_deref().unwrap_or("/")));
    }
    let first = |key| {
        chain(table, key)
            .last()
            .map(|first| (first.record.info.kind, &first.record.info.id))
    };
    let siblings = table
        .values()
        .filter(|key| first(key) == first(own) && bearer(table, key, now).is_some());
    if chain(table, own).count() > DEPTH_MAX || siblings.count() > DELEGATIONS_MAX {
        return Err(Error::limit(
            "too many delegations stand on the keys of one user, or on each other; revoke some",
        )
        .with("most", DELEGATIONS_MAX)
        .with("depth_max", DEPTH_MAX));
    }
    let agent = ask.agent.strip_prefix("agent:").unwrap_or(&ask.agent);
    Ok(NewKey {
        name: agent.to_owned(),
        kind: PrincipalKind::Agent,
        id: agent.to_owned(),
        zone: who.zone.clone(),
        rights: ask.rights,
        prefix: path,
        expires: Some(who.expires.map_or(ask.until, |own| own.min(ask.until))),
    })
}
