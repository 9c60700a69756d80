//! Formats the output of `nexus run`: summaries, diffs, lists and the results of keep and undo.

use std::io::stderr;
use std::time::Duration;

use nexus_client::{Result, Timestamp};
use nexus_run::{Event, FileDiff, Line, Listed, Mark, Outcome, Reply, State, Summary};

use crate::app::App;
use crate::exit::Exit;
use crate::format::{count, printable, size};
use crate::style::{Paint, Style, has_colors};
use crate::{json, report, terminal};

/// The maximum width of the column of paths.
const PATH_WIDTH_MAX: usize = 40;
const REFUSALS_SHOWN: usize = 5;
/// The number of characters of a command that the list of runs shows.
const COMMAND_WIDTH: usize = 60;

/// Whether a summary ends with the commands that the user can run next.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Advice {
    Given,
    None,
}

#[derive(Clone, Copy)]
pub(super) enum Direction {
    Keep,
    Undo,
}

/// Prints the summary after a command has exited. The text goes to standard error, so that standard
/// output contains only the command's own output.
pub(super) fn ended(
    app: &mut App,
    summary: &Summary,
    took: Option<Duration>,
    advice: Advice,
) -> Result<()> {
    if app.out.is_json() {
        return app.out.line(&json::of(summary).to_string());
    }
    let style = Style {
        color: has_colors(&stderr()),
        ..app.out.style()
    };
    terminal::say(&whole(summary, took, advice, style));
    warn_if_torn(summary.may_be_torn);
    Ok(())
}

pub(super) fn reply(app: &mut App, reply: &Reply) -> Result<()> {
    match reply {
        Reply::Summary(summary) => {
            warn_if_torn(summary.may_be_torn);
            app.out
                .show_value(summary, |style| whole(summary, None, Advice::None, style))
        }
        Reply::Diff(files) => files.iter().try_for_each(|file| diff(app, file)),
        Reply::Points(points) => app.out.show_each_with_time(points, "time", |point, style| {
            format!(
                "{:>3}  {}  {}",
                point.number,
                style.time(Timestamp(point.time)),
                point.label
            )
        }),
    }
}

pub(super) fn warn_if_torn(may_be_torn: bool) {
    if may_be_torn {
        report::warn(
            "the machine went down during this run, so files that the command had not \
             flushed may be truncated",
        );
    }
}

fn whole(summary: &Summary, took: Option<Duration>, advice: Advice, style: Style) -> String {
    let name = &summary.run;
    let changed = if summary.lines.is_empty() {
        "nothing".to_owned()
    } else {
        count(summary.files, "file")
    };
    let since = if summary.since > 0 {
        format!(" since point {}", summary.since)
    } else {
        String::new()
    };
    let took = took.map_or_else(String::new, |took| format!(" in {}", length(took)));
    let colon = if summary.lines.is_empty() { "" } else { ":" };
    let mut text = vec![format!(
        "run {} changed {changed}{since}{took}{colon}",
        style.paint(Paint::Strong, name)
    )];
    text.extend(lines(summary, style));
    if !summary.refused.is_empty() {
        let (first, rest) = summary
            .refused
            .split_at(summary.refused.len().min(REFUSALS_SHOWN));
        let more = if rest.is_empty() {
            String::new()
        } else {
            format!(" and {} more", rest.len())
        };
        text.push(format!("refused by rules: {}{more}", first.join(", ")));
    }
    if advice == Advice::Given && !summary.lines.is_empty() {
        text.push(format!("keep it: nexus run keep {name}   look: nexus run diff {name}   drop it: nexus run drop {name}"));
    }
    text.join("\n")
}

fn length(took: Duration) -> String {
    match took.as_secs() {
        0..10 => format!("{:.1} s", took.as_secs_f64()),
        seconds @ 10..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds / 60),
    }
}

pub(super) fn lines(summary: &Summary, style: Style) -> Vec<String> {
    let widths = summary.lines.iter().map(|line| line.path.chars().count());
    let width = widths
        .filter(|width| *width <= PATH_WIDTH_MAX)
        .max()
        .unwrap_or(0)
        .max(16);
    let line = |line: &Line| {
        let mark = match line.mark {
            Mark::Added => style.paint(Paint::Added, "A"),
            Mark::Modified => "M".to_owned(),
            Mark::Deleted => style.paint(Paint::Removed, "D"),
        };
        format!("  {mark} {:width$}   {}", line.path, details(line))
            .trim_end()
            .to_owned()
    };
    summary.lines.iter().map(line).collect()
}

fn details(line: &Line) -> String {
    let mut details = Vec::new();
    if line.files > 1 {
        details.push(count(line.files, "file"));
    }
    match line.lines {
        Some((0, 0)) => {}
        Some((added, 0)) => details.push(format!("+{added}")),
        Some((added, removed)) => details.push(format!("+{added} -{removed}")),
        None if line.bytes > 0 => details.push(size(line.bytes)),
        None => {}
    }
    details.extend(line.remark.clone());
    details.extend(line.outside.then(|| "outside the project".to_owned()));
    details.join(", ")
}

