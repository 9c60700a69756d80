//! Delegated keys, which the holder of another key creates for an agent.
//!
//! A delegated key refers to its parent key and copies nothing from it. Its effective rights are
//! computed along the chain of parents on every request.

use nexus_api::Delegate;
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{Delegation, KeyInfo, NewKey, Principal, PrincipalKind, Rights};

use super::store::{Stored, Table};
use crate::prefix::{self, Place, place_for};

/// The maximum number of times that access can be delegated in a chain.
const DEPTH_MAX: usize = 8;
/// The maximum number of valid keys delegated from one holder's keys, so that no holder can exhaust
/// the zone's limit.
const DELEGATIONS_MAX: usize = 200;

/// Iterates over a key, its parent key, and so on.
pub(super) fn chain<'t>(table: &'t Table, key: &'t Stored) -> impl Iterator<Item = &'t Stored> {
    let above = |key: &&Stored| {
        table
            .get(key.record.info.delegated_by.as_ref()?)
            .map(|key| &**key)
    };
    // The longest chain has the first key, its delegations and a browser's login.
    std::iter::successors(Some(key), above).take(DEPTH_MAX + 2)
}

/// Returns the wanted keys whose parent has the same holder as `parent`. A holder's delegated keys
/// count as a separate holder.
pub(super) fn issued_by_holder<'t>(
    table: &'t Table,
    parent: &Stored,
    wanted: impl Fn(&Stored) -> bool,
) -> Vec<&'t Stored> {
    let holder = |key: &Stored| {
        let first = &chain(table, key).last()?.record.info;
        let is_delegated = key.record.info.delegated_by.is_some();
        Some((first.kind, first.id.clone(), is_delegated))
    };
    let (own, keys) = (holder(parent), table.values().map(|key| &**key));
    keys.filter(|key| wanted(key) && chain(table, key).nth(1).and_then(holder) == own)
        .collect()
}

/// Returns the principal of a key, if every key in its chain is valid.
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

/// Returns the earliest time at which a key in the chain was revoked or expired, if any was. A
/// parent that has been purged counts as having ended at the epoch.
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

/// Returns whether a key was delegated, directly or indirectly, from one of `who`'s keys.
pub(super) fn is_from(table: &Table, key: &Stored, who: &Principal) -> bool {
    chain(table, key)
        .skip(1)
        .any(|link| link.record.info.kind == who.kind && link.record.info.id == who.id)
}

/// Describes a key, with the earliest revocation and expiry in its chain.
pub(super) fn describe(table: &Table, key: &Stored) -> KeyInfo {
    let links = || chain(table, key).map(|link| &link.record.info);
    KeyInfo {
        revoked: links().filter_map(|link| link.revoked).min(),
        expires: links().filter_map(|link| link.expires).min(),
        ..key.record.info.clone()
    }
}

/// Builds the requested delegated key, checking that it grants no more than the caller's own key. Also
/// returns whether it proposes.
pub(super) fn narrower(
    table: &Table,
    who: &Principal,
    ask: Delegate,
    now: Timestamp,
) -> Result<(NewKey, bool)> {
    let own = who.key_id.as_ref().and_then(|id| table.get(id));
    let own = own.ok_or_else(|| {
        Error::denied("delegating requires a key of this zone; sign in, or create a key")
    })?;
    let path = prefix::parse(&ask.path)?;
    let proposes = ask.propose || who.proposal().is_some() && ask.rights == Rights::ReadWrite;
    let rights = match proposes {
        true => super::proposing::stored_rights(ask.rights)?,
        false => ask.rights,
    };
    if rights > who.rights.min(Rights::ReadWrite)
        || proposes && who.rights == Rights::ReadOnly && who.proposal().is_none()
        || place_for(who, path.as_deref().unwrap_or("/")) != Place::Within
    {
        return Err(Error::denied(
            "a delegated key cannot exceed your own key's rights and prefix, or have admin \
             rights; request less",
        )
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
        .filter(|key| !key.record.is_for_browser() && !key.record.is_for_s3())
        .filter(|key| first(key) == first(own) && bearer(table, key, now).is_some());
    if chain(table, own).count() > DEPTH_MAX || siblings.count() > DELEGATIONS_MAX {
        return Err(Error::limit(
            "too many keys are delegated from one user's keys, or the chain of \
             delegations is too long; revoke some",
        )
        .with("most", DELEGATIONS_MAX)
        .with("depth_max", DEPTH_MAX));
    }
    let agent = ask.agent.strip_prefix("agent:").unwrap_or(&ask.agent);
    let new = NewKey {
        name: agent.to_owned(),
        kind: PrincipalKind::Agent,
        id: agent.to_owned(),
        zone: who.zone.clone(),
        rights,
        prefix: path,
        expires: Some(who.expires.map_or(ask.until, |own| own.min(ask.until))),
    };
    Ok((new, proposes))
}
