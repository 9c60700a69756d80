//! Validation of API keys: names, ids, rights, expiry and rate limits.

use nexus_api::ROOT_ZONE;
use nexus_api::path::shown;
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{KeyInfo, KeyUpdate, NewKey, PrincipalKind, Rate, Rights};

use super::secret;
use crate::prefix;

/// The maximum length of a name or an id, in bytes.
const TEXT_BYTES_MAX: usize = 200;

/// Validates a new key, and returns it with its prefix normalised.
pub(super) fn check_new(mut new: NewKey, zone: &str, now: Timestamp) -> Result<NewKey> {
    check_name(&new.name)?;
    check_bearer(&new.id, zone)?;
    if new.kind == PrincipalKind::System {
        return Err(Error::invalid(
            "a key must belong to a user or an agent, not to the system",
        ));
    }
    if new.zone != zone {
        return Err(Error::invalid(
            "a key must be created in the zone that it is for; omit the zone",
        )
        .with("zone", shown(&new.zone))
        .with("this zone", zone));
    }
    new.prefix = prefix::parse_all(new.prefix.as_deref())?;
    check_rights(new.rights, new.prefix.as_deref())?;
    check_expiry(new.expires, now)?;
    Ok(new)
}

/// Validates an update and returns the updated key.
pub(super) fn updated(mut info: KeyInfo, update: KeyUpdate, now: Timestamp) -> Result<KeyInfo> {
    check_lives(&info)?;
    if let Some(name) = update.name {
        check_name(&name)?;
        info.name = name;
    }
    if let Some(rights) = update.rights {
        check_rights(rights, info.prefix.as_deref())?;
        info.rights = rights;
    }
    if let Some(most) = update.rights_max {
        info.rights = info.rights.min(most);
    }
    if let Some(expires) = update.expires {
        check_expiry(expires, now)?;
        info.expires = expires;
    }
    Ok(info)
}

/// Validates a key's new rate limit.
pub(super) fn check_rate(info: &KeyInfo, rate: Option<Rate>) -> Result<()> {
    const MOST: u32 = 1_000_000;
    let fits = |count| (1..=MOST).contains(&count);
    match rate {
        Some(rate) if !fits(rate.per_second) || !fits(rate.burst) => Err(Error::invalid(
            "a key's rate and burst must each be between 1 and 1,000,000 requests",
        )
        .with("requests_per_second", rate.per_second)
        .with("burst", rate.burst)),
        _ => check_lives(info),
    }
}

fn check_lives(info: &KeyInfo) -> Result<()> {
    match info.revoked {
        Some(_) => Err(
            Error::invalid("a revoked key cannot be changed; create a new key")
                .with("key", &info.key_id),
        ),
        None if info.delegated_by.is_some() => Err(Error::invalid(
            "a delegated key cannot be changed; change the key that it was delegated from, or \
             revoke it",
        )
        .with("key", &info.key_id)),
        None => Ok(()),
    }
}

/// Validates the limit and cursor of a key listing.
pub(super) fn check_page(limit: usize, cursor: Option<&str>) -> Result<()> {
    if limit == 0 {
        return Err(Error::invalid("the page limit must be at least 1"));
    }
    match cursor {
        Some(cursor) if !secret::is_key_id(cursor) => Err(Error::invalid(
            "invalid cursor for listing keys; start again without a cursor",
        )
        .with("cursor", shown(cursor))),
        _ => Ok(()),
    }
}

fn check_name(name: &str) -> Result<()> {
    let fine = !name.trim().is_empty() && !name.contains(char::is_control);
    if fine && name.len() <= TEXT_BYTES_MAX {
        return Ok(());
    }
    Err(Error::invalid(
        "a key's name must have 1 to 200 bytes, not be blank, and contain no control \
         characters",
    )
    .with("name", shown(name)))
}

pub(super) fn check_bearer(id: &str, zone: &str) -> Result<()> {
    if zone != ROOT_ZONE && id.rsplit_once('@').is_some_and(|(_, end)| end == ROOT_ZONE) {
        return Err(Error::invalid(
            "this id is reserved for root administrators in the operation log; choose \
             another name",
        )
        .with("id", shown(id)));
    }
    check_id(id)
}

pub(super) fn check_id(id: &str) -> Result<()> {
    if nexus_service_api::guest::split(id).is_some() {
        return Err(Error::invalid(
            "an id of the form @ZONE/NAME is reserved for guests from other zones; choose \
             another name",
        )
        .with("id", shown(id)));
    }
    let odd = |c: char| c.is_control() || c.is_whitespace();
    if !id.is_empty() && id.len() <= TEXT_BYTES_MAX && !id.contains(odd) {
        return Ok(());
    }
    Err(
        Error::invalid("an id must have 1 to 200 bytes, without spaces or control characters")
            .with("id", shown(id)),
    )
}

/// Rejects an admin key with a prefix. Such a key could create a key for the whole zone, so the
/// prefix would not limit it.
fn check_rights(rights: Rights, prefix: Option<&str>) -> Result<()> {
    match prefix {
        Some(prefix) if rights == Rights::Admin => Err(Error::invalid(
            "an admin key cannot be limited to a prefix; omit the prefix, or grant \
             read-write",
        )
        .with("prefix", prefix.escape_debug())),
        _ => Ok(()),
    }
}

fn check_expiry(expires: Option<Timestamp>, now: Timestamp) -> Result<()> {
    match expires {
        Some(end) if end <= now => Err(Error::invalid(
            "the expiry must be in the future; to end a key now, revoke it",
        )),
        _ => Ok(()),
    }
}
