//! The graph of the entities and relations that memories mention. It is computed from the memories
//! for each request and is not stored.

use std::collections::{BTreeMap, BTreeSet};

use nexus_api::{
    GetMemoryGraph, MemoryEntity, MemoryGraph, MemoryRelation, Recall, ToldRelation, ask,
};
use nexus_index::Rows;
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::index::{File, Key, View, WaitPolicy};
use crate::note::Facts;
use crate::search::LIMIT_MAX;
use crate::{Knowledge, Requester, bounded};

const MEMORIES_MAX: usize = 20;
/// The maximum number of memories from which a graph is drawn.
const READ_MAX: usize = 20_000;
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
        let recall = ask!(Recall {
            scope: ask.scope,
            at: ask.at
        });
        if self.has_none_for_guest(caller, &recall).await? {
            return Ok(MemoryGraph {
                entities: Vec::new(),
                relations: Vec::new(),
                truncated: false,
            });
        }
        let choice = self.choice(caller, recall).await?;
        let mut view = self.view_for(caller, &choice, WaitPolicy::Usual).await?;
        self.index
            .blocking(move |index| {
                choice.apply(&mut view, index)?;
                let near = ask
                    .entity
                    .map(|entity| near(&view, &entity, depth))
                    .transpose()?;
                let is_near = |name: &String| {
                    near.as_ref()
                        .is_none_or(|near| near.contains(&name.to_lowercase()))
                };
                let memories = match &near {
                    Some(near) => memories_with(&view, near.iter().map(|name| Key::Entity(name)))?,
                    None => memories_with(&view, [Key::AnyEntity].into_iter())?,
                };
                let (mut entities, mut relations) = (BTreeMap::new(), Vec::new());
                for (facts, path) in &memories {
                    for name in facts.labels().all_entities().filter(|name| is_near(name)) {
                        let entity =
                            entities
                                .entry(name.to_lowercase())
                                .or_insert_with(|| MemoryEntity {
                                    name: name.clone(),
                                    memories: Vec::new(),
                                });
                        if entity.memories.len() < MEMORIES_MAX
                            && entity.memories.last() != Some(path)
                        {
                            entity.memories.push(path.clone());
                        }
                    }
                    let told = facts
                        .labels()
                        .relations
                        .iter()
                        .filter(|it| is_near(&it.subject) && is_near(&it.object));
                    relations.extend(told.map(|it| ToldRelation {
                        relation: it.clone(),
                        memory: path.clone(),
                    }));
                }
                relations.sort_by_cached_key(|told| ends(&told.relation));
                let truncated =
                    entities.len().max(relations.len()) > LIMIT_MAX || memories.len() == READ_MAX;
                relations.truncate(LIMIT_MAX);
                Ok(MemoryGraph {
                    entities: entities.into_values().take(LIMIT_MAX).collect(),
                    relations,
                    truncated,
                })
            })
            .await
    }
}

fn ends(relation: &MemoryRelation) -> [String; 2] {
    [&relation.subject, &relation.object].map(|name| name.to_lowercase())
}

/// Returns the attributes and the paths of the memories that have one of the keys.
fn memories_with<'k>(
    view: &View,
    keys: impl Iterator<Item = Key<'k>>,
) -> Result<Vec<(Facts, String)>> {
    let texts = Rows::union(
        keys.map(|key| view.texts.with(&key.bytes()))
            .collect::<Result<_>>()?,
    );
    let files = File::some_of(&view.files_with(&texts)?, READ_MAX)?.into_iter();
    files
        .map(|file| Ok((view.content_of(&file)?.facts()?, file.path)))
        .collect()
}

/// Returns the entities within `depth` relations of `entity`, following relations in both
/// directions. It stops once there are more than a response can hold.
fn near(view: &View, entity: &str, depth: usize) -> Result<BTreeSet<String>> {
    let mut newest = BTreeSet::from([entity.to_lowercase()]);
    let mut near = newest.clone();
    for _ in 0..depth {
        let memories = memories_with(view, newest.iter().map(|name| Key::Entity(name)))?;
        let relations = memories
            .iter()
            .flat_map(|(facts, _)| &facts.labels().relations)
            .map(ends);
        let reached = relations
            .filter(|ends| ends.iter().any(|end| newest.contains(end)))
            .flatten();
        newest = reached
            .filter(|name| near.len() <= LIMIT_MAX && near.insert(name.clone()))
            .collect();
    }
    Ok(near)
}
