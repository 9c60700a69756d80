//! Formats the output of `nexus run`: summaries, lists and the results of keep and undo.

use std::io::stderr;
use std::time::Duration;

use nexus_client::{Result, Timestamp};
use nexus_run::{
    Event, HostRule, Line, Listed, Mark, Outcome, Reply, Rule, State, Summary, Traffic,
};
use nexus_text::short_list;

use crate::app::App;
use crate::exit::Exit;
use crate::format::{count, printable, shell_word, size};
use crate::style::{Paint, Style, has_colors};
use crate::{json, report, terminal};

/// The maximum width of the column of paths.
const PATH_WIDTH_MAX: usize = 40;
const REFUSALS_SHOWN: usize = 5;
const HOSTS_SHOWN: usize = 12;
/// The number of characters of a command that the list of runs shows.
const COMMAND_WIDTH: usize = 60;
pub(super) const TORN: &str = "the machine went down during this run, so files that the command had \
     not flushed may be truncated";

/// Whether a summary ends with the commands that the user can run next.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Advice {
    Given,
    None,
}

#[derive(Clone, Copy)]
pub(super) enum Direction {
    Keep,
    DryRun,
    Undo,
    /// The drop of a run in place.
    Drop,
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
        Reply::Points(points) => app.out.show_each_with_time(points, "time", |point, style| {
            format!(
                "{:>3}  {}  {}",
                point.number,
                style.time(Timestamp(point.time)),
                point.label
            )
        }),
        _ => Err(reply.unexpected()),
    }
}

pub(super) fn warn_if_torn(may_be_torn: bool) {
    if may_be_torn {
        report::warn(TORN);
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
    text.extend(lines(&summary.lines, style));
    if !summary.refused.is_empty() {
        let refused = short_list(&summary.refused, REFUSALS_SHOWN);
        text.push(format!("refused by rules: {refused}"));
    }
    text.extend(summary.conversations_saved.iter().map(|agent| {
        format!("the conversations of {agent} are saved, and can be resumed outside the run")
    }));
    text.extend(tokens_read(summary));
    text.extend(network(summary));
    text.extend(summary.notices.iter().cloned());
    if advice == Advice::Given && !summary.lines.is_empty() {
        if summary.in_place {
            text.push(
                "these changes are already in the folder, and a drop reverts them".to_owned(),
            );
        }
        text.push(format!("keep it: nexus run keep {name}   look: nexus run diff {name}   drop it: nexus run drop {name}"));
    }
    text.join("\n")
}

pub(super) fn tokens_read(summary: &Summary) -> Vec<String> {
    let (mut text, mut words) = (Vec::new(), Vec::new());
    for (path, programs) in &summary.tokens_read {
        let programs = Vec::from_iter(programs.iter().map(|it| printable(it))).join(", ");
        text.push(format!("the tokens in {path} were read by {programs}"));
        words.push(path.strip_prefix("~/").map_or_else(
            || shell_word(path),
            |rest| format!("~/{}", shell_word(rest)),
        ));
    }
    text.extend(
        (!words.is_empty())
            .then(|| format!("hide them from now on: nexus run hide {}", words.join(" "))),
    );
    text
}

fn length(took: Duration) -> String {
    match took.as_secs() {
        0..10 => format!("{:.1} s", took.as_secs_f64()),
        seconds @ 10..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds / 60),
    }
}