/// Prints the diff of one file. A pipe or a file gets the exact bytes in git's format, which
/// `git apply` accepts.
fn diff(app: &mut App, file: &FileDiff) -> Result<()> {
    if app.out.is_json() {
        return app.out.line(&json::of(file).to_string());
    }
    let path = file.path.trim_start_matches('/');
    // In git's format, a name that contains spaces is followed by a tab.
    let end = if path.contains(' ') { "\t" } else { "" };
    let side = |letter, mode: Option<u32>| {
        mode.map_or_else(|| "/dev/null".to_owned(), |_| format!("{letter}/{path}"))
    };
    let (old, new) = (side('a', file.old_mode), side('b', file.new_mode));
    let modes = match (file.old_mode, file.new_mode) {
        (None, Some(new)) => format!("new file mode {new:o}\n"),
        (Some(old), None) => format!("deleted file mode {old:o}\n"),
        (Some(old), Some(new)) if old != new => format!("old mode {old:o}\nnew mode {new:o}\n"),
        _ => String::new(),
    };
    let body = match file.hunks.as_deref() {
        Some("") if modes.is_empty() => return Ok(()),
        Some("") => String::new(),
        Some(hunks) => format!("--- {old}{end}\n+++ {new}{end}\n{hunks}"),
        None => format!("Binary files {old} and {new} differ\n"),
    };
    let text = format!("diff --git a/{path} b/{path}\n{modes}{body}");
    match app.out.is_live() {
        true => app.out.line(&app.out.style().diff(&text)),
        false => app.out.bytes(text.as_bytes()),
    }
}

pub(super) fn list(app: &mut App, runs: &[Listed]) -> Result<()> {
    let width = runs.iter().map(|run| run.name.len()).max().unwrap_or(0);
    app.out.show_each_with_time(runs, "begun", |run, style| {
        let state = match run.state {
            State::Running => "running",
            State::Ended => "ended",
            State::Interrupted => "interrupted",
            State::HalfKept => "half kept",
            State::Kept => "kept",
            State::Unreadable => "unreadable",
        };
        let (files, time) = (count(run.files, "file"), style.time(Timestamp(run.begun)));
        let command = printable(&run.command);
        format!(
            "{:width$}  {state:11}  {files:>11}  {time}  {}  {command:.COMMAND_WIDTH$}",
            run.name, run.project
        )
    })
}

pub(super) fn event(app: &mut App, event: &Event) -> Result<()> {
    app.out
        .show_each_with_time(std::slice::from_ref(event), "time", |event, style| {
            let by = event
                .process
                .as_ref()
                .map_or_else(String::new, |by| format!("{}[{}]", by.name, by.pid));
            let to = event
                .to
                .as_ref()
                .map_or_else(String::new, |to| format!(" -> {to}"));
            format!(
                "{}  {by:22}  {:7}  {}{to}",
                style.time(Timestamp(event.time)),
                event.kind,
                event.subject
            )
        })
}

pub(super) fn outcome(app: &mut App, name: &str, outcome: &Outcome, way: Direction) -> Result<()> {
    if !outcome.applied {
        app.exit = Exit::Conflict;
    }
    let text =
        |style: Style| {
            let mut text: Vec<_> = outcome
                .merged
                .iter()
                .map(|path| format!("merged    {path}"))
                .collect();
            text.extend(outcome.not_empty.iter().map(|path| {
                format!("stays     {path}/: it contains files that the run did not see")
            }));
            for conflict in &outcome.conflicts {
                text.push(format!(
                    "conflict  {}: {}",
                    style.paint(Paint::Strong, &conflict.path),
                    conflict.reason
                ));
            }
            let files = count(outcome.files, "file");
            text.push(match (way, outcome.applied) {
                (Direction::Keep, true) if outcome.files == 0 => {
                    format!("{name} has no changes left to keep")
                }
                (Direction::Keep, true) => format!(
                    "kept {files} of {name}   undo it: nexus run undo {name}   drop the run: \
                 nexus run drop {name}"
                ),
                (Direction::Keep, false) => {
                    "nothing was kept: --skip-conflicts keeps the other changes (a repository's \
                 .git is kept whole or not at all), and --force uses the run's files"
                        .to_owned()
                }
                (Direction::Undo, true) => {
                    format!("reverted {files}; the changes are staged in {name} again")
                }
                (Direction::Undo, false) => {
                    "nothing was reverted: --skip-conflicts reverts the other files".to_owned()
                }
            });
            text.join("\n")
        };
    app.out.show_value(outcome, text)
}
