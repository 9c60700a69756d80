//! [`Session`]: runs one command in a run, serving its view, terminal and control socket until it
//! exits.

use std::ffi::OsString;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use nexus_kernel::{Error, Result};
use parking_lot::Mutex;
use signal_hook::consts::SIGINT;

use crate::clock;
use crate::controls::Controls;
use crate::failure::Context;
use crate::files::real;
use crate::journal::Record;
use crate::network::Network;
use crate::network::rules::HostRule;
use crate::paths::{AnyPath, Places, resolved};
use crate::rules::hosts;
use crate::rules::{self, Access, Rule, Rules};
use crate::run::Run;
use crate::sandbox::cgroup::Cgroups;
use crate::sandbox::layout::Layout;
use crate::summary::Summary;
use crate::terminal::Terminal;
use crate::view::View;
use crate::view::watcher::Watches;

mod executables;
mod in_place;
pub(crate) mod job;
mod joining;
mod process;
mod services;

use services::CommandServices;

/// A command to execute in a run, with its options.
pub struct Session {
    /// The program and its arguments.
    pub command: Vec<OsString>,
    /// Rules that apply for the rest of the run and override the rule files.
    pub rules: Vec<Rule>,
    /// The network rules and limits that apply for the rest of the run.
    pub controls: Controls,
    /// How long a prompt waits for the user's answer.
    pub patience: Duration,
    /// A folder that is shown instead of the project and is written directly, without staging.
    pub passage: Option<PathBuf>,
}

/// The result of a command.
pub struct Ended {
    /// The exit status, as a shell would report it.
    pub status: u8,
    /// How long the command ran.
    pub took: Duration,
    /// The changes that the command made.
    pub summary: Summary,
    /// The run, which is still locked.
    pub run: Run,
}

/// Terminates this process with `SIGINT` if `status` shows that Ctrl-C ended the command. A shell
/// leaves a loop only if the signal killed its command; the exit status alone is not enough.
pub fn pass_on_interrupt(status: u8) {
    if i32::from(status) == 128 + SIGINT {
        let _ = signal_hook::low_level::emulate_default_handler(SIGINT);
    }
}

impl Rule {
    /// Hides paths from all later commands, by a rule in the user's file. Returns that file.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if a path or the rule file is invalid.
    pub fn hide(places: &Places, here: &Path, paths: Vec<PathBuf>) -> Result<PathBuf> {
        let rules = Vec::from_iter(paths.into_iter().map(|path| Self {
            access: Access::Hidden,
            path,
        }));
        let paths = Vec::from_iter(whole(places, here, &rules)?.into_iter().map(|it| it.path));
        let (file, rules) = (
            rules::hide(places, &paths)?,
            rules::load(places, places.project_of(here), &[])?,
        );
        match rules.paths().find(|(path, access)| *access != Access::Hidden && paths.iter().any(|it| it == path)) {
            None => Ok(file),
            Some((path, _)) => Err(Error::conflict("the rule was added, but a [[project]] section overrides it here; remove the path from that section")
                .with("path", path.display()).with("file", file.display())),
        }
    }

    /// Returns all rules that would apply to a new run in this folder with these flags, with paths
    /// shortened for display.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if a rule or rule file is invalid.
    pub fn all(places: &Places, here: &Path, flags: &[Self]) -> Result<Vec<Self>> {
        let project = places.project_of(here);
        let rules = rules::load(places, project, &whole(places, here, flags)?)?.written();
        Ok(rules
            .into_iter()
            .map(|rule| Self {
                path: places.shown(project, &rule.path).into(),
                ..rule
            })
            .collect())
    }
}

impl HostRule {
    /// Returns the rules for hosts that would apply to a new run in this folder with these flags. The
    /// last one is for all other hosts.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if a rule or rule file is invalid, or the variable of a secret is not set.
    pub fn all(places: &Places, here: &Path, flags: &Controls) -> Result<Vec<Self>> {
        let (rules, secrets) = hosts::network(places, places.project_of(here), flags)?;
        let written = rules.written();
        if rules.restrict() || !secrets.is_empty() {
            Network::new(rules, &secrets, &[])?;
        }
        Ok(written)
    }
}

/// Converts the paths of rules given as flags to absolute paths.
fn whole(places: &Places, directory: &Path, rules: &[Rule]) -> Result<Vec<Rule>> {
    let whole = |rule: &Rule| {
        let path = match rule.path.to_str() {
            Some(text) if nexus_text::is_unexpanded(text) => places.expand(text)?,
            _ => rule.path.clone(),
        };
        Ok(Rule {
            access: rule.access,
            path: places.whole(directory, &path),
        })
    };
    rules.iter().map(whole).collect()
}

