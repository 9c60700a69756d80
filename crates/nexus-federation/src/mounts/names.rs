//! Translates the names of users, agents and groups at a mount.
//!
//! Each zone calls its own users by their plain ids, and those of others `@HOME/ID`. A name crosses
//! a mount in two steps, one on each side, because neither side knows what a peer calls it. Between
//! the steps, the mounted zone's own users are written `@./ID`.
//!
//! All zones of a node agree on the name `@ZONE/ID`, so it is never qualified again. The name of a
//! peer is valid only in the zone that chose it.

use nexus_api::ROOT_ZONE;
use nexus_service_api::guest::{PEER, SITE, qualify, split};

/// The name of the mounted zone between the two steps.
const MOUNTED: &str = ".";

pub(crate) fn is_peer(label: &str) -> bool {
    label.starts_with(PEER)
}

fn is_of_a_zone(id: &str) -> bool {
    split(id).is_some_and(|(home, _)| !is_peer(home))
}

/// Returns the name that a replicated zone has for a zone at a site that joined it.
pub(crate) fn home_at_site(site: &str, zone: &str) -> String {
    match zone {
        ROOT_ZONE => [SITE, site].concat(),
        _ => [SITE, site, ".", zone].concat(),
    }
}

/// Applies [`home_at_site`] to the zone in `@ZONE/ID`.
pub(crate) fn id_at_site(site: &str, id: &str) -> String {
    split(id).map_or_else(
        || id.to_owned(),
        |(zone, id)| qualify(&home_at_site(site, zone), id),
    )
}

fn without<'a>(id: &'a str, home: &str) -> Option<&'a str> {
    split(id).and_then(|(from, id)| (from == home).then_some(id))
}

/// Returns the name that an id of the zone or peer `home` has in another zone. The result is never
/// a plain id, whatever a peer claims.
pub(crate) fn abroad(home: &str, id: &str) -> String {
    if let Some(site) = home.strip_prefix(SITE).and_then(|it| it.split('.').next())
        && is_of_a_zone(id)
    {
        return id_at_site(site, id);
    }
    match !is_peer(home) && is_of_a_zone(id) {
        true => id.to_owned(),
        false => qualify(home, id),
    }
}

/// The first step of a request's name, in the zone that mounts `target`.
pub(crate) fn towards(target: &str, id: &str) -> String {
    match without(id, target) {
        Some(theirs) => qualify(MOUNTED, theirs),
        None if !is_peer(target) && is_of_a_zone(id) => qualify(MOUNTED, id),
        None => id.to_owned(),
    }
}

/// The second step of a request's name, in the zone that `home` mounts.
pub(crate) fn arriving(home: &str, id: &str) -> String {
    without(id, MOUNTED).map_or_else(|| qualify(home, id), str::to_owned)
}

/// The first step of a response's name, which reverses [`arriving`].
pub(crate) fn leaving(home: &str, id: &str) -> String {
    without(id, home).map_or_else(|| qualify(MOUNTED, id), str::to_owned)
}

/// The second step of a response's name, which reverses [`towards`].
pub(crate) fn returning(target: &str, id: &str) -> String {
    without(id, MOUNTED).map_or_else(|| id.to_owned(), |theirs| abroad(target, theirs))
}

/// Applies `step` to the id in `kind:id`. The system, public links and malformed names stay as they
/// are.
pub(crate) fn of_actor(actor: &str, step: impl FnOnce(&str) -> String) -> String {
    match actor.split_once(':') {
        Some((kind @ ("user" | "agent" | "group"), id)) => [kind, ":", &step(id)].concat(),
        _ => actor.to_owned(),
    }
}

/// Returns whether `kind:id` names somebody of the zone `home`.
pub(crate) fn is_of(home: &str, actor: &str) -> bool {
    actor
        .split_once(':')
        .is_some_and(|(_, id)| without(id, home).is_some())
}

/// Returns an actor whose id is qualified as the zone `zone` writes it.
pub(crate) fn actor_in(zone: &str, actor: &str) -> String {
    of_actor(actor, |id| without(id, zone).unwrap_or(id).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_returns_from_a_mount_as_it_went() {
        for (home, target) in [("root", "eng"), ("peer.us", "peer.them")] {
            let theirs = qualify(target, "bob");
            for (here, there) in [
                ("alice", qualify(home, "alice")),
                (&theirs, "bob".to_owned()),
                ("@hr/carol", abroad(home, "@hr/carol")),
                ("@peer.x/dan", qualify(home, "@peer.x/dan")),
            ] {
                assert_eq!(arriving(home, &towards(target, here)), there);
                assert_eq!(returning(target, &leaving(home, &there)), here);
            }
        }
    }

    #[test]
    fn a_peer_cannot_claim_the_name_of_anybody_else() {
        for claimed in ["admin", "@./admin", "@root/admin", "@peer.other/admin"] {
            let id = abroad("peer.us", claimed);
            assert_eq!(split(&id), Some(("peer.us", claimed)));
        }
    }
}
