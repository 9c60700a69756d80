//! Cached lookup of fork records. They never change, so a cached record is always valid.

use std::collections::BTreeSet;
use std::sync::Arc;

use nexus_kernel::{Freshness, Result, Revision};

use super::parts::{Part, PartRecord};
use crate::keys;
use crate::records;
use crate::tree::Tree;

#[nexus_macros::declare_send]
impl Tree {
    /// Returns the fork part with this number, or `None` if there is no such part.
    pub async fn part(&self, number: u64) -> Result<Option<Arc<Part>>> {
        if let Some(part) = self.parts.get(&number) {
            return Ok(Some(part));
        }
        let key = keys::part(number);
        let Some(row) = self.metastore.get(&key, Freshness::Linearizable).await? else {
            return Ok(None);
        };
        let record: PartRecord = records::decode(row.bytes)?;
        let fork = record.fork();
        let part = if fork == number {
            Some(Part::first(row.revision, record))
        } else {
            let first = Box::pin(self.part(fork)).await?;
            first.and_then(|first| first.further(number))
        };
        let part = Arc::new(part.ok_or_else(|| records::unreadable("fork"))?);
        self.parts.insert(number, Arc::clone(&part));
        Ok(Some(part))
    }

    /// Returns the revisions from which a fork with this base inherits: the base itself and, if the
    /// origin's tree contains forks, the bases that they had then.
    pub async fn bases_of(&self, fork: &PartRecord, base: Revision) -> Result<BTreeSet<Revision>> {
        let (mut bases, mut seen) = (BTreeSet::from([base]), BTreeSet::new());
        let mut rest: Vec<_> = fork.pairs.iter().map(|pair| (pair.source, base)).collect();
        while let Some((number, at)) = rest.pop() {
            if number != 0
                && let Some(part) = self.part(number).await?
                && seen.insert((part.fork(), at))
            {
                let base = self.epoch(&part, Some(at)).await?.base;
                bases.insert(base);
                rest.extend(part.record.pairs.iter().map(|pair| (pair.source, base)));
            }
        }
        Ok(bases)
    }
}
