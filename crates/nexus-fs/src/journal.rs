//! The journal of a zone: how far the work of services has come.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Durability, Freshness, KeyRange, Op, Result, Scan};
use nexus_macros::compile_once;
use nexus_tree::journal::{Note, key};

use crate::session::Session;
use crate::tree::Tree;

/// Named values without history, which can be committed with a change of files: see [`Session::noting`]. Nobody's rights are
/// asked, and each entry has one writer.
#[derive(Clone)]
pub struct Journal(pub(crate) Arc<Tree>);

/// Changes of a journal that are made together.
#[derive(Default)]
pub struct JournalEdits(Vec<Op>);

impl JournalEdits {
    /// Sets an entry.
    pub fn put(&mut self, name: &str, value: Bytes) {
        self.0.push(Op::Put(key(name), value));
    }

    /// Removes one.
    pub fn remove(&mut self, name: &str) {
        self.0.push(Op::Delete(key(name)));
    }

    /// Removes those whose names begin so.
    pub fn remove_all(&mut self, prefix: &str) {
        self.0.push(Op::DeleteRange(KeyRange::prefix(key(prefix))));
    }

    /// Whether it changes nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The errors of each method are the metastore's.
#[compile_once]
impl Journal {
    /// An entry.
    pub async fn get(&self, name: &str) -> Result<Option<Bytes>> {
        let found = self
            .0
            .metastore
            .get(&key(name), Freshness::Linearizable)
            .await?;
        Ok(found.map(|value| value.bytes))
    }

    /// Some of the entries whose names begin with `prefix`, each with the rest of its name: the last ones, up to `limit`,
    /// from the last to the first, of those before the rest `before`. None only at the end.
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
            .map(|entry| crate::service_rows::named(entry, &start));
        Ok(named.map(|entry| (entry.name, entry.value)).collect())
    }

    /// All of those, from the first to the last.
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

    /// Makes all edits or none.
    pub async fn commit(
        &self,
        JournalEdits(ops): JournalEdits,
        durability: Durability,
    ) -> Result<()> {
        self.0.commit_rows(vec![], ops, durability).await.map(drop)
    }
}

impl Session {
    /// The same caller, for one change of contents, names or metadata, one batch or one merge, whose commit also writes this
    /// entry of the journal. If the entry is there, the change is a `Conflict`. What takes several commits, as moving a tree in
    /// a mounted store does, writes none.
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
