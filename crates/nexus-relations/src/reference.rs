//! A naive reference evaluator that tests compare the engine with. It recomputes every set of
//! subjects until it reaches a fixpoint, and shares only the parser with the engine.

use std::collections::{BTreeMap, BTreeSet};

use crate::schema::read;
use crate::schema::written::{Expression, SchemaAst};
use crate::{EVERYONE, Object, Subject, Tuple};

pub(crate) mod compare;
mod generate;
pub(crate) mod properties;
pub(crate) mod random;

type Subjects = BTreeSet<Subject>;
/// The subjects that have each relation and permission on each object.
type Sets = BTreeMap<(Object, String), Subjects>;

pub(crate) struct Reference {
    written: SchemaAst,
    tuples: Vec<Tuple>,
    objects: BTreeSet<Object>,
    sets: Sets,
}

impl Reference {
    /// Computes the sets for these tuples, treating all as valid. `others` are objects that are
    /// queried but appear in no tuple.
    pub(crate) fn new(schema: &str, tuples: &[Tuple], others: &[Object]) -> Self {
        let ends = tuples
            .iter()
            .flat_map(|tuple| [&tuple.object, &tuple.subject.object]);
        let objects = ends.chain(others).filter(|object| object.id != EVERYONE);
        let mut reference = Self {
            written: read(schema).expect("the schema was accepted"),
            tuples: tuples.to_vec(),
            objects: objects.cloned().collect(),
            sets: Sets::new(),
        };
        // The alternating fixpoint (Van Gelder): the excluded sets are alternately underestimated
        // and overestimated until they converge, in whatever order exclusions depend on each other.
        loop {
            let too_many = reference.grow(&reference.sets);
            let sets = reference.grow(&too_many);
            if sets == reference.sets {
                assert_eq!(sets, too_many, "a stratified schema has one answer");
                return reference;
            }
            reference.sets = sets;
        }
    }

    pub(crate) fn has(&self, object: &Object, permission: &str, subject: &Subject) -> bool {
        let set = self.sets.get(&(object.clone(), permission.to_owned()));
        set.is_some_and(|set| set.contains(subject))
    }

    /// Returns the least fixpoint, taking the members of excluded sets from `excluded`.
    fn grow(&self, excluded: &Sets) -> Sets {
        let mut sets = Sets::new();
        loop {
            let mut next = Sets::new();
            for definition in &self.written.definitions {
                for object in self
                    .objects
                    .iter()
                    .filter(|object| object.kind == definition.name.text)
                {
                    for member in &definition.members {
                        let name = &member.name.text;
                        let mut set = self.value(object, name, &member.value, &sets, excluded);
                        let relation = Some(name.clone());
                        set.insert(Subject {
                            object: object.clone(),
                            relation,
                        });
                        next.insert((object.clone(), name.clone()), set);
                    }
                }
            }
            if next == sets {
                return sets;
            }
            sets = next;
        }
    }

    fn value(
        &self,
        object: &Object,
        name: &str,
        value: &Expression,
        sets: &Sets,
        excluded: &Sets,
    ) -> Subjects {
        let part = |value: &Expression| self.value(object, name, value, sets, excluded);
        match value {
            Expression::Nobody => Subjects::new(),
            Expression::Itself => Subjects::from([object.clone().into()]),
            Expression::Direct => self
                .written_to(object, name)
                .flat_map(|subject| self.meant(subject, sets))
                .collect(),
            Expression::Named(other) => members(sets, object, &other.text),
            Expression::Arrow { over, target, all } => {
                let ends = self.written_to(object, &over.text);
                let ends = ends.map(|subject| members(sets, &subject.object, &target.text));
                if *all {
                    ends.reduce(|one, other| &one & &other).unwrap_or_default()
                } else {
                    ends.flatten().collect()
                }
            }
            Expression::Union(parts) => parts.iter().flat_map(part).collect(),
            Expression::Intersection(parts) => parts
                .iter()
                .map(part)
                .reduce(|one, other| &one & &other)
                .unwrap_or_default(),
            Expression::Exclusion(from, what) => {
                &part(from) - &self.value(object, name, what, excluded, sets)
            }
        }
    }

    fn written_to<'a>(
        &'a self,
        object: &'a Object,
        relation: &'a str,
    ) -> impl Iterator<Item = &'a Subject> {
        let tuples = self
            .tuples
            .iter()
            .filter(move |tuple| tuple.object == *object && tuple.relation == relation);
        tuples.map(|tuple| &tuple.subject)
    }

    fn meant(&self, subject: &Subject, sets: &Sets) -> Subjects {
        if let Some(relation) = &subject.relation {
            return members(sets, &subject.object, relation);
        }
        let is_meant = |object: &&Object| match subject.object.id.as_str() {
            EVERYONE => object.kind == subject.object.kind,
            _ => **object == subject.object,
        };
        self.objects
            .iter()
            .filter(is_meant)
            .cloned()
            .map(Subject::from)
            .collect()
    }
}

fn members(sets: &Sets, object: &Object, name: &str) -> Subjects {
    sets.get(&(object.clone(), name.to_owned()))
        .cloned()
        .unwrap_or_default()
}
