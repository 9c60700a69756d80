//! Permissions on files: the default schema, and a fast way to ask it.
//!
//! A question brings its *chain*: the inode numbers from the root down to the file. So no parent is stored, a file that
//! nobody shared costs nothing, and a move changes nothing here.

use nexus_kernel::{Result, Revision, Timestamp};

use crate::engine::{Change, Engine};
use crate::page::{Page, Paging};
use crate::tuple::{Object, Tuple};

mod by_inode;
mod groups;
mod holders;
mod index;
mod loader;
mod marks;
mod model;
mod rights;

use index::Index;
pub use loader::Loader;
pub use model::{Access, FILES_SCHEMA, Principal};
pub use rights::Rights;

/// An [`Engine`] with [`FILES_SCHEMA`] and the zone's own definitions, and an index that changes with it.
///
/// ```
/// use nexus_kernel::{Revision, Timestamp};
/// use nexus_relations::{Access, Change, Files, Principal};
///
/// let mut files = Files::new("")?;
/// files.apply(Revision(1), &[Change::Write("file:7#editor@user:ann".parse()?)])?;
/// let ann = files.rights(Principal::User("ann"), Timestamp::EPOCH);
/// assert_eq!(ann.access(&[1, 7, 42]), Access::Edit);
/// assert_eq!(ann.access(&[1, 8]), Access::None);
/// # Ok::<(), nexus_kernel::Error>(())
/// ```
#[derive(Debug)]
pub struct Files {
    engine: Engine,
    index: Index,
}

impl Files {
    /// Without relationships. `definitions` are the zone's own, in either language, and may be empty.
    ///
    /// # Errors
    ///
    /// As [`Schema::parse`](crate::Schema::parse), and `InvalidArgument` if they redefine a type of the default schema or
    /// rest on a permission of a file.
    pub fn new(definitions: &str) -> Result<Self> {
        let engine = Engine::new(model::schema(definitions)?);
        let index = Index::of(&engine);
        Ok(Self { engine, index })
    }

    /// For reading tuples, and for questions about groups and the zone's own types. It refuses questions about the
    /// permissions of a file, which need a chain.
    #[must_use]
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// The zone's own definitions, as they were given.
    #[must_use]
    pub fn definitions(&self) -> &str {
        self.engine.schema().source()
    }

    /// As [`Engine::set_budget`].
    pub fn set_budget(&mut self, steps: u64) {
        self.engine.set_budget(steps);
    }

    /// Whether [`Files::apply`] would take this batch next.
    ///
    /// # Errors
    ///
    /// As [`Engine::validate`], and `InvalidArgument` for a `parent`, a `stop` that leads to another file, or a file whose
    /// id is no inode number.
    pub fn validate(&self, changes: &[Change]) -> Result<()> {
        changes
            .iter()
            .map(Change::tuple)
            .try_for_each(model::check)?;
        self.engine.validate(changes)
    }

    /// Applies a batch that was committed at `revision`: all of it, or nothing.
    ///
    /// # Errors
    ///
    /// As [`Files::validate`] and [`Engine::apply`].
    pub fn apply(&mut self, revision: Revision, changes: &[Change]) -> Result<()> {
        changes
            .iter()
            .map(Change::tuple)
            .try_for_each(model::check)?;
        self.engine.apply(revision, changes)?;
        for change in changes {
            self.note(change.tuple());
        }
        Ok(())
    }

    /// As [`Engine::load`].
    ///
    /// # Errors
    ///
    /// As [`Files::validate`].
    pub fn load(&mut self, tuple: &Tuple, revision: Revision) -> Result<()> {
        model::check(tuple)?;
        let link = self.engine.load_link(tuple, revision)?;
        self.index.note(self.engine.store(), link);
        Ok(())
    }

    /// Whether [`Files::set_definitions`] would take these next.
    ///
    /// # Errors
    ///
    /// As [`Files::new`] and [`Engine::validate_schema`].
    pub fn validate_definitions(&self, definitions: &str) -> Result<()> {
        self.engine.validate_schema(&model::schema(definitions)?)
    }

    /// Replaces the zone's own definitions.
    ///
    /// # Errors
    ///
    /// As [`Files::new`] and [`Engine::set_schema`].
    pub fn set_definitions(&mut self, revision: Revision, definitions: &str) -> Result<()> {
        self.engine
            .set_schema(revision, model::schema(definitions)?)?;
        self.index = Index::of(&self.engine);
        Ok(())
    }

    /// What somebody may do at a moment. One whom no relationship names has what is public.
    #[must_use]
    pub fn rights(&self, who: Principal<'_>, now: Timestamp) -> Rights<'_> {
        Rights::new(&self.engine, &self.index, who, now)
    }

    /// The grants and denials in force at a chain, and the stop that ends inheritance; nearest first.
    #[must_use]
    pub fn grants(&self, chain: &[u64], now: Timestamp) -> Vec<Tuple> {
        let edges = holders::in_force(self.engine.store(), &self.index, chain, now).into_iter();
        edges
            .map(|(file, edge)| self.engine.tuple(file, edge))
            .collect()
    }

    /// The inodes at which inheritance stops.
    #[doc(hidden)]
    pub fn stops(&self) -> impl Iterator<Item = u64> {
        self.index.stops.iter().copied()
    }

    /// The users and agents who have access at a chain, directly or through groups, sorted. What is public has `user:*`
    /// or `agent:*` among them; only then are the denied listed, with [`Access::None`].
    ///
    /// # Errors
    ///
    /// `LimitExceeded` if the groups are larger than the budget, `InvalidArgument` for a limit of 0.
    pub fn who(
        &self,
        chain: &[u64],
        now: Timestamp,
        paging: Paging<'_>,
    ) -> Result<Page<(Object, Access)>> {
        holders::list(&self.engine, &self.index, chain, now, paging)
    }

    fn note(&mut self, changed: &Tuple) {
        if let Some(link) = self.engine.link(changed) {
            self.index.note(self.engine.store(), link);
        }
    }
}

#[cfg(test)]
mod tests;
