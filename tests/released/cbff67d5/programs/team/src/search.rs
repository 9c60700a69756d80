//! Searches a zone with the team's own reranking model.

use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_api::{SearchMode, SearchPassages, ask};
use nexus_kernel::Result;
use nexus_knowledge::{Dependencies, Knowledge, LazyReranker};
use nexus_service_api::{Reranker, SystemEntropy};

use crate::zone;

struct PrefersApproved;

#[async_trait]
impl Reranker for PrefersApproved {
    async fn relevance(&self, _query: &str, passages: Vec<String>) -> Result<Vec<f64>> {
        Ok(passages.iter().map(|text| if text.contains("approved") { 0.9 } else { 0.1 }).collect())
    }
}

pub async fn rerank(index: &Path) -> Result<()> {
    let (zone, files) = zone::open().await?;
    zone::write(&files, "/draft.txt", "budget budget budget").await?;
    zone::write(&files, "/final.txt", "After a long meeting, the board approved the budget.").await?;

    // No document is parsed here, so the parser is never started.
    let mut dependencies = Dependencies::new("nexus-node".into(), 64 << 20, Arc::new(SystemEntropy));
    let reranker = LazyReranker::new(|| Box::pin(async { Ok(Arc::new(PrefersApproved) as Arc<dyn Reranker>) }));
    dependencies.reranker = Some(Arc::new(reranker));
    let knowledge = Knowledge::on_disk(&zone, dependencies, None, index.to_owned(), 0);
    for (rerank, best) in [(false, "/draft.txt"), (true, "/final.txt")] {
        let search =
            ask!(SearchPassages { query: "budget".into(), mode: SearchMode::Words, wait_ms: Some(60_000), rerank });
        assert_eq!(knowledge.search(&files, search).await?.hits[0].path, best);
    }
    knowledge.close().await;
    zone.close().await
}
