//! Taking changes back.

use nexus_fs::{OnConflict, UndoOptions, UndoWhat};
use nexus_kernel::{Error, Result, Revision};
use schemars::JsonSchema;
use serde::Deserialize;

use super::Call;
use crate::answer::{Answer, Lines};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Undo {
    /// The number of an operation, as `history` shows it.
    operation: Option<u64>,
    /// The name of a run, all of whose operations are taken back.
    run: Option<String>,
    /// Only what was done at this path or below it.
    path: Option<String>,
    /// Only tell what would happen.
    #[serde(default)]
    preview: bool,
    /// Leave files as they are that others have changed since where it matters, instead of undoing
    /// nothing.
    #[serde(default)]
    skip_conflicts: bool,
}

pub(crate) async fn undo(call: &Call<'_>, ask: Undo) -> Result<Answer> {
    let what = match (ask.operation, ask.run) {
        (Some(operation), None) => UndoWhat::Operation(Revision(operation)),
        (None, Some(run)) => UndoWhat::OfSession(run),
        _ => {
            return Err(Error::invalid(
                "name an operation or a run; `history` shows both",
            ));
        }
    };
    let options = UndoOptions {
        dry_run: ask.preview,
        path_prefix: call.optional_path(ask.path.as_deref())?,
        on_conflict: match ask.skip_conflicts {
            true => OnConflict::Skip,
            false => OnConflict::Abort,
        },
        ..UndoOptions::new(what)
    };
    let report = call.files.undo(options).await?;
    let mut lines = Lines::default();
    for effect in &report.effects {
        let from = effect.from.as_ref().map(|from| format!(" from {from}"));
        let path = &effect.path;
        if !lines.add(&format!(
            "{} {path}{}",
            effect.kind,
            from.unwrap_or_default()
        )) {
            break;
        }
        // The session does not know what is there afterwards.
        call.seen.is(path, None);
    }
    for conflict in &report.conflicts {
        let by = conflict.actor.as_deref().unwrap_or("others");
        lines.add(&format!(
            "conflict {}: {by} changed it since",
            conflict.path
        ));
    }
    for kept in &report.kept {
        lines.add(&format!("stays {kept}: it is of others"));
    }
    let note = match report.revisions.first() {
        Some(revision) => format!("[undone as revision {revision}, which can be undone too]"),
        None if ask.preview => "[a preview; nothing was changed]".to_owned(),
        None => "[nothing was changed]".to_owned(),
    };
    Ok(lines.and(&note))
}