impl Session {
    /// Runs the command to completion, using this process's terminal and standard streams. Any
    /// processes that it leaves running are killed. See [`become_sandbox`](crate::become_sandbox).
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if the system does not allow a sandbox, `NotFound` if the program does
    /// not exist, and `InvalidArgument` if a rule or rule file is invalid.
    pub fn run(self, mut run: Run) -> Result<Ended> {
        if run.is_in_place() {
            return self.run_in_place(run);
        }
        let project = run.state.project.clone();
        let here = directory_in(&project);
        let rules = self.rules_for(&mut run, &current_directory(&project))?;
        let mut layout = self.layout(&run, &rules, &here)?;
        let (network, cgroups) = self.apply_controls(&mut run, &mut layout)?;
        let hide = |word: &OsString| {
            network
                .as_ref()
                .map_or_else(|| word.clone(), |it| it.hide(word))
        };
        let words: Vec<_> = self.command.iter().map(hide).collect();
        let command = label(&words);
        // Changes left by an interrupted command get their own point, so that they are not
        // attributed to this command.
        run.mark("interrupted")?;
        run.follow_repositories()?;
        let since = run.state.points.len();
        let first_content = if run.state.entered.is_some() {
            0
        } else {
            run.contents.next()
        };
        run.enter(&command, &layout)?;

        let (name, folder, time_max) = (
            run.name.clone(),
            run.folder.clone(),
            run.state.controls.limits.time,
        );
        let project = run.state.project.clone();
        let (view, news) = open_view(run, rules)?;
        let (view, started) = (Arc::new(Mutex::new(Some(view))), Instant::now());
        let terminal = Terminal::open(self.patience)
            .could_not("create a terminal for the command", "/dev/ptmx")?;
        let (terminal, slave) = terminal
            .map(|(terminal, slave)| (Arc::new(terminal), slave))
            .unzip();
        let serving = CommandServices {
            view: &view,
            terminal: terminal.as_ref(),
            network: network.as_ref(),
            cgroups: &cgroups,
            name: &name,
            folder: &folder,
            project: &project,
            news,
            time_max,
        };
        let status = serving.serve(layout, &words, slave);
        terminal.inspect(|terminal| terminal.restore());
        let took = started.elapsed();

        let run = view.lock().take().map(|view| view.run);
        let mut run =
            run.ok_or_else(|| Error::unavailable("the run's filesystem stopped unexpectedly"))?;
        let summary = run.leave(
            &command,
            since,
            first_content,
            status.as_ref().ok().copied(),
        )?;
        Ok(Ended {
            status: status?,
            took,
            summary,
            run,
        })
    }

    fn layout(&self, run: &Run, rules: &Rules, here: &Path) -> Result<Layout> {
        let passage = self
            .passage
            .as_deref()
            .map(|passage| (run.state.project.as_path(), passage));
        let mut layout = Layout::new(&run.folder, rules, here, passage)?;
        if let Some(program) = self.command.first() {
            layout.bypass(executables::of_agent(run, run.settings()?, rules, program));
        }
        Ok(layout)
    }

    /// Sets up the network and the limits, and records the flags for them once they are known to work.
    fn apply_controls(
        &self,
        run: &mut Run,
        layout: &mut Layout,
    ) -> Result<(Option<Network>, Cgroups)> {
        let mut controls = run.state.controls.clone();
        controls.extend(self.controls.clone());
        let (rules, secrets) = hosts::network(&run.places, &run.state.project, &controls)?;
        let is_filtered = rules.restrict() || !secrets.is_empty() || !controls.published.is_empty();
        let network = is_filtered
            .then(|| Network::new(rules, &secrets, &controls.published))
            .transpose()?;
        if let Some(network) = &network {
            let (inside, files) = network.layout(&run.folder)?;
            layout.network = Some(inside);
            layout.files = files
                .into_iter()
                .map(|(place, file)| (AnyPath(place), AnyPath(file)))
                .collect();
        }
        let (cgroups, limits) = Cgroups::create(&controls.limits, network.is_some())?;
        layout.limits = limits;
        let limited = run.contents.limit(controls.limits.staged);
        limited.could_not("measure the staged files", run.contents.folder())?;
        if controls != run.state.controls {
            run.record(Record::Controlled {
                controls: Box::new(self.controls.clone()),
                asked: false,
            })?;
        }
        Ok((network, cgroups))
    }

    fn rules_for(&self, run: &mut Run, here: &Path) -> Result<Rules> {
        let project = run.state.project.clone();
        let unfit = |why| Err(Error::invalid(why).with("folder", project.display()));
        if !run.state.unfinished.is_empty() {
            let name = &run.name;
            return Err(Error::conflict(format!(
                "the run is half kept because a keep or undo was interrupted; finish it \
                 first: nexus run keep {name}"
            )));
        }
        if real::lacks_openat2() {
            return Err(Error::unsupported(
                "`nexus run` needs Linux 5.12 or later, and this kernel has no openat2; \
                 `nexus run --in-place` works without it, but protects less",
            ));
        }
        check_project(&project)?;
        let flags = whole(&run.places, here, &self.rules)?;
        let rules = rules::load(
            &run.places,
            &project,
            &[&run.state.rules[..], &flags].concat(),
        )?;
        if rules.verdict(&project, &real::is_directory).access == Access::Hidden {
            return unfit(
                "a rule hides this folder; list the rules with `nexus run rules`, or \
                 override it with `--allow .`",
            );
        }
        let limits_project = |(path, access): &(&Path, Access)| {
            *access != Access::Allow && path.starts_with(&project)
        };
        if self.passage.is_some()
            && let Some((path, _)) = rules.all().find(limits_project)
        {
            return Err(Error::unsupported(
                "rules cannot be enforced in a node's directory, which takes the place of the \
                 current folder; start from a folder in which no rule applies, such as an empty one",
            )
            .with("rule for", path.display()));
        }
        flags
            .into_iter()
            .try_for_each(|rule| run.record(Record::Ruled { rule, asked: false }))?;
        Ok(rules)
    }
}

