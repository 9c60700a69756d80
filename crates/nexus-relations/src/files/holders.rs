//! Lists the grants that apply to a file, and the users and agents that have access to it.

use hashbrown::HashMap;
use nexus_kernel::{Result, Timestamp};

use super::index::Index;
use super::model::Access;
use crate::engine::Engine;
use crate::graph::Walk;
use crate::page::{Page, Paging};
use crate::store::{Edge, ObjectId, Store};
use crate::tuple::Object;

/// Returns the tuples that apply to the last file of a chain, each with the file that it is on,
/// nearest first.
pub(super) fn in_force<'a>(
    store: &'a Store,
    index: &Index,
    chain: &[u64],
    now: Timestamp,
) -> Vec<(ObjectId, &'a Edge)> {
    let (mut found, mut inherits) = (Vec::new(), true);
    for shared in index.upwards(chain) {
        for edge in store.all_edges(shared.file) {
            if store.counts(edge, now) && (inherits || edge.relation == index.model.denied) {
                found.push((shared.file, edge));
            }
        }
        inherits &= !shared.stops;
    }
    found
}

pub(super) fn list(
    engine: &Engine,
    index: &Index,
    chain: &[u64],
    now: Timestamp,
    paging: Paging<'_>,
) -> Result<Page<(Object, Access)>> {
    let (store, model, mut budget) = (engine.store(), &index.model, engine.budget());
    let tuples = in_force(store, index, chain, now);
    let mut reached = HashMap::new();
    // The walk visits each subject once and takes the strongest role first, so each subject gets
    // its strongest role.
    let mut walk = Walk::over([]);
    for role in model.roles() {
        let named = tuples.iter().filter(|(_, edge)| edge.relation == role);
        walk.extend(named.map(|(_, edge)| edge.subject));
        while let Some(subject) = walk.next() {
            reached.insert(subject, model.grants(role));
            for edge in store.edges(subject, model.member) {
                budget
                    .spend(1)
                    .map_err(|error| error.with("group", store.name(subject)))?;
                walk.extend(store.counts(edge, now).then_some(edge.subject));
            }
        }
    }
    let listed = reached.iter().filter_map(|(&subject, &access)| {
        let everyone = match store.kind(subject) {
            kind if kind == model.user => index.all_users,
            kind if kind == model.agent => index.all_agents,
            _ => return None,
        };
        let is_listed = access != Access::None || reached.contains_key(&everyone);
        is_listed.then(|| (engine.object(subject).to_string(), (subject, access)))
    });
    paging.select(listed, |_, (subject, access)| {
        Ok(Some((engine.object(subject), access)))
    })
}
