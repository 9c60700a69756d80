//! The graph of the entities and relations that memories mention. It is computed from the memories
//! for each request and is not stored.

use std::collections::{BTreeMap, BTreeSet};

use nexus_api::{GetMemoryGraph, MemoryEntity, MemoryGraph, Recall, ToldRelation, ask};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::index::WaitPolicy;
use crate::search::LIMIT_MAX;
use crate::{Knowledge, Requester, bounded, run_blocking};

const MEMORIES_MAX: usize = 20;
const DEPTH_MAX: usize = 10;

#[compile_once]
impl Knowledge {
    /// Returns the entities and relations in the memories of a scope. See [`GetMemoryGraph`].
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the depth is not between 1 and 10.
    pub async fn memory_graph(
        &self,
        caller: &Requester,
        ask: GetMemoryGraph,
    ) -> Result<MemoryGraph> {
        let depth = bounded("depth", ask.depth, 2, DEPTH_MAX)?;
        let choice = self
            .choice(
                caller,
                ask!(Recall {
                    scope: ask.scope,
                    at: ask.at
                }),
            )
            .await?;
        let view = self.view_for(caller, &choice, WaitPolicy::Usual).await?;
        run_blocking(move || {
            let (mut entities, mut relations) = (BTreeMap::new(), Vec::new());
            choice.each(&view, |seen, _, facts| {
                for name in facts.labels().all_entities() {
                    let entity =
                        entities
                            .entry(name.to_lowercase())
                            .or_insert_with(|| MemoryEntity {
                                name: name.clone(),
                                memories: Vec::new(),
                            });
                    if entity.memories.len() < MEMORIES_MAX
                        && entity.memories.last() != Some(&seen.path())
                    {
                        entity.memories.push(seen.path());
                    }
                }
                relations.extend(facts.labels().relations.iter().map(|it| ToldRelation {
                    relation: it.clone(),
                    memory: seen.path(),
                }));
            });
            if let Some(entity) = ask.entity {
                let near = near(entity.to_lowercase(), depth, &relations);
                entities.retain(|name, _| near.contains(name));
                relations.retain(|told| ends(told).iter().all(|end| near.contains(end)));
            }
            relations.sort_by_cached_key(ends);
            let truncated = entities.len().max(relations.len()) > LIMIT_MAX;
            relations.truncate(LIMIT_MAX);
            MemoryGraph {
                entities: entities.into_values().take(LIMIT_MAX).collect(),
                relations,
                truncated,
            }
        })
        .await
    }
}

fn ends(told: &ToldRelation) -> [String; 2] {
    [&told.relation.subject, &told.relation.object].map(|name| name.to_lowercase())
}

/// Returns the entities within `depth` relations of `entity`, following relations in both
/// directions.
fn near(entity: String, depth: usize, relations: &[ToldRelation]) -> BTreeSet<String> {
    let mut near = BTreeSet::from([entity]);
    for _ in 0..depth {
        let next: Vec<_> = relations
            .iter()
            .map(ends)
            .filter(|ends| ends.iter().any(|end| near.contains(end)))
            .flatten()
            .collect();
        near.extend(next);
    }
    near
}
