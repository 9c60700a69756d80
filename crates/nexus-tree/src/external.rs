//! Directories whose names and contents another store has, and what the tree asks of who knows it.

use std::ops::Range;

use async_trait::async_trait;
use nexus_kernel::{ByteStream, Op, Result};
use nexus_service_api::Context;

use crate::records::{ExternalRecord, InodeRecord, ManifestPage};

/// Who knows the stores that are mounted.
#[async_trait]
pub trait External: Send + Sync {
    /// Whether there are any, so that it costs nothing where there are none.
    fn has_any(&self) -> bool;

    /// Whether a directory is in a mounted store.
    fn holds(&self, dir: u64) -> bool;

    /// Makes sure that a name of such a directory is as its store has it.
    ///
    /// # Errors
    ///
    /// Those of the store.
    async fn freshen(&self, dir: u64, name: &str) -> Result<()>;

    /// Whether the names of a directory are as its store has them, up to `last` or all there are. If
    /// not, more of them are afterwards. `again` when the same look at them goes on.
    ///
    /// # Errors
    ///
    /// Those of the store.
    async fn reaches(&self, dir: u64, last: Option<&str>, again: bool) -> Result<bool>;

    /// Reads a range of an object that must still be the one that was noted.
    ///
    /// # Errors
    ///
    /// `NotFound` if the store has another by now; those of the store.
    async fn read(&self, object: &ExternalRecord, range: Range<u64>) -> Result<ByteStream>;

    /// Does in the stores what a transaction is about to commit.
    ///
    /// # Errors
    ///
    /// `Conflict` if a store has something else there than the transaction goes by, `Unsupported` for
    /// what a store cannot hold; those of the stores.
    async fn carry_out(&self, by: &Context, changes: &[NameChange<'_>]) -> Result<Carried>;
}

/// A name that leads to something else after a transaction, or to another content.
#[derive(Debug)]
pub struct NameChange<'t> {
    pub parent: u64,
    pub name: String,
    pub before: Option<Named>,
    pub now: Option<Named>,
    /// The chunks of its content, if only this transaction has the list of them.
    pub chunks: Option<&'t [(u64, ManifestPage)]>,
}

/// What a name leads to.
#[derive(Clone, Debug)]
pub struct Named {
    pub ino: u64,
    /// Made by this transaction.
    pub is_new: bool,
    /// It is there after the transaction, too.
    pub stays: bool,
    /// None of a directory that the transaction did not have to read.
    pub record: Option<InodeRecord>,
}

/// What came of it.
#[derive(Default)]
pub struct Carried {
    /// What inodes are in a store from now on.
    pub records: Vec<(u64, ExternalRecord)>,
    /// What the transaction goes by has changed: it has to begin anew.
    pub again: bool,
    /// To be committed with it.
    pub ops: Vec<Op>,
    /// Kept until the transaction has its answer.
    pub held: Option<Box<dyn Held>>,
}

/// What stores have and the zone has not yet. It is just dropped if the commit fails or is given up.
pub trait Held: Send + Sync {
    /// The zone has it, too.
    fn committed(self: Box<Self>);
}
