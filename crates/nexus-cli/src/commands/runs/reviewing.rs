//! `nexus run diff` and `nexus run compare`: print a patch, followed by comments on what it leaves out.

use std::path::PathBuf;

use clap::Args;
use nexus_client::Result;
use nexus_run::{AnyPath, DiffOptions, FileDiff, Omitted};
use serde_json::json;

use crate::app::App;
use crate::format::{count, printable};
use crate::readable_diff;
use crate::style::{Paint, Style};

/// The maximum number of `+` and `-` signs in a line of `--stat`.
const BAR_WIDTH: usize = 40;

#[derive(Args, Debug)]
pub(super) struct Review {
    /// The paths to show, as the summary lists them [default: the project's files that git does not ignore]
    #[arg(value_name = "PATH")]
    changed: Vec<PathBuf>,
    /// Show only the number of changed lines in each file
    #[arg(long)]
    pub(super) stat: bool,
    /// Also show ignored files, git's own files and files outside the project; --json implies this
    #[arg(long)]
    all: bool,
    /// Compare documents and notebooks as on a terminal, although the output is then no patch
    #[arg(long)]
    readable: bool,
    /// Do not send the output to $PAGER
    #[arg(long)]
    no_pager: bool,
}

impl Review {
    pub(super) fn options(&self, app: &App) -> DiffOptions {
        DiffOptions {
            paths: self.changed.iter().cloned().map(AnyPath).collect(),
            all: self.all || app.out.is_json(),
            binary: !(self.stat || self.readable || app.out.is_json() || app.out.is_live()),
        }
    }

    /// A pipe or a file gets the exact bytes, which `git apply` accepts. It skips the comments.
    pub(super) fn show(&self, app: &mut App, review: &nexus_run::Review) -> Result<()> {
        if app.out.is_json() {
            return review.files.iter().try_for_each(|file| {
                let hunks = file.hunks.as_ref().filter(|_| !self.stat);
                let mut value = json!({"path": file.path, "old_mode": file.old_mode, "new_mode": file.new_mode, "hunks": hunks, "lines": file.lines});
                if let Some(readable) = &file.readable {
                    let hunks = (!self.stat).then_some(&readable.hunks);
                    value["readable"] = json!({"hunks": hunks, "lines": readable.lines, "notes": readable.notes});
                }
                app.out.line(&value.to_string())
            });
        }
        let style = app.out.style();
        let mut text = match (self.stat, self.readable || app.out.is_live() || style.color) {
            (true, _) => stat(&review.files, style),
            (false, true) => review
                .files
                .iter()
                .map(for_people)
                .filter(|it| !it.is_empty())
                .map(|it| style.diff(&it) + "\n")
                .collect(),
            (false, false) => review.files.iter().map(for_programs).collect(),
        };
        let commits = review
            .commits
            .iter()
            .map(|commit| format!("commit {commit}"));
        let omitted = review.omitted.iter().map(not_shown);
        let advice = (!review.omitted.is_empty())
            .then(|| "to see these files, name their path or add --all".to_owned());
        for comment in commits
            .chain(review.remarks.iter().cloned())
            .chain(omitted)
            .chain(advice)
        {
            text += &(style.paint(Paint::Faint, &format!("# {}", printable(&comment))) + "\n");
        }
        match text.strip_suffix('\n') {
            Some(text) if self.no_pager => app.out.line(text),
            Some(text) => app.out.paged(text),
            None => Ok(()),
        }
    }
}

pub(super) fn for_people(file: &FileDiff) -> String {
    match &file.readable {
        Some(it) => file.header() + &readable_diff::notes(&it.notes) + &it.hunks,
        None => file.patch(),
    }
}

/// Returns the patch. If that has no lines to read, the comparison of the text comes first, as comments.
fn for_programs(file: &FileDiff) -> String {
    match file.readable.as_ref().filter(|_| file.hunks.is_none()) {
        Some(it) => {
            let comments = readable_diff::comments(&it.notes, &it.hunks);
            format!("# {}\n{comments}{}", printable(&file.path), file.patch())
        }
        None => file.patch(),
    }
}

fn lines_of(file: &FileDiff) -> Option<(usize, usize)> {
    file.shown().map(|(_, lines)| lines).or(file.lines)
}

pub(super) fn not_shown(group: &Omitted) -> String {
    format!(
        "not shown: {} ({}, {})",
        group.path,
        count(group.files, "file"),
        group.reason
    )
}

fn stat(files: &[FileDiff], style: Style) -> String {
    if files.is_empty() {
        return String::new();
    }
    let counts = || files.iter().filter_map(lines_of);
    let width = files
        .iter()
        .map(|file| file.path.chars().count())
        .max()
        .unwrap_or(0)
        .min(60);
    let most = counts()
        .map(|(added, removed)| added + removed)
        .fold(BAR_WIDTH, usize::max);
    let bar = |paint, sign: &str, lines: usize| {
        style.paint(paint, &sign.repeat((lines * BAR_WIDTH).div_ceil(most)))
    };
    let line = |file: &FileDiff| match lines_of(file) {
        Some((added, removed)) => {
            let bars = bar(Paint::Added, "+", added) + &bar(Paint::Removed, "-", removed);
            format!(" {:width$} | {:>6} {bars}\n", file.path, added + removed)
        }
        None => format!(" {:width$} | binary\n", file.path),
    };
    let (added, removed) = counts().fold((0, 0), |sum, lines| (sum.0 + lines.0, sum.1 + lines.1));
    let total = format!(
        " {} changed, +{added} -{removed}\n",
        count(files.len() as u64, "file")
    );
    files.iter().map(line).chain([total]).collect()
}
