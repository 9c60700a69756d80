//! Records the sources of a file that a service has merged from other files.

use async_trait::async_trait;
use nexus_kernel::{Durability, Result};
use nexus_macros::compile_once;
use nexus_tree::steps::{CustomStep, Step, set_author};
use nexus_tree::tx::Tx;

use super::{Origin, Source, SourceKind};
use crate::files::writes::BatchStep;
use crate::session::Session;
use crate::types::{Changed, Stat};

#[compile_once]
impl Session {
    /// Works like a durable [`batch`](Self::batch), and records that the file which the last step
    /// writes was merged from `sources`, each a path and the state in which the caller read it.
    /// With `owner`, that file belongs to this actor, and the caller is only its author.
    #[doc(hidden)]
    pub async fn batch_merging(
        &self,
        steps: Vec<BatchStep>,
        sources: Vec<(String, Stat)>,
        owner: Option<String>,
    ) -> Result<Vec<Changed>> {
        if sources.is_empty() {
            return self.batch(steps, Durability::Sync).await;
        }
        let mut steps = self.store_batch(steps, Durability::Sync).await?;
        if let Some(write) = steps.pop() {
            steps.push(Step::Custom(Box::new(MergedWrite {
                write,
                sources,
                owner,
            })));
        }
        self.run_all(&steps, Durability::Sync).await
    }
}

struct MergedWrite {
    write: Step,
    owner: Option<String>,
    sources: Vec<(String, Stat)>,
}

#[async_trait]
impl CustomStep for MergedWrite {
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        let written = self.write.apply(tx).await?;
        if let (Some(ino), Step::Write { path, .. }) = (written, &self.write) {
            if let Some(owner) = &self.owner {
                let author = tx.caller.actor();
                let record = tx.inode_mut(ino).await?;
                record.owner.clone_from(owner);
                set_author(record, author);
            }
            for (from, stat) in &self.sources {
                let origin = Origin::Inode {
                    ino: stat.ino.0,
                    version: stat.version,
                    since: Some(stat.revision),
                    path: from.clone(),
                };
                let kind = SourceKind::Merge;
                tx.derived(ino, path, Source { kind, origin });
            }
        }
        Ok(written)
    }
}