pub(super) fn lines(lines: &[Line], style: Style) -> Vec<String> {
    let widths = lines.iter().map(|line| line.path.chars().count());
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
    lines.iter().map(line).collect()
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

fn traffic(traffic: &Traffic) -> String {
    match &traffic.refused {
        Some(reason) => reason.clone(),
        None => format!(
            "sent {}, received {}",
            size(traffic.sent),
            size(traffic.received)
        ),
    }
}

fn network(summary: &Summary) -> Vec<String> {
    let mut text = Vec::new();
    if summary.network_is_open && !summary.in_place {
        text.push("the network was open, and what was sent cannot be undone; --net and --allow-host restrict it".to_owned());
    }
    let (mut reached, refused): (Vec<_>, Vec<_>) =
        summary.hosts.iter().partition(|it| it.refused.is_none());
    reached.sort_by_key(|it| std::cmp::Reverse(it.sent));
    for (verb, hosts) in [("reached", &reached), ("refused", &refused)] {
        text.extend(
            hosts
                .iter()
                .take(HOSTS_SHOWN)
                .map(|it| format!("{verb} {}: {}", it.host, traffic(it))),
        );
        if hosts.len() > HOSTS_SHOWN {
            text.push(format!(
                "{verb} {} more; see `nexus run log {}`",
                hosts.len() - HOSTS_SHOWN,
                summary.run
            ));
        }
    }
    if reached.iter().any(|it| it.sent > 0) {
        text.push("what was sent cannot be undone".to_owned());
    }
    text
}

pub(super) fn rules(app: &mut App, paths: &[Rule], hosts: &[HostRule]) -> Result<()> {
    app.out.show_each(paths, |rule, _| {
        format!("{:9}  {}", rule.access, rule.path.display())
    })?;
    // Programs that know only rules for paths get no other lines as long as there are no other rules.
    let is_open = matches!(hosts, [only] if only.access == nexus_run::Permission::Allow);
    let hosts = if is_open && app.out.is_json() {
        &[]
    } else {
        hosts
    };
    app.out.show_each(hosts, |rule, _| {
        format!("{:9}  host {}", rule.access, rule.hosts)
    })
}

pub(super) fn list(app: &mut App, runs: &[Listed]) -> Result<()> {
    let now = app.now;
    let width = runs.iter().map(|run| run.name.len()).max().unwrap_or(0);
    app.out.show_each_with_time(runs, "begun", |run, style| {
        let state = match run.state {
            State::Running => "running",
            State::Ended => "ended",
            State::Interrupted => "interrupted",
            State::HalfKept => "half kept",
            State::Kept => "kept",
            State::Dropped => "dropped",
            State::Unreadable => "unreadable",
        };
        let (files, time) = (count(run.files, "file"), style.time(Timestamp(run.begun)));
        let place = if run.in_place { " (in place)" } else { "" };
        let command = printable(&run.command);
        let doing = run
            .last_activity
            .as_ref()
            .zip(run.active)
            .filter(|_| run.state == State::Running);
        let doing = doing.map_or_else(String::new, |(activity, time)| {
            let ago = Duration::from_nanos(now.0.saturating_sub(time).max(0).unsigned_abs());
            format!("  ({activity} {} ago)", length(ago))
        });
        format!(
            "{:width$}  {state:11}  {files:>11}  {time}  {}{place}  {command:.COMMAND_WIDTH$}{doing}",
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
            let traffic = event
                .traffic
                .as_ref()
                .map_or_else(String::new, |it| format!(": {}", traffic(it)));
            format!(
                "{}  {by:22}  {:7}  {}{to}{traffic}",
                style.time(Timestamp(event.time)),
                event.kind,
                event.subject
            )
        })
}

pub(super) fn outcome(app: &mut App, name: &str, reply: &Reply, way: Direction) -> Result<()> {
    let Reply::Outcome(outcome) = reply else {
        return Err(reply.unexpected());
    };
    if !outcome.applied || !outcome.marked.is_empty() {
        app.exit = Exit::Conflict;
    }
    app.out.show_value(outcome, |style| {
        let mut text = lines(&outcome.lines, style);
        let merged = if matches!(way, Direction::DryRun) {
            "merges"
        } else {
            "merged"
        };
        let lists = [
            (merged, &outcome.merged, ""),
            (
                "markers",
                &outcome.marked,
                ": resolve the lines between <<<<<<< ours (yours) and >>>>>>> theirs (the run's)",
            ),
            (
                "stays",
                &outcome.not_empty,
                "/: it contains files that the run did not see",
            ),
            (
                "skipped",
                &outcome.skipped,
                ": it also changed outside the run",
            ),
        ];
        for (verb, paths, remark) in lists {
            text.extend(paths.iter().map(|path| format!("{verb:9} {path}{remark}")));
        }
        for conflict in &outcome.conflicts {
            text.push(format!(
                "conflict  {}: {}",
                style.paint(Paint::Strong, &conflict.path),
                printable(&conflict.reason)
            ));
        }
        text.extend(outcome.notes.iter().map(|note| printable(note)));
        text.push(conclusion(name, outcome, way));
        text.join("\n")
    })
}

fn conclusion(name: &str, outcome: &Outcome, way: Direction) -> String {
    let files = count(outcome.files, "file");
    let markers = match outcome.has_conflicting_lines() {
        true => "--markers writes conflicting lines for you to resolve, ",
        false => "",
    };
    let ways = format!(
        "{markers}--skip-conflicts keeps the other changes, --force uses the run's files, and --branch \
         puts its work on a git branch"
    );
    match (way, outcome.applied) {
        (Direction::Keep | Direction::DryRun, true) if outcome.files == 0 => {
            format!("no changes of {name} are left to keep, or none were chosen")
        }
        (Direction::Keep, true) => format!(
            "kept {files} of {name}   undo it: nexus run undo {name}   drop the run: nexus run drop {name}"
        ),
        (Direction::Keep, false) => format!("nothing was kept: {ways}"),
        (Direction::DryRun, true) => {
            format!("this would keep {files} of {name}; nothing was changed")
        }
        (Direction::DryRun, false) => format!("nothing would be kept: {ways}"),
        (Direction::Drop, true) => format!(
            "restored {files}   undo it: nexus run undo {name}   delete the run: nexus run drop {name}"
        ),
        (Direction::Drop, false) => format!(
            "nothing was restored: `nexus run keep {name} PATH` exempts a file from the drop, and --force \
             overwrites your changes, which an undo brings back"
        ),
        (Direction::Undo, true) if outcome.in_place && !outcome.conflicts.is_empty() => {
            format!(
                "not all changes of {name} are back: those with a conflict were skipped; once you have resolved it, repeat `nexus run undo {name}`"
            )
        }
        (Direction::Undo, true) if outcome.in_place => {
            format!("the changes of {name} are in the folder, and can be kept or dropped again")
        }
        (Direction::Undo, true) => {
            format!("reverted {files}; the changes are staged in {name} again")
        }
        (Direction::Undo, false) => {
            "nothing was reverted: --skip-conflicts reverts the other files".to_owned()
        }
    }
}
