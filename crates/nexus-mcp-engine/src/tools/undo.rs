//! The `undo` tool, which reverts one operation or all operations of a session.

use nexus_api::{OnConflict, Undo as UndoChanges, UndoDiff, UndoReport, ask};
use nexus_kernel::{Error, Result};
use schemars::JsonSchema;
use serde::Deserialize;

use super::Call;
use super::history::diff_text;
use crate::answer::{Answer, Lines};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Undo {
    /// The number of an operation, from `history`.
    operation: Option<u64>,
    /// The name of an agent session, to revert all its operations.
    run: Option<String>,
    /// With `run`, only revert the operations of this principal, such as `agent:coder`.
    actor: Option<String>,
    /// Only revert changes at or below this path. An operation in a mounted zone needs a path in it.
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
    if ask.actor.is_some() && ask.run.is_none() {
        return Err(Error::invalid(
            "`actor` selects a part of a session; give `run` too",
        ));
    }
    let undo = ask!(UndoChanges {
        operation: ask.operation,
        session: ask.run,
        actor: ask.actor,
        dry_run: ask.preview,
        diff: ask.preview,
        path_prefix: call.optional_path(ask.path.as_deref())?,
        on_conflict: match ask.skip_conflicts {
            true => OnConflict::Skip,
            false => OnConflict::Abort,
        },
    });
    let report = call.files.call(undo).await?;
    // What is left comes first, so that a long list of effects cannot crowd it out.
    let mut lines = left_unchanged(&report);
    for effect in &report.effects {
        let from = effect.from.as_ref().map(|from| format!(" from {from}"));
        let (kind, path) = (effect.kind.as_str(), &effect.path);
        if !lines.add(&format!("{kind} {path}{}", from.unwrap_or_default())) {
            break;
        }
        // The client has not seen the file's content after the undo.
        call.seen.is(path, None);
    }
    let cut = match report.diffs.iter().all(|it| add_diff(&mut lines, it)) {
        true => "",
        false => "[the diffs are truncated; give a `path` to see fewer files]\n",
    };
    Ok(lines.and(&format!("{cut}{}", closing_note(&report, ask.preview))))
}

/// Returns `false` if the result is full.
fn add_diff(lines: &mut Lines, change: &UndoDiff) -> bool {
    let text = change.diff.as_ref().map_or_else(
        || format!("[no diff: {}]", change.omitted.as_deref().unwrap_or("")),
        diff_text,
    );
    lines.add(&format!("diff {}", change.path)) && text.lines().all(|line| lines.add(line))
}

fn left_unchanged(report: &UndoReport) -> Lines {
    let mut lines = Lines::default();
    for conflict in &report.conflicts {
        let by = conflict.actor.as_deref().unwrap_or("others");
        let why = match &conflict.message {
            Some(message) => message.clone(),
            None if conflict.collected => {
                "its earlier state is no longer in the history".to_owned()
            }
            None => format!("{by} changed it since"),
        };
        lines.add(&format!("conflict {}: {why}", conflict.path));
    }
    for left in &report.remaining {
        let path = left.path.as_deref().unwrap_or("elsewhere");
        lines.add(&format!("remaining {path}: {}", left.message));
    }
    for kept in &report.kept {
        lines.add(&format!("kept {kept}: it contains work by others"));
    }
    for backup in &report.backups {
        lines.add(&format!(
            "backup {backup}: left unchanged, with the undone text"
        ));
    }
    lines
}

fn closing_note(report: &UndoReport, preview: bool) -> String {
    if preview {
        return "[preview only; nothing was changed]".to_owned();
    }
    let mounts = report.mounts.iter().map(|it| (&it.path, &it.revisions));
    let mut notes = Vec::new();
    for (path, revisions) in mounts.chain([(&report.zone_path, &report.revisions)]) {
        let how = match path.as_str() {
            "" | "/" => String::new(),
            path => format!(", but only with `path` {path}"),
        };
        notes.extend(
            revisions
                .first()
                .map(|it| format!("[undone as revision {it}, which can be undone too{how}]")),
        );
    }
    if notes.is_empty() {
        notes.push("[nothing was changed]".to_owned());
    }
    if !report.remaining.is_empty() || !report.conflicts.is_empty() {
        notes.push("[incomplete: the conflicts and the remaining work were not undone]".to_owned());
    }
    notes.join("\n")
}
