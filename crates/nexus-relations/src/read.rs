//! Reads the stored relationships that match a filter, without evaluating permissions.

use std::collections::BTreeMap;

use nexus_kernel::{Error, Result, Revision, Timestamp};

use crate::engine::Engine;
use crate::page::{Page, Paging};
use crate::store::{Edge, ObjectId};
use crate::tuple::Tuple;

/// Selects the relationships that match every field that is set.
///
/// If both the type and the id of the object or of the subject are set, only its relationships are
/// scanned. Otherwise each page scans all relationships.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Filter<'a> {
    /// The type of the object.
    pub object_kind: Option<&'a str>,
    /// The id of the object.
    pub object_id: Option<&'a str>,
    /// The relation.
    pub relation: Option<&'a str>,
    /// The type of the subject.
    pub subject_kind: Option<&'a str>,
    /// The id of the subject. `*` matches wildcard relationships.
    pub subject_id: Option<&'a str>,
    /// The relation after the subject's `#`. An empty string matches subjects without one.
    pub subject_relation: Option<&'a str>,
    /// Selects only relationships that have expired by this time.
    pub expired_at: Option<Timestamp>,
}

/// The sort key of a relationship: its names, in the order in which they are written.
type Key<'a> = [&'a str; 6];

type Edges<'a> = Box<dyn Iterator<Item = (ObjectId, &'a Edge)> + 'a>;

impl Filter<'_> {
    fn matches(&self, key: Key<'_>) -> bool {
        let wanted = [
            self.object_kind,
            self.object_id,
            self.relation,
            self.subject_kind,
            self.subject_id,
            self.subject_relation,
        ];
        let mut pairs = wanted.into_iter().zip(key);
        pairs.all(|(wanted, name)| wanted.is_none_or(|wanted| wanted == name))
    }
}

impl Engine {
    /// Returns relationships sorted by object, relation and subject, each with the revision that
    /// wrote it. Expired relationships are included until they are deleted.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for an undefined type or relation, a limit of 0, or an invalid cursor.
    pub fn read(&self, filter: &Filter<'_>, paging: Paging<'_>) -> Result<Page<(Tuple, Revision)>> {
        paging.check()?;
        let after = paging.after.map(read_cursor).transpose()?;
        let (mut first, mut is_cut) = (BTreeMap::new(), false);
        for (object, edge) in self.edges_for(filter)? {
            let key = self.key(object, edge);
            let still_counts = |moment| self.store().counts(edge, moment);
            if Some(key) <= after
                || !filter.matches(key)
                || filter.expired_at.is_some_and(still_counts)
            {
                continue;
            }
            if is_cut && first.keys().next_back() < Some(&key) {
                continue;
            }
            first.insert(key, (object, edge));
            if first.len() > paging.limit {
                first.pop_last();
                is_cut = true;
            }
        }
        let last = first.keys().next_back().filter(|_| is_cut);
        let next = last.map(|key| key.join(":"));
        let items = first
            .into_values()
            .map(|(object, edge)| (self.tuple(object, edge), edge.revision()))
            .collect();
        Ok(Page { items, next })
    }

    /// Returns the tuples that must be tested against a filter.
    fn edges_for(&self, filter: &Filter<'_>) -> Result<Edges<'_>> {
        let store = self.store();
        let find = |kind: Option<&str>, id: Option<&str>, relation| -> Result<_> {
            let Some(kind) = kind else { return Ok(None) };
            let (kind, _) = self.schema().subjects(kind, relation)?;
            Ok(id.map(|id| store.find(kind, id).unwrap_or(ObjectId::UNKNOWN)))
        };
        let holders = filter.subject_relation.filter(|name| !name.is_empty());
        let object = find(filter.object_kind, filter.object_id, filter.relation)?;
        let subject = find(filter.subject_kind, filter.subject_id, holders)?;
        Ok(match (object, subject) {
            (Some(object), _) => Box::new(store.all_edges(object).map(move |edge| (object, edge))),
            (None, Some(subject)) => Box::new(store.edges_into(subject, None)),
            (None, None) => Box::new(store.iter()),
        })
    }

    fn key(&self, object: ObjectId, edge: &Edge) -> Key<'_> {
        let (schema, store) = (self.schema(), self.store());
        let name = |rule| schema.rule(rule).name.as_str();
        [
            schema.kind_name(store.kind(object)),
            store.name(object),
            name(edge.relation),
            schema.kind_name(store.kind(edge.subject)),
            store.name(edge.subject),
            edge.holders.rule().map_or("", name),
        ]
    }
}

fn read_cursor(cursor: &str) -> Result<Key<'_>> {
    let names: Vec<&str> = cursor.split(':').collect();
    names.try_into().map_err(|_| {
        let message =
            "invalid cursor; pass the cursor of the previous page of relationships, or none";
        Error::invalid(message).with("cursor", cursor)
    })
}