fn check_project(project: &Path) -> Result<()> {
    let unfit = |why: &'static str| Err(Error::invalid(why).with("folder", project.display()));
    if project.parent().is_none()
        || crate::view::NEVER_SHOWN
            .iter()
            .any(|own| project.starts_with(own))
    {
        return unfit("cannot start a run in this folder; change to the project's folder first");
    }
    if !real::metadata(project)
        .could_not("inspect the run's project folder", project)?
        .is_some_and(|found| found.is_dir())
    {
        return unfit("the run's project folder no longer exists; restore it, or drop the run");
    }
    Ok(())
}

/// Returns the view of a run, and a descriptor that is readable when real files have changed.
fn open_view(run: Run, rules: Rules) -> Result<(View, Option<OwnedFd>)> {
    let (project, folder) = (run.state.project.clone(), run.folder.clone());
    let watches = Watches::new();
    let news = watches
        .signal()
        .could_not("watch the real files", &project)?;
    let mut view = View::new(run, rules, watches)?;
    view.hide_outside_commits()
        .could_not("write the run's journal", &folder)?;
    Ok((view, news))
}

fn current_directory(project: &Path) -> PathBuf {
    std::env::current_dir().map_or_else(|_| project.to_owned(), |here| resolved(&here))
}

/// Returns the directory in which a command starts: the current one if it is in the project.
fn directory_in(project: &Path) -> PathBuf {
    Some(current_directory(project))
        .filter(|here| here.starts_with(project))
        .unwrap_or_else(|| project.to_owned())
}

fn label(command: &[impl AsRef<std::ffi::OsStr>]) -> String {
    Vec::from_iter(command.iter().map(|word| word.as_ref().to_string_lossy())).join(" ")
}

impl Run {
    fn enter(&mut self, command: &str, layout: &Layout) -> Result<()> {
        let (boot, filtered) = (clock::boot(), layout.network.is_some());
        self.record_durably(Record::Entered {
            command: command.to_owned(),
            boot,
            filtered,
        })?;
        if layout.limits.memory.is_some() {
            let text = "no cgroup is available, so the limit of memory applies to each process alone; \
                `systemd-run --user --scope -p Delegate=yes nexus run ...` provides one";
            self.record(Record::Notice {
                text: text.to_owned(),
            })?;
        }
        Ok(())
    }

    /// Makes the changes of the command that has just ended durable, and summarises them.
    fn leave(
        &mut self,
        command: &str,
        since: usize,
        first_content: u64,
        status: Option<u8>,
    ) -> Result<Summary> {
        if self.contents.is_full() {
            let text = "a write failed because the run reached its limit of staged bytes, which also counts \
 what its points refer to; raise it with --max-staged, or keep and drop the run";
            self.record(Record::Notice {
                text: text.to_owned(),
            })?;
        }
        self.is_live = false;
        self.contents
            .limit(None)
            .could_not("flush the run", self.contents.folder())?;
        if let Err(error) = self.save_agent_state() {
            let text = format!(
                "the agent's conversations are still in the run, and a keep or drop saves them: {error}"
            );
            self.record(Record::Notice { text })?;
        }
        self.settle_databases()
            .could_not("compare a database", &self.folder)?;
        let summary = self.summary_since(since)?.with(self, &self.state.in_last);
        self.mark(command)?;
        let flushed = self.contents.flush_from(first_content);
        flushed.could_not("flush the run", self.contents.folder())?;
        self.record_durably(Record::Left { status })?;
        Ok(summary)
    }

    /// Summarises the changes of the last command, which started after this point.
    fn summary_since(&self, point: usize) -> Result<Summary> {
        let stage = &self.state.stage;
        let mut summary = match point == self.state.points.len() {
            true => self.summarize(stage.changes_since_point())?,
            // What was kept during the command is no longer a change.
            false
                if self
                    .state
                    .keeps
                    .last()
                    .is_some_and(|keep| keep.command == Some(self.state.commands)) =>
            {
                self.summarize(stage.changes())?
            }
            false => {
                let then = self.stage_when(|then| then.commands == self.state.commands)?;
                let sets = stage.sets_to(&then);
                self.summarize(
                    sets.iter()
                        .filter_map(|set| stage.change_from(&set.0, set.1.as_ref())),
                )?
            }
        };
        summary.since = point;
        summary.point += usize::from(stage.has_moved_since_point());
        Ok(summary)
    }
}
