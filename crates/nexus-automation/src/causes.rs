//! Filters the chain of workflows that caused a change, so that a caller sees only the paths of
//! workflows that it may read.

use nexus_fs::{Record, Session};
use nexus_kernel::Result;

use crate::context::{ZoneContext, administers};
use crate::mounts::Reading;
use crate::tree::{Author, Question, parsed};
use crate::workflows::run::{causes_of, run_of};

/// The placeholder for a workflow that the caller may not read. Replacing the entry instead of
/// removing it preserves the length of the chain, which is used to stop cycles.
const HIDDEN: &str = "(hidden)";

pub(crate) async fn seen_by(
    context: &ZoneContext,
    files: &Session,
    mut causes: Vec<String>,
) -> Vec<String> {
    if causes.is_empty() || administers(files).await {
        return causes;
    }
    for cause in &mut causes {
        // The file must also still exist: after a restricted directory is deleted, no record shows
        // that its paths were hidden.
        if context.ask(files, cause, Question::Exists).await.is_err()
            || context.ask(files, cause, Question::MayRead).await.is_err()
        {
            HIDDEN.clone_into(cause);
        }
    }
    causes
}

/// Returns the chain of workflows that caused a commit in a mounted zone. That zone's own workflows
/// count too, so that a cycle through both zones ends.
pub(crate) async fn of_mounted(reading: &Reading, record: &Record) -> Result<Vec<String>> {
    let (context, author) = (reading.context(), Author::of(record));
    let journal = context.zone.journal();
    if run_of(&author).is_none() || !author.actor.contains(":@") {
        return causes_of(&journal, &author).await;
    }
    let traced = reading.ask(Question::Cause(author));
    let (first, theirs): (Author, usize) = parsed(traced.await?)?;
    let mut causes = causes_of(&journal, &first.at_home(&context.name)).await?;
    causes.resize(causes.len() + theirs, HIDDEN.to_owned());
    Ok(causes)
}
