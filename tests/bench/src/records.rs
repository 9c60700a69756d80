//! What stands beside the zone: questions, and what may be forgotten.

use anyhow::Result;

use crate::report::Report;

mod projection;
mod rates;

pub(crate) async fn run(report: &mut Report, files: usize) -> Result<()> {
    projection::run(report, files).await?;
    rates::run(report).await
}
