//! `nexus run keep` and `nexus run drop`.

use std::io::{IsTerminal, Write, stderr, stdin};
use std::path::PathBuf;

use clap::Args;
use nexus_client::{Error, Result};
use nexus_run::{
    AnyPath, FileDiff, KeepOptions, OnConflict, Places, Reply, Request, Run, Runs, State,
};

use super::show::{self, Direction};
use super::{drop_run, here, in_place, on_node};
use crate::app::App;
use crate::exit::Exit;
use crate::format::{count, printable};
use crate::io::io_error;
use crate::style::{Style, has_colors};
use crate::{report, terminal};

/// The number of commits that the warning of `drop` lists.
const COMMITS_SHOWN: usize = 10;

#[derive(Args, Debug)]
pub(super) struct Keep {
    name: String,
    /// The paths to keep, as the summary lists them; `.` is the project [default: all]
    #[arg(value_name = "PATH")]
    changed: Vec<PathBuf>,
    /// Show what would be kept, and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Ask about each hunk of the project's files; the rest and all commits stay in the run
    #[arg(short, long)]
    patch: bool,
    /// Leave your files as they are, and put the run's commits and uncommitted work on the git branch
    /// nexus/NAME
    #[arg(long, conflicts_with_all = ["patch", "changed", "markers", "force"])]
    branch: bool,
    /// Write conflicting lines between markers, for you to resolve
    #[arg(long, conflicts_with = "force")]
    markers: bool,
    /// Leave files with merge conflicts unchanged, and keep the other changes
    #[arg(long, conflicts_with = "force")]
    skip_conflicts: bool,
    /// On a merge conflict, use the run's version of the file; `nexus run undo` restores yours. No
    /// commit is ever overwritten
    #[arg(long)]
    force: bool,
}

impl Keep {
    pub(super) async fn run(self, app: &mut App, runs: &Runs) -> Result<()> {
        let on_conflict = match (self.skip_conflicts, self.force) {
            (true, _) => OnConflict::Skip,
            (_, true) => OnConflict::Overwrite,
            _ => OnConflict::Stop,
        };
        let Self {
            name,
            changed: paths,
            dry_run,
            patch,
            branch,
            markers,
            ..
        } = self;
        let mut options = KeepOptions {
            paths: paths.into_iter().map(AnyPath).collect(),
            picked: None,
            on_conflict,
            markers,
            branch,
            dry_run,
        };
        if patch && runs.is_running(&name) {
            // After a point, the command's writes no longer change the files that are shown.
            runs.ask(&name, &Request::Mark("before choosing".to_owned()))?;
        }
        let run = runs.look(&name)?;
        if let Some(fork) = run.fork() {
            let _unused = runs.take(&name)?;
            if patch || branch || markers {
                return Err(Error::unsupported(
                    "a run on a node is merged as a whole; leave out --patch, --branch and --markers",
                ));
            }
            super::in_folder::warn_if_left(runs, &name);
            on_node::merge(app, fork, &options).await?;
            if app.exit != Exit::Ok || !options.paths.is_empty() || run.summary()?.lines.is_empty()
            {
                return Ok(());
            }
            report::note("what follows, and its undo, concern only the files outside the node");
        }
        show::warn_if_torn(run.may_be_torn());
        if patch {
            let (style, mut has_quit) = (
                Style {
                    color: has_colors(&stderr()),
                    ..app.out.style()
                },
                false,
            );
            options.picked = Some(run.pick(&options.paths, |file, hunks| {
                pick(file, hunks, style, &mut has_quit)
            })?);
        }
        show::outcome(
            app,
            &name,
            &runs.ask(&name, &Request::Keep(options))?,
            if dry_run {
                Direction::DryRun
            } else {
                Direction::Keep
            },
        )
    }
}

