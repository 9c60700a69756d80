//! The objects of the bucket, and what changes them.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;

/// By name, in the order in which they are listed.
#[derive(Default)]
pub(super) struct Objects {
    all: BTreeMap<String, Object>,
    changes: i64,
    /// The name of an object that no change may touch.
    pub(super) protected: Option<String>,
}

#[derive(Clone)]
pub(super) struct Object {
    pub(super) name: String,
    pub(super) bytes: Bytes,
    pub(super) generation: i64,
    pub(super) metadata: HashMap<String, String>,
}

/// Why nothing was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refused {
    Missing,
    Precondition,
}

impl Object {
    pub(super) fn crc32c(&self) -> u32 {
        crc32c::crc32c(&self.bytes)
    }

    /// When it was made, in seconds: one change a second.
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
