//! The `undo` tool, which reverts one operation or all operations of a session.

use nexus_api::{OnConflict, Undo as UndoChanges, ask};
use nexus_kernel::{Error, Result};
use schemars::JsonSchema;
use serde::Deserialize;

use super::Call;
use crate::answer::{Answer, Lines};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Undo {
    /// The number of an operation, from `history`.
    operation: Option<u64>,
    /// The name of an agent session, to revert all its operations.
    run: Option<String>,
    /// Only revert changes at or below this path.
    path: Option<String>,
    /// Only report what would happen.
    #[serde(default)]
    preview: bool,
    /// Skip files with conflicting later changes by others. By default, a conflict cancels the
    /// whole undo.
    #[serde(default)]
    skip_conflicts: bool,
}

pub(crate) async fn undo(call: &Call<'_>, ask: Undo) -> Result<Answer> {
    if ask.operation.is_some() == ask.run.is_some() {
        let message = "give exactly one of `operation` and `run`; `history` shows both";
        return Err(Error::invalid(message));
    }
    let undo = ask!(UndoChanges {
        operation: ask.operation,
        session: ask.run,
        dry_run: ask.preview,
        path_prefix: call.optional_path(ask.path.as_deref())?,
        on_conflict: match ask.skip_conflicts {
            true => OnConflict::Skip,
            false => OnConflict::Abort,
        },
    });
    let report = call.files.call(undo).await?;
    let mut lines = Lines::default();
    for effect in &report.effects {
        let from = effect.from.as_ref().map(|from| format!(" from {from}"));
        let (kind, path) = (effect.kind.as_str(), &effect.path);
        if !lines.add(&format!("{kind} {path}{}", from.unwrap_or_default())) {
            break;
        }
        // The client has not seen the file's content after the undo.
        call.seen.is(path, None);
    }
    for conflict in &report.conflicts {
        let by = conflict.actor.as_deref().unwrap_or("others");
        let path = &conflict.path;
        lines.add(&format!("conflict {path}: {by} changed it since"));
    }
    for kept in &report.kept {
        lines.add(&format!("kept {kept}: it contains work by others"));
    }
    let note = match report.revisions.first() {
        Some(revision) => format!("[undone as revision {revision}, which can be undone too]"),
        None if ask.preview => "[preview only; nothing was changed]".to_owned(),
        None => "[nothing was changed]".to_owned(),
    };
    Ok(lines.and(&note))
}
