//! The [`Engine`], which holds a schema and its relationships. It validates and applies changes,
//! and translates between names and the numeric ids that the store uses.

use nexus_kernel::{Error, Result, Revision};

use crate::budget::{Budget, STEPS_MAX};
use crate::graph::{Graph, Unknown};
use crate::schema::{KindId, Names, RuleId, Schema};
use crate::store::{Edge, Holders, Link, ObjectId, Store, Traits};
use crate::tuple::{Condition, EVERYONE, Object, Subject, Tuple};

/// One change in a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a relationship, or replaces the condition and expiry of an existing one.
    Write(Tuple),
    /// Deletes a relationship, whatever its condition and expiry. Deleting a relationship that does
    /// not exist is not an error.
    Delete(Tuple),
}

impl Change {
    /// Returns the relationship that is written or deleted.
    #[must_use]
    pub fn tuple(&self) -> &Tuple {
        match self {
            Self::Write(tuple) | Self::Delete(tuple) => tuple,
        }
    }
}

/// The schema and relationships of a zone, held in memory for permission queries.
#[derive(Debug)]
pub struct Engine {
    schema: Schema,
    store: Store,
    revision: Revision,
    steps: u64,
}

impl Engine {
    /// Creates an engine without relationships.
    #[must_use]
    pub fn new(schema: Schema) -> Self {
        Self {
            schema,
            store: Store::default(),
            revision: Revision::ZERO,
            steps: STEPS_MAX,
        }
    }

    /// Returns the schema that relationships are validated against.
    #[must_use]
    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    /// Returns the revision of the latest applied change.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the number of relationships, including expired ones.
    #[must_use]
    pub fn len(&self) -> usize {
        self.store.len()
    }

    /// Returns whether there are no relationships.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Sets how many steps one check or one page of a list may take. The default is [`STEPS_MAX`].
    pub fn set_budget(&mut self, steps: u64) {
        self.steps = steps;
    }

    /// Checks that [`Engine::apply`] would accept this batch next. Call this before committing the
    /// batch.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the schema does not allow a written relationship, or lacks the relation
    /// of a deleted one, so that a misspelt revocation cannot appear to succeed. `LimitExceeded` if
    /// there are too many objects.
    pub fn validate(&self, changes: &[Change]) -> Result<()> {
        let (mut objects, mut bytes) = (0, 0);
        for change in changes {
            match change {
                Change::Write(tuple) => {
                    self.schema.allows(tuple)?;
                    objects += 2;
                    bytes += tuple.object.id.len() + tuple.subject.object.id.len();
                }
                Change::Delete(tuple) => {
                    let names = self.schema.names(tuple);
                    names.map_err(|error| error.with("relationship", tuple))?;
                }
            }
        }
        self.store.check_room(objects, bytes)
    }

    /// Applies a batch that was committed at `revision`. If any change is rejected, nothing is
    /// applied. If a relationship is changed twice, the later change wins.
    ///
    /// # Errors
    ///
    /// As [`Engine::validate`], and `Conflict` if the engine has seen a later revision.
    pub fn apply(&mut self, revision: Revision, changes: &[Change]) -> Result<()> {
        self.check_order(revision)?;
        self.validate(changes)?;
        for change in changes {
            match change {
                Change::Write(tuple) => {
                    self.write(tuple, &self.schema.names(tuple)?, revision);
                }
                Change::Delete(tuple) => self.delete(tuple),
            }
        }
        self.revision = revision;
        Ok(())
    }

    /// Adds a relationship that was stored at `revision`. Use this to fill a new engine, in any
    /// order.
    ///
    /// # Errors
    ///
    /// As [`Engine::validate`].
    pub fn load(&mut self, tuple: &Tuple, revision: Revision) -> Result<()> {
        self.load_link(tuple, revision).map(drop)
    }

    /// Like [`Engine::load`], but returns the numeric form of the tuple.
    pub(crate) fn load_link(&mut self, tuple: &Tuple, revision: Revision) -> Result<Link> {
        let names = self.schema.allowed_names(tuple)?;
        let bytes = tuple.object.id.len() + tuple.subject.object.id.len();
        self.store.check_room(2, bytes)?;
        self.revision = self.revision.max(revision);
        Ok(self.write(tuple, &names, revision))
    }

    /// Checks that [`Engine::set_schema`] would accept this schema next. Call this before
    /// committing the schema.
    ///
    /// # Errors
    ///
    /// `Conflict` if the schema does not allow some stored relationships, including expired ones.
    /// The error gives their count, one example and the reason.
    pub fn validate_schema(&self, schema: &Schema) -> Result<()> {
        let mut misfits = self
            .tuples()
            .filter_map(|(tuple, _)| Some((schema.allows(&tuple).err()?, tuple)));
        let Some((why, tuple)) = misfits.next() else {
            return Ok(());
        };
        let message = "the new schema does not allow some stored relationships; delete them first, or \
             keep the definitions that they use";
        let error = Error::conflict(message).with("count", 1 + misfits.count());
        Err(error
            .with("relationship", tuple)
            .with("reason", why.message()))
    }