/// Prompts on standard error, and returns the line that the user types, or `None` at the end of the input.
fn prompt(question: &str) -> Result<Option<String>> {
    let mut answer = String::new();
    let read = write!(stderr(), "{question} ").and_then(|()| stdin().read_line(&mut answer));
    let length = read.map_err(|error| io_error("could not read the answer", &error))?;
    Ok((length > 0).then(|| answer.trim().to_lowercase()))
}

/// Asks whether to keep each hunk of a file, with the keys of `git add -p`.
fn pick(file: &FileDiff, hunks: &[String], style: Style, has_quit: &mut bool) -> Result<Vec<bool>> {
    let (mut chosen, mut rest) = (Vec::new(), has_quit.then_some(false));
    for (index, hunk) in hunks.iter().enumerate() {
        if rest.is_none() {
            let header = if file.hunks.is_none() && file.readable.is_some() {
                super::reviewing::for_people(file)
            } else if index == 0 {
                file.header()
            } else {
                String::new()
            };
            terminal::say(&style.diff(&(header + hunk)));
        }
        while rest.is_none() && chosen.len() == index {
            match prompt(&format!(
                "({}/{}) Keep this change [y,n,a,d,q,?]?",
                index + 1,
                hunks.len()
            ))?
            .as_deref()
            {
                Some("y" | "yes") => chosen.push(true),
                Some("n" | "no") => chosen.push(false),
                Some("a") => rest = Some(true),
                Some("d") => rest = Some(false),
                Some("q") | None => (rest, *has_quit) = (Some(false), true),
                Some(_) => terminal::say(
                    "y: keep it   n: leave it in the run   a: keep the rest of this file   d: leave the \
                     rest of this file   q: keep what you chose, and leave everything else",
                ),
            }
        }
        chosen.extend(rest);
    }
    Ok(chosen)
}

#[derive(Args, Debug)]
pub(super) struct Discard {
    #[arg(required_unless_present = "all", value_name = "NAME")]
    names: Vec<String>,
    /// Discard only the changes at or below this path, and leave the rest of the run; can be repeated
    #[arg(long = "path", value_name = "PATH", conflicts_with_all = ["all", "force", "everything", "purge"])]
    changed: Vec<PathBuf>,
    /// Drop all runs of this project, except those in which a command is running
    #[arg(long, conflicts_with = "names")]
    all: bool,
    /// Also take back the conversations and caches that agents saved, and keep nothing for `keep-on-drop`; a
    /// renewed login stays, because the earlier one no longer works
    #[arg(long)]
    everything: bool,
    /// Do not ask about commits, worktrees and logins that exist only in the run, and also delete a run whose keep was
    /// interrupted; the real files are left as they are. For a run in place, overwrite your conflicting changes
    #[arg(long)]
    force: bool,
    /// Delete a dropped run in place even if it has the only copy of your changes that --force overwrote
    #[arg(long)]
    purge: bool,
}

impl Discard {
    pub(super) async fn run(mut self, app: &mut App, runs: &Runs) -> Result<()> {
        if !self.changed.is_empty() {
            return self.drop_paths(app, runs);
        }
        if self.all {
            self.names = names_of_project(runs)?;
        }
        for name in &self.names {
            match self.drop(app, runs, name).await {
                Err(error) if self.all => app.exit = report::report(&error, app.out.is_json()),
                dropped => dropped?,
            }
        }
        Ok(())
    }

    fn drop_paths(&self, app: &mut App, runs: &Runs) -> Result<()> {
        let [name] = self.names.as_slice() else {
            return Err(Error::invalid(
                "--path needs exactly one run; repeat --path for each path",
            ));
        };
        on_node::check_is_local(runs, name)?;
        let paths = self.changed.iter().cloned().map(AnyPath).collect();
        let dropped = match runs.ask(name, &Request::Drop(paths))? {
            Reply::Dropped(dropped) => dropped,
            other => return Err(other.unexpected()),
        };
        if runs
            .look(name)?
            .commits()
            .is_ok_and(|commits| !commits.is_empty())
        {
            report::warn("the run's commits are unchanged, and may still contain these changes");
        }
        let (files, point) = (count(dropped.files, "file"), dropped.point);
        app.out.show_value(&dropped, |_| {
            format!("dropped {files} of {name}   undo it: nexus run back {name} {point}")
        })
    }

