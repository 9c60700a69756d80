//! The fake server's objects and the operations that change them.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;

/// The bucket's objects, keyed by name in listing order.
#[derive(Default)]
pub(super) struct Objects {
    all: BTreeMap<String, Object>,
    changes: i64,
    /// The name of an object that is protected from all changes.
    pub(super) protected: Option<String>,
}

#[derive(Clone)]
pub(super) struct Object {
    pub(super) name: String,
    pub(super) bytes: Bytes,
    pub(super) generation: i64,
    pub(super) metadata: HashMap<String, String>,
}

/// The reason that a request was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refused {
    Missing,
    Precondition,
}

impl Object {
    pub(super) fn crc32c(&self) -> u32 {
        crc32c::crc32c(&self.bytes)
    }

    /// Returns the creation time in seconds. The fake clock advances by one second for each change.
    pub(super) fn created(&self) -> i64 {
        1_700_000_000 + self.generation
    }
}

impl Objects {
    pub(super) fn get(&self, name: &str, generation: Option<i64>) -> Result<&Object, Refused> {
        let found = self.all.get(name).ok_or(Refused::Missing)?;
        let fits = generation.is_none_or(|generation| generation == found.generation);
        fits.then_some(found).ok_or(Refused::Missing)
    }

    pub(super) fn check(&self, name: &str, expected: Option<i64>) -> Result<(), Refused> {
        let there = self.all.get(name).map_or(0, |object| object.generation);
        let fits = expected.is_none_or(|expected| expected == there);
        let fits = fits && self.protected.as_deref() != Some(name);
        fits.then_some(()).ok_or(Refused::Precondition)
    }

    pub(super) fn put(
        &mut self,
        name: &str,
        bytes: Bytes,
        metadata: HashMap<String, String>,
        expected: Option<i64>,
    ) -> Result<Object, Refused> {
        self.check(name, expected)?;
        self.changes += 1;
        let object = Object {
            name: name.to_owned(),
            bytes,
            generation: self.changes,
            metadata,
        };
        self.all.insert(name.to_owned(), object.clone());
        Ok(object)
    }

    pub(super) fn delete(&mut self, name: &str, expected: Option<i64>) -> Result<(), Refused> {
        self.get(name, None)?;
        self.check(name, expected)?;
        self.all.remove(name);
        Ok(())
    }

    /// All from a name on.
    pub(super) fn from(&self, name: &str) -> impl Iterator<Item = &Object> {
        self.all.range(name.to_owned()..).map(|(_, object)| object)
    }
}
