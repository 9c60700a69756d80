//! Progress records: named values in which services, such as workflows, record how far their work
//! has come.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Durability, Freshness, KeyRange, Op, Result, Scan};
use nexus_macros::compile_once;
use nexus_tree::journal::{Note, key};

use crate::session::Session;
use crate::tree::Tree;

/// A zone's progress records: named values without history, which can be committed atomically with
/// a change to files (see [`Session::noting`]). No permissions are checked, and each entry must
/// have only one writer.
#[derive(Clone)]
pub struct ProgressRecords(pub(crate) Arc<Tree>);

/// A set of changes to a [`ProgressRecords`] that are committed together.
#[derive(Default)]
pub struct ProgressEdits(Vec<Op>);

impl ProgressEdits {
    /// Sets an entry.
    pub fn put(&mut self, name: &str, value: Bytes) {
        self.0.push(Op::Put(key(name), value));
    }

    /// Removes an entry.
    pub fn remove(&mut self, name: &str) {
        self.0.push(Op::Delete(key(name)));
    }

    /// Removes all entries whose names start with `prefix`.
    pub fn remove_all(&mut self, prefix: &str) {
        self.0.push(Op::DeleteRange(KeyRange::prefix(key(prefix))));
    }

    /// Returns whether there are no changes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Every method can fail with an error from the metastore.
#[compile_once]
impl ProgressRecords {
    /// Returns the value of an entry.
    pub async fn get(&self, name: &str) -> Result<Option<Bytes>> {
        let found = self
            .0
            .metastore
            .get(&key(name), Freshness::Linearizable)
            .await?;
        Ok(found.map(|value| value.bytes))
    }

    /// Returns up to `limit` entries whose names start with `prefix`, in descending order, with the
    /// prefix removed from their names. If `before` is given, only names that sort before it
    /// (without the prefix) are returned. The result is empty only when no entries are left.
    pub async fn last(
        &self,
        prefix: &str,
        before: Option<&str>,
        limit: usize,
    ) -> Result<Vec<(String, Bytes)>> {
        let start = key(prefix);
        let mut range = KeyRange::prefix(start.clone());
        if let Some(before) = before {
            range.end = key(&format!("{prefix}{before}"));
        }
        let scan = Scan::backward(range, limit);
        let page = self.0.scan(scan).await?;
        let named = page
            .entries
            .into_iter()
            .map(|entry| crate::services::service_rows::named(entry, &start));
        Ok(named.map(|entry| (entry.name, entry.value)).collect())
    }

    /// Returns all entries whose names start with `prefix`, in ascending order, without the prefix.
    pub async fn all(&self, prefix: &str) -> Result<Vec<(String, Bytes)>> {
        let mut all: Vec<(String, Bytes)> = Vec::new();
        loop {
            let before = all.last().map(|(name, _)| name.as_str());
            let page = self.last(prefix, before, 1_000).await?;
            if page.is_empty() {
                all.reverse();
                return Ok(all);
            }
            all.extend(page);
        }
    }

    /// Commits the edits atomically.
    pub async fn commit(
        &self,
        ProgressEdits(ops): ProgressEdits,
        durability: Durability,
    ) -> Result<()> {
        self.0.commit_rows(vec![], ops, durability).await.map(drop)
    }
}

impl Session {
    /// Returns a `Session` for the same caller whose commit also writes this [`ProgressRecords`]
    /// entry. Use it for one change of contents, names or metadata, one batch or one merge. If the
    /// entry already exists, the change fails with `Conflict`. An operation that takes several
    /// commits, such as moving a tree in an attached store, writes no entry.
    #[must_use]
    pub fn noting(&self, name: &str, value: Bytes) -> Self {
        Self {
            note: Some(Arc::new(Note {
                key: key(name),
                value,
            })),
            ..self.clone()
        }
    }
}