    /// Replaces the schema. All relationships are reloaded, which takes as long as the initial
    /// load.
    ///
    /// # Errors
    ///
    /// As [`Engine::validate_schema`], and `Conflict` if the engine has seen a later revision. On
    /// error, nothing is changed.
    pub fn set_schema(&mut self, revision: Revision, schema: Schema) -> Result<()> {
        self.check_order(revision)?;
        self.validate_schema(&schema)?;
        let mut next = Self {
            schema,
            store: Store::default(),
            revision,
            ..*self
        };
        for (tuple, written) in self.tuples() {
            next.write(&tuple, &next.schema.names(&tuple)?, written);
        }
        *self = next;
        Ok(())
    }

    /// Returns all relationships in no particular order, each with the revision that wrote it.
    pub fn tuples(&self) -> impl Iterator<Item = (Tuple, Revision)> {
        let edges = self.store.iter();
        edges.map(|(object, edge)| (self.tuple(object, edge), edge.revision()))
    }

    fn check_order(&self, revision: Revision) -> Result<()> {
        if revision >= self.revision {
            return Ok(());
        }
        let message = "the engine has already applied a later revision; apply changes in revision \
             order";
        let error = Error::conflict(message).with("revision", revision);
        Err(error.with("newest", self.revision))
    }

    fn write(&mut self, tuple: &Tuple, names: &Names, revision: Revision) -> Link {
        let link = Link {
            object: self.store.number(names.object, &tuple.object.id),
            relation: names.relation,
            subject: self.store.number(names.subject, &tuple.subject.object.id),
            holders: names.holders,
        };
        let condition = tuple.condition.as_ref().and_then(|condition| {
            let caveat = self.schema.caveat_id(&condition.caveat)?;
            Some((caveat, condition.facts.clone()))
        });
        let expires = tuple.expires;
        let has_traits = expires.is_some() || condition.is_some();
        let traits = has_traits.then_some(Traits { expires, condition });
        self.store.insert(link, traits, revision);
        link
    }

    fn delete(&mut self, tuple: &Tuple) {
        if let Some(link) = self.link(tuple) {
            self.store.remove(link);
        }
    }

    /// Returns the numeric form of a tuple, or `None` if one of its names has no id.
    pub(crate) fn link(&self, tuple: &Tuple) -> Option<Link> {
        let names = self.schema.names(tuple).ok()?;
        Some(Link {
            object: self.store.find(names.object, &tuple.object.id)?,
            relation: names.relation,
            subject: self.store.find(names.subject, &tuple.subject.object.id)?,
            holders: names.holders,
        })
    }

    pub(crate) fn tuple(&self, object: ObjectId, edge: &Edge) -> Tuple {
        Tuple {
            object: self.object(object),
            relation: self.schema.rule(edge.relation).name.clone(),
            subject: self.subject(self.object(edge.subject), edge.holders),
            condition: self.store.condition(edge).map(|(caveat, facts)| Condition {
                caveat: self.schema.caveat(*caveat).name.clone(),
                facts: facts.clone(),
            }),
            expires: self.store.expires(edge),
        }
    }

    pub(crate) fn object(&self, id: ObjectId) -> Object {
        Object::new(
            self.schema.kind_name(self.store.kind(id)),
            self.store.name(id),
        )
    }

    pub(crate) fn subject(&self, object: Object, holders: Holders) -> Subject {
        let relation = holders
            .rule()
            .map(|rule| self.schema.rule(rule).name.clone());
        Subject { object, relation }
    }

    /// Resolves a type and one of its permissions to their ids.
    pub(crate) fn permission(&self, kind: &str, name: &str) -> Result<(KindId, RuleId)> {
        let kind = self.schema.kind(kind)?;
        let rule = self.schema.rule_id(kind, name)?;
        if self.schema.needs_chain(rule) {
            let message = "a permission on a file depends on the directories above it; check it by \
                 the file's path";
            return Err(Error::invalid(message).with("permission", name));
        }
        Ok((kind, rule))
    }

    /// Resolves an object and one of its permissions to their ids.
    pub(crate) fn unknown(&self, object: &Object, permission: &str) -> Result<Unknown> {
        let (kind, rule) = self.permission(&object.kind, permission)?;
        if object.id == EVERYONE {
            let message = "a check needs one specific object, not a wildcard; name one, or list all \
                 objects";
            return Err(Error::invalid(message).with("object", object));
        }
        let number = self.store.find(kind, &object.id);
        Ok((number.unwrap_or(ObjectId::UNKNOWN_TOO), rule))
    }

    pub(crate) fn budget(&self) -> Budget {
        Budget::of(self.steps)
    }

    pub(crate) fn graph(&self) -> Graph<'_> {
        let (schema, store) = (&self.schema, &self.store);
        Graph { schema, store }
    }

    pub(crate) fn store(&self) -> &Store {
        &self.store
    }

    pub(crate) fn store_mut(&mut self) -> &mut Store {
        &mut self.store
    }
}

#[cfg(test)]
mod tests;
