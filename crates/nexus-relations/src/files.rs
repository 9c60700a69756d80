//! File permissions: the default schema, and an index that makes checks against it fast.
//!
//! Each check supplies the file's *chain*, which is the list of inode numbers from the root down to
//! the file. Parent relationships are therefore not stored, an unshared file costs nothing, and
//! moving a file changes nothing here.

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

/// An [`Engine`] with [`FILES_SCHEMA`] and the zone's own definitions, plus an index that is
/// updated with every change.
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
    /// Creates an instance without relationships. `definitions` is the zone's own schema text, in
    /// SpiceDB's or OpenFGA's language, and may be empty.
    ///
    /// # Errors
    ///
    /// As [`Schema::parse`](crate::Schema::parse), and `InvalidArgument` if the definitions
    /// redefine a type of the default schema or depend on a file permission.
    pub fn new(definitions: &str) -> Result<Self> {
        let engine = Engine::new(model::schema(definitions)?);
        let index = Index::of(&engine);
        Ok(Self { engine, index })
    }

    /// Returns the engine, for reading tuples and for checks on groups and the zone's own types.
    /// The engine rejects checks of file permissions, which need a chain.
    #[must_use]
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Returns the zone's own definitions, as they were given.
    #[must_use]
    pub fn definitions(&self) -> &str {
        self.engine.schema().source()
    }

    /// Sets the step budget; see [`Engine::set_budget`].
    pub fn set_budget(&mut self, steps: u64) {
        self.engine.set_budget(steps);
    }

    /// Checks that [`Files::apply`] would accept this batch next.
    ///
    /// # Errors
    ///
    /// As [`Engine::validate`], and `InvalidArgument` for a `parent` relationship, a `stop` that
    /// points to another file, or a file id that is not an inode number.
    pub fn validate(&self, changes: &[Change]) -> Result<()> {
        changes
            .iter()
            .map(Change::tuple)
            .try_for_each(model::check)?;
        self.engine.validate(changes)
    }

    /// Atomically applies a batch that was committed at `revision`.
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

    /// Adds a stored relationship; see [`Engine::load`].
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

    /// Checks that [`Files::set_definitions`] would accept these definitions next.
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

    /// Returns the rights of a user or agent at a given time. A principal that no relationship
    /// names has only public access.
    #[must_use]
    pub fn rights(&self, who: Principal<'_>, now: Timestamp) -> Rights<'_> {
        Rights::new(&self.engine, &self.index, who, now)
    }

    /// Returns the rights that were granted directly to a group whose members are known elsewhere.
    /// Returns `None` if no relationship names the group.
    #[must_use]
    pub fn rights_of_group(&self, group: &str, now: Timestamp) -> Option<Rights<'_>> {
        Rights::of_group(&self.engine, &self.index, group, now)
    }

    /// Returns the grants and denials that apply to the last file of a chain, and the stop that
    /// ends inheritance, nearest first.
    #[must_use]
    pub fn grants(&self, chain: &[u64], now: Timestamp) -> Vec<Tuple> {
        let edges = holders::in_force(self.engine.store(), &self.index, chain, now).into_iter();
        edges
            .map(|(file, edge)| self.engine.tuple(file, edge))
            .collect()
    }

    /// Returns the inodes at which inheritance stops.
    #[doc(hidden)]
    pub fn stops(&self) -> impl Iterator<Item = u64> {
        self.index.stops.iter().copied()
    }

    /// Lists the users and agents that have access to the last file of a chain, directly or through
    /// groups, sorted. For a public file the list includes `user:*` or `agent:*`, and only then
    /// does it include denied principals, with [`Access::None`].
    ///
    /// # Errors
    ///
    /// `LimitExceeded` if expanding the groups exceeds the budget. `InvalidArgument` for a limit of
    /// 0.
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
