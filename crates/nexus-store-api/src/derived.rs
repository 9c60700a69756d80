//! The [`DerivedStore`] trait, which stores data that is computed from file contents.

use async_trait::async_trait;
use nexus_kernel::Result;

/// Stores extracted texts, indexes and vectors under the hash of the content that they were
/// computed from. A lost entry can be computed again.
#[async_trait]
pub trait DerivedStore: Send + Sync + 'static {
    /// Returns `false` if the store is known to be empty.
    fn is_in_use(&self) -> bool;

    /// Returns whether other nodes see the same entries.
    fn is_shared(&self) -> bool {
        false
    }

    /// Returns the data of this kind that was derived from a content.
    async fn get(&self, content: &str, kind: &str) -> Result<Option<Vec<u8>>>;

    /// Returns the data for each pair of a content and a kind, in the order of `keys`.
    async fn get_all(&self, keys: Vec<(String, String)>) -> Result<Vec<Option<Vec<u8>>>> {
        let mut values = Vec::with_capacity(keys.len());
        for (content, kind) in keys {
            values.push(self.get(&content, &kind).await?);
        }
        Ok(values)
    }

    /// Stores the data of this kind that was derived from a content.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` when the disk is nearly full.
    async fn put(&self, content: &str, kind: &str, value: Vec<u8>) -> Result<()>;

    /// Stores each value like [`put`](Self::put), and indexes its signs for `model`, in one
    /// transaction. Both replace those of an earlier entry with the same content and kind. The
    /// default implementation only stores the values.
    ///
    /// # Errors
    ///
    /// As [`put`](Self::put), and `InvalidArgument` if the signs have an invalid length.
    async fn put_vectors(&self, model: &str, entries: Vec<EmbeddedContent>) -> Result<()> {
        let _ = model;
        for entry in entries {
            self.put(&entry.content, &entry.kind, entry.value).await?;
        }
        Ok(())
    }

    /// Returns the passages that are nearest by Hamming distance, nearest first, with ties in any
    /// order. Returns `None` if the store has no vector index.
    async fn nearest(&self, query: NearestQuery) -> Result<Option<Vec<Neighbour>>> {
        let _ = query;
        Ok(None)
    }

    /// Returns a sentence that says what the store lacks and how to provide it, if it lacks
    /// anything. The call is cheap.
    async fn limitation(&self) -> Option<String> {
        None
    }

    /// Returns the space that the entries take, in bytes, which counts against the zone's storage
    /// quota. By default nothing is counted.
    async fn stored_bytes(&self) -> Result<u64> {
        Ok(0)
    }

    /// Returns up to `limit` hashes of contents that have entries, in order, starting after
    /// `after`. The result is empty after the last one.
    async fn contents(&self, after: &str, limit: usize) -> Result<Vec<String>>;

    /// Removes all data derived from these contents, and leaves no trace of it in the node's
    /// files. [`RecordStore::scrub`](crate::RecordStore::scrub) reports what a database server may keep.
    async fn erase(&self, contents: Vec<String>) -> Result<()>;
}

/// The vectors of the passages of one content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EmbeddedContent {
    /// The hash of the content.
    pub content: String,
    /// The kind under which `value` is stored.
    pub kind: String,
    /// The vectors of all passages. The store does not interpret them.
    pub value: Vec<u8>,
    /// One vector for each passage, with one bit for each dimension. All signs of a model have the
    /// same length, which is a multiple of 8 bytes.
    pub signs: Vec<Vec<u8>>,
}

/// A search for the passages that are nearest to a vector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NearestQuery {
    /// The model whose vectors are searched.
    pub model: String,
    /// The vector, in the form of [`EmbeddedContent::signs`].
    pub signs: Vec<u8>,
    /// The number of passages to return.
    pub limit: usize,
    /// Restricts the search to these contents, and makes it exact.
    pub among: Option<Vec<String>>,
    /// Forbids the use of an approximate index, which may miss passages.
    pub is_exact: bool,
}

/// A passage that [`DerivedStore::nearest`] found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Neighbour {
    /// The hash of the content that contains the passage.
    pub content: String,
    /// The kind under which the content's vectors are stored.
    pub kind: String,
    /// The number of bits in which the passage differs from the query.
    pub distance: u32,
}
