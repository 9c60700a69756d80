//! Stores the pairs of paths that concurrent renames have left.

use nexus_kernel::{Durability, Op, Result};
use nexus_tree::path::shown;

use super::{ZoneStore, key};
use crate::records::hash_of;
use crate::store::Store;

const CLASHES: &str = "clash/";
const LISTED_MAX: usize = 20;

pub(super) fn record(paths: &[String; 2]) -> Op {
    let both = paths.join("\0");
    Op::Put(key(CLASHES, &hash_of(&both)), both.into())
}

#[nexus_macros::declare_send]
impl ZoneStore {
    /// Describes the pairs of which both paths exist, and forgets the others.
    pub(crate) async fn clashes(&self) -> Result<Vec<String>> {
        let (mut problems, mut settled) = (Vec::new(), Vec::new());
        for row in self.page(CLASHES, "", "", LISTED_MAX).await?.entries {
            let both = String::from_utf8_lossy(&row.value.bytes);
            let (one, other) = both.split_once('\0').unwrap_or_default();
            if self.row(one).await?.heads.is_empty() || self.row(other).await?.heads.is_empty() {
                settled.push(Op::Delete(row.key));
                continue;
            }
            problems.push(format!(
                "two sites renamed the same files at the same time, so both {} and {} exist; compare \
                 them, and remove or rename one",
                shown(one),
                shown(other)
            ));
        }
        if !settled.is_empty() {
            // A full disk must not hide the status.
            _ = self
                .tree
                .commit_rows(Vec::new(), settled, Durability::Relaxed)
                .await;
        }
        Ok(problems)
    }
}