    async fn drop(&self, app: &mut App, runs: &Runs, name: &str) -> Result<()> {
        if runs.is_in_place(name) {
            if self.everything {
                return Err(Error::invalid(
                    "a run in place has no copy of agents' conversations and caches; leave out --everything",
                ));
            }
            if in_place::restore(app, runs, name, self.force, self.purge)? {
                return Ok(());
            }
        } else if let Ok(mut run) = runs.take(name) {
            // Otherwise `drop_run` reports why the run cannot be opened, or drops it if it is unreadable.
            if self.everything {
                self.confirm(&run)?;
                for it in run.withdraw_agent_state()? {
                    report::warn(&format!(
                        "what the run saved in {} could not be taken back: {}",
                        it.path,
                        printable(&it.reason)
                    ));
                }
            } else {
                run.save_agent_state()?;
                self.confirm(&run)?;
                keep_on_drop(&mut run)?;
            }
        }
        drop_run(app, runs, name, self.force).await?;
        app.out
            .show(|| serde_json::json!({"dropped": name}), |_| String::new())
    }

    /// Warns of what would be lost besides the project's changes. A person at a terminal must confirm that.
    fn confirm(&self, run: &Run) -> Result<()> {
        let name = run.name();
        let or_warn = |found: Result<Vec<String>>, what: &str| {
            found
                .inspect_err(|error| {
                    report::warn(&format!(
                        "{name} may have {what} that exist nowhere else: {error}"
                    ));
                })
                .unwrap_or_default()
        };
        let (commits, losses) = (
            or_warn(run.commits(), "commits"),
            or_warn(run.losses(), "files"),
        );
        for loss in &losses {
            report::warn(&format!("dropping {name} discards {}", printable(loss)));
        }
        if !commits.is_empty() {
            report::warn(&format!(
                "dropping {name} discards {} found nowhere else:",
                count(commits.len() as u64, "commit")
            ));
        }
        for commit in commits.iter().rev().take(COMMITS_SHOWN) {
            terminal::say(&format!("  {}", printable(commit)));
        }
        if self.force
            || commits.is_empty() && losses.is_empty()
            || !stdin().is_terminal()
            || !stderr().is_terminal()
            || matches!(
                prompt("Drop it anyway [y/N]?")?.as_deref(),
                Some("y" | "yes")
            )
        {
            return Ok(());
        }
        Err(Error::conflict(format!(
            "the run was not dropped; save its work with `nexus run keep {name} --branch`, or a file with `nexus run keep {name} PATH`"
        )))
    }
}

fn keep_on_drop(run: &mut Run) -> Result<()> {
    if let Some(outcome) = run.keep_on_drop()? {
        report::note(&format!(
            "kept {} that `keep-on-drop` names",
            count(outcome.files, "file")
        ));
        outcome.notes.iter().for_each(|note| report::warn(note));
        for path in outcome
            .skipped
            .iter()
            .chain(outcome.conflicts.iter().map(|it| &it.path))
        {
            report::warn(&format!(
                "{path} also changed outside the run, and stays as it is"
            ));
        }
    }
    Ok(())
}

/// Returns the runs of the current project in which no command is running.
fn names_of_project(runs: &Runs) -> Result<Vec<String>> {
    let (here, mut names) = (here()?, Vec::new());
    let project = Places::of_user()?.project_of(&here).to_owned();
    for run in runs.list()? {
        match run.state {
            _ if run.folder != project && run.folder != here => report::note(&format!(
                "{} stays, because it is not of this project",
                run.name
            )),
            State::Running => report::note(&format!(
                "{} stays, because a command is running in it",
                run.name
            )),
            // Each has built on the earlier ones, so the newest is reverted first.
            _ if run.in_place => names.insert(0, run.name),
            _ => names.push(run.name),
        }
    }
    Ok(names)
}
