//! Finds where the work of a session went that changed files only in a proposal.

use std::collections::HashSet;

use nexus_api::proposal_paths;
use nexus_kernel::{Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::reader::Reader;
use crate::history::log::Heads;
use crate::session::Session;

/// Returns the first merge in which the caller sees a path that the session had proposed to change.
#[compile_once]
pub(super) async fn first_merge(
    files: &Session,
    mut reader: Reader<'_>,
    name: &str,
) -> Result<Option<Revision>> {
    let system = Session::new(&files.zone, Context::system());
    let work = Reader::new(&system, None).await?.of_session(name).await?;
    let (mut proposed, mut first) = (HashSet::new(), reader.revision);
    for record in &work.records {
        for change in &record.changes {
            if let Some((_, path)) = proposal_paths::split(&change.path) {
                proposed.insert((record.actor.as_str(), path));
                first = first.min(record.revision);
            }
        }
    }
    let mut heads = Heads::oldest_first(first, reader.revision);
    while !proposed.is_empty() && !reader.is_exhausted() {
        let Some(head) = reader.head(&mut heads).await? else {
            break;
        };
        if head.record.authors.is_empty() {
            continue;
        }
        let Some(merge) = reader.visible(head).await? else {
            continue;
        };
        for author in &merge.authors {
            let mut paths = merge.changes.iter().map(|it| it.path.as_str());
            if paths.any(|path| proposed.contains(&(author.as_str(), path))) {
                return Ok(Some(merge.revision));
            }
        }
    }
    Ok(None)
}
