//! Prints the report of an undo or a restore, and sets the exit status.

use std::collections::HashSet;

use nexus_api::{UNDO_JOB_SESSION, UndoDiff, UndoRemainder};
use nexus_client::{Result, UndoConflict, UndoEffect, UndoKind, UndoLines, UndoReport};

use super::job::Outcome;
use crate::advice;
use crate::app::App;
use crate::commands::diff::show_readably;
use crate::exit::Exit;
use crate::format::{count, printable, shell_word};
use crate::report::{Verbosity, verbosity};
use crate::style::{Paint, Style};

/// The parts of a request that decide how its report is shown.
pub(crate) struct Asked<'a> {
    /// `undone` or `restored`.
    pub verb: &'static str,
    /// The path by which the request found its zone.
    pub path: &'a str,
    pub actor: Option<&'a str>,
    pub dry_run: bool,
    /// Whether the user has agreed that some of the work may remain.
    pub accepts_part: bool,
}

/// Prints what was done, and then returns the error of a job that failed.
pub(crate) fn outcome(app: &mut App, outcome: Outcome, asked: &Asked<'_>) -> Result<()> {
    let report = &outcome.report;
    if outcome.is_interrupted {
        app.exit = Exit::Of(130);
        return Ok(());
    }
    if leaves_work(report) && !asked.dry_run && !asked.accepts_part {
        app.exit = Exit::Conflict;
    }
    if !app.out.is_json() {
        diffs(app, report)?;
    }
    app.out.show_value(report, |style| match verbosity() {
        Verbosity::Quiet if !asked.dry_run => left_lines(report, style).join("\n"),
        _ => text(&outcome, asked, style),
    })?;
    outcome.failure.map_or(Ok(()), Err)
}

fn diffs(app: &mut App, report: &UndoReport) -> Result<()> {
    for UndoDiff {
        path,
        diff,
        omitted,
    } in &report.diffs
    {
        if let Some(diff) = diff {
            show_readably(app, path, diff)?;
        }
        if let Some(why) = omitted {
            let line = printable(&format!("{path}: no diff is shown: {why}"));
            app.out.line(&line)?;
        }
    }
    Ok(())
}

fn leaves_work(report: &UndoReport) -> bool {
    !report.remaining.is_empty() || report.conflicts.iter().any(|it| !it.can_force)
}

/// Prints the conflicts that prevented an undo.
pub(super) fn conflicts(app: &mut App, report: &UndoReport) -> Result<()> {
    let lines = |style| conflict_lines(report, style).join("\n");
    app.out.show_value(report, lines)
}

fn text(outcome: &Outcome, asked: &Asked<'_>, style: Style) -> String {
    let report = &outcome.report;
    let merged: HashSet<&str> = report.merged.iter().map(|text| &text.path[..]).collect();
    let effects = report.effects.iter();
    let effects =
        effects.map(|effect| effect_line(effect, merged.contains(&effect.path[..]), style));
    let mut lines: Vec<String> = effects.collect();
    if outcome.changes > report.effects.len() as u64 {
        lines.push(format!(
            "{} in all, of which only some are listed",
            count(outcome.changes, "change")
        ));
    }
    if let Some(actor) = asked.actor {
        let others = report.actors.iter().filter(|it| *it != actor);
        lines.extend(others.map(|it| {
            printable(&format!(
                "this includes the work of {it} on behalf of {actor}"
            ))
        }));
    }
    lines.extend(left_lines(report, style));
    let commits = commit_lines(outcome, asked);
    let last = match (commits.is_empty(), !leaves_work(report)) {
        _ if outcome.failure.is_some() => None,
        _ if asked.dry_run => Some("nothing was changed; this is what would happen".to_owned()),
        (false, true) => None,
        (false, false) => Some(format!(
            "what is marked with ! remains; the rest was {}",
            asked.verb
        )),
        (true, true) => Some("nothing had to be changed".to_owned()),
        (true, false) => Some("what is marked with ! remains; nothing was changed".to_owned()),
    };
    lines.extend(commits.into_iter().chain(last));
    lines.join("\n")
}

