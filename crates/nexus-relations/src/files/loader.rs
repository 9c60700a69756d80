//! Bulk loading of stored relationships, for opening a zone that has many of them.

use nexus_kernel::{Result, Revision};

use super::index::Index;
use super::{Files, model};
use crate::engine::Engine;
use crate::tuple::Tuple;

/// Builds [`Files`] from stored relationships. This is faster than [`Files::load`], because it
/// indexes them once, at the end.
#[derive(Debug)]
pub struct Loader(Engine);

impl Loader {
    /// Creates a loader with the zone's own definitions.
    ///
    /// # Errors
    ///
    /// As [`Files::new`].
    pub fn new(definitions: &str) -> Result<Self> {
        let mut engine = Engine::new(model::schema(definitions)?);
        engine.store_mut().begin_loading();
        Ok(Self(engine))
    }

    /// Adds a relationship that was stored at `revision`, in any order.
    ///
    /// # Errors
    ///
    /// As [`Files::validate`].
    pub fn load(&mut self, tuple: &Tuple, revision: Revision) -> Result<()> {
        model::check(tuple)?;
        self.0.load(tuple, revision)
    }

    /// Indexes the loaded relationships, which temporarily takes 16 more bytes for each.
    #[must_use]
    pub fn finish(self) -> Files {
        let Self(mut engine) = self;
        engine.store_mut().end_loading();
        let index = Index::of(&engine);
        Files { engine, index }
    }
}
