//! Benchmarks the stores that a node uses alongside a zone: the record store for SQL queries, and
//! the cache store for rate limits.

use anyhow::Result;

use crate::report::Report;

mod projection;
mod rates;

pub(crate) async fn run(report: &mut Report, files: usize) -> Result<()> {
    projection::run(report, files).await?;
    rates::run(report).await
}