/// Formats what was committed in each zone, with the command that reverts it.
fn commit_lines(outcome: &Outcome, asked: &Asked<'_>) -> Vec<String> {
    let (report, nexus) = (&outcome.report, advice::in_zone());
    // An older node does not name the zone, but the same path leads to it again.
    let own = match report.zone_path.as_str() {
        "" => asked.path,
        path => path,
    };
    let mounts = report
        .mounts
        .iter()
        .map(|it| (it.path.as_str(), &it.revisions, &it.job));
    let mut zones = Vec::from_iter(mounts);
    // Reverting a zone may move the mount points in it.
    zones.sort_by_key(|it| std::cmp::Reverse(it.0.matches('/').count()));
    zones.push((own, &report.revisions, &report.job));
    let mut lines = Vec::new();
    for (path, revisions, job) in zones {
        let (what, selection) = match (job, revisions.last()) {
            (Some(id), _) if outcome.committed.contains(id) => {
                let session = shell_word(&format!("{UNDO_JOB_SESSION}{id}"));
                (
                    format!("job {}", printable(id)),
                    format!("--session {session}"),
                )
            }
            (None, Some(revision)) => (format!("revision {revision}"), revision.to_string()),
            _ => continue,
        };
        lines.push(match shell_word(path).as_str() {
            "/" => format!("{what}; `{nexus} undo {selection}` reverts it"),
            path => {
                format!("{what} of {path}; `{nexus} undo {selection} --path {path}` reverts it")
            }
        });
    }
    lines
}

/// Formats everything that was left as it is.
fn left_lines(report: &UndoReport, style: Style) -> Vec<String> {
    let mut lines = conflict_lines(report, style);
    for UndoRemainder { path, message, .. } in &report.remaining {
        lines.push(explained(path.as_deref(), message, style));
    }
    for backup in &report.backups {
        lines.push(format!(
            "= {}: this backup is left unchanged, and still has the undone text",
            printable(backup)
        ));
    }
    lines
}

fn explained(path: Option<&str>, message: &str, style: Style) -> String {
    let place = path.map(|path| format!("{path}: ")).unwrap_or_default();
    let line = format!("! {place}{}", advice::completed(message));
    style.paint(Paint::Strong, &printable(&line))
}

/// Formats the conflicts, and the `--discard` options that would override them.
fn conflict_lines(report: &UndoReport, style: Style) -> Vec<String> {
    let conflicts = report.conflicts.iter();
    let mut lines: Vec<String> = conflicts.map(|it| conflict_line(it, style)).collect();
    for text in &report.merged {
        let odds = text
            .odds
            .iter()
            .map(|odds| line_conflict(&text.path, *odds));
        lines.extend(odds.map(|line| style.paint(Paint::Strong, &line)));
    }
    if !report.kept.is_empty() {
        let named = report.kept.iter();
        let named = named.map(|path| format!(" --discard {}", shell_word(path)));
        let named: String = named.collect();
        lines.push(format!(
            "other people's work at these paths is kept unless you add{named}"
        ));
    }
    lines
}

fn line_conflict(path: &str, lines: UndoLines) -> String {
    let (path, first) = (printable(path), lines.first);
    match lines.count {
        0 => format!("! {path}: others have deleted the changed lines before line {first}"),
        1 => format!("! {path}: others have changed line {first} too"),
        count => {
            let last = first + count - 1;
            format!("! {path}: others have changed lines {first} to {last} too")
        }
    }
}

fn effect_line(effect: &UndoEffect, is_merged: bool, style: Style) -> String {
    let path = printable(&effect.path);
    match effect.kind {
        UndoKind::Remove => style.paint(Paint::Removed, &format!("- {path}")),
        UndoKind::BringBack => style.paint(Paint::Added, &format!("+ {path}")),
        UndoKind::RenameBack => {
            let from = printable(effect.from.as_deref().unwrap_or_default());
            format!("> {from} -> {path}")
        }
        UndoKind::RestoreContent if is_merged => {
            format!("~ {path}: content, except for lines that others wrote")
        }
        UndoKind::RestoreContent => format!("~ {path}: content"),
        UndoKind::Attributes => format!("~ {path}: attributes"),
        UndoKind::Metadata => format!("~ {path}: metadata"),
        UndoKind::Unknown => format!("? {path}"),
    }
}

fn conflict_line(conflict: &UndoConflict, style: Style) -> String {
    if let Some(message) = &conflict.message {
        return explained(Some(&conflict.path), message, style);
    }
    let path = printable(&conflict.path);
    if conflict.collected {
        let line = format!("! {path}: its earlier state has been deleted from the history");
        return style.paint(Paint::Strong, &line);
    }
    let by = match (&conflict.revision, &conflict.actor) {
        (Some(revision), Some(actor)) => format!("revision {revision} by {}", printable(actor)),
        (Some(revision), None) => format!("revision {revision}"),
        _ => "later work".to_owned(),
    };
    let force = match conflict.can_force {
        true => "",
        false => "; cannot be forced",
    };
    let line = format!("! {path}: {by} depends on it{force}");
    style.paint(Paint::Strong, &line)
}
