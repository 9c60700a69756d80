//! `run`: a command on a private view of a folder, and what becomes of its changes.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use nexus_client::{Error, Result};
use nexus_run::{Access, AnyPath, OnConflict, Places, RUN_VARIABLE, Reply, Request, Rule, Runs};

use crate::app::App;
use crate::exit::Exit;
use crate::location::RemotePath;
use crate::points;

mod enter;
mod hook;
mod on_node;
mod show;

#[derive(Args, Debug)]
#[command(
    disable_help_subcommand = true,
    override_usage = "nexus run [OPTIONS] -- <COMMAND>...\n       nexus run <ACTION>",
    subcommand_help_heading = "Actions",
    after_help = "\
Examples:
  nexus run -- claude                        An agent, on this folder
  nexus run -- npm install                   ... or any command
  nexus run --deny .env --ask ~/notes -- bash
  nexus run diff amber-3                     Look at what it did
  nexus run keep amber-3 src README.md       Keep some of it
  nexus run drop amber-3
  nexus run --on nx:/project -- make         In a fork of a directory of a node

The command sees this folder and your home folder as they are, without the secrets in it, and may
change both: but only in its run, until you keep that. The rest of the machine is read-only, and /tmp
is its own. The network is not limited. The exit status is the command's."
)]
pub struct RunCommand {
    #[command(subcommand)]
    action: Option<Action>,
    /// What to call the run
    #[arg(long)]
    name: Option<String>,
    /// Work in a fork of this directory of the node, which is shown in place of this folder
    #[arg(long, value_name = "nx:PATH")]
    on: Option<RemotePath>,
    #[command(flatten)]
    flags: Flags,
    /// The program and its arguments
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// Each may be given several times, and holds for the rest of the run.
#[derive(Args, Debug)]
#[command(next_help_heading = "Rules, for a path and all below it; the most specific one counts")]
struct Flags {
    /// It may be changed, in the run
    #[arg(long, value_name = "PATH")]
    allow: Vec<PathBuf>,
    /// It may be read
    #[arg(long, value_name = "PATH")]
    read_only: Vec<PathBuf>,
    /// You are asked on the terminal before it is read or changed
    #[arg(long, value_name = "PATH")]
    ask: Vec<PathBuf>,
    /// It is seen, and cannot be opened
    #[arg(long, value_name = "PATH")]
    deny: Vec<PathBuf>,
    /// It is not there; '**/*.pem' is such names at any depth
    #[arg(long, alias = "hide", value_name = "PATH")]
    hidden: Vec<PathBuf>,
    /// How long a question waits before the answer is no
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = points::length)]
    ask_timeout: Duration,
    /// Print no summary afterwards
    #[arg(short, long, help_heading = None::<&str>)]
    quiet: bool,
}

impl Flags {
    fn rules(&self) -> Vec<Rule> {
        let lists = [
            (Access::Allow, &self.allow),
            (Access::ReadOnly, &self.read_only),
            (Access::Ask, &self.ask),
            (Access::Deny, &self.deny),
            (Access::Hidden, &self.hidden),
        ];
        let rules = lists.into_iter().flat_map(|(access, paths)| {
            paths.iter().map(move |path| Rule {
                access,
                path: path.clone(),
            })
        });
        rules.collect()
    }
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the runs
    #[command(alias = "ls")]
    List,
    /// Show what a run has changed, by directory
    #[command(alias = "status")]
    Show {
        /// This one inside a run, else the newest, if none is given
        name: Option<String>,
    },
    /// Show it line by line
    Diff {
        name: Option<String>,
        /// As the summary names them; all if none is given
        #[arg(value_name = "PATH")]
        changed: Vec<PathBuf>,
    },
    /// Write the changes into the real files; what you have changed since is merged by lines
    Keep {
        name: String,
        /// As the summary names them; `.` is the project; all if none is given
        #[arg(value_name = "PATH")]
        changed: Vec<PathBuf>,
        /// Where lines cannot be merged, leave the real file, and keep the rest
        #[arg(long, conflicts_with = "force")]
        skip_conflicts: bool,
        /// Where lines cannot be merged, take the run's file; `undo` brings yours back
        #[arg(long)]
        force: bool,
    },
    /// Take the last keep back
    Undo {
        name: String,
        /// Leave the files that were changed since in the same lines, and undo the rest
        #[arg(long)]
        skip_conflicts: bool,
    },
    /// Forget runs, with all that was not kept
    #[command(alias = "rm")]
    Drop {
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Also one that is half kept; the real files stay as they are
        #[arg(long)]
        force: bool,
    },
    /// Show every change in order, with the process that made it
    Log { name: String },
    /// Go on in a run with your shell
    Shell {
        name: String,
        #[command(flatten)]
        flags: Flags,
    },
    /// Run a command in a run, which is begun if need be, and show what that command changed
    Exec {
        name: String,
        #[command(flatten)]
        flags: Flags,
        /// The program and its arguments
        #[arg(trailing_var_arg = true, required = true, value_name = "COMMAND")]
        command: Vec<OsString>,
    },
    /// List the points that a run can go back to: one after each command that changed something
    Points { name: Option<String> },
    /// Go back to a point, or forward again; 0 is the beginning
    Back { name: String, point: usize },
    /// From inside a run: make a point, and show what was changed since the last one
    Point {
        /// What to call it
        #[arg(default_value = "point")]
        label: String,
        /// As the hook of an agent's program: its event is read, and the answer is in its JSON
        #[arg(long)]
        hook: bool,
    },
    /// Show the rules that hold in this folder
    Rules {
        #[command(flatten)]
        flags: Flags,
    },
}

/// The run that this process is in.
fn own_run() -> Option<String> {
    std::env::var_os(RUN_VARIABLE)?
        .into_string()
        .ok()
        .filter(|name| !name.is_empty())
}

fn here() -> Result<PathBuf> {
    let unknown =
        |error| crate::io::io_error("this folder is gone; go to the project first", &error);
    std::env::current_dir().map_err(unknown)
}

impl RunCommand {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        self.dispatch(app).await?;
        if let Exit::Of(status) = app.exit {
            app.out.flush()?;
            nexus_run::pass_on_interrupt(status);
        }
        Ok(())
    }

    async fn dispatch(self, app: &mut App) -> Result<()> {
        let has_options =
            self.name.is_some() || self.on.is_some() || !self.flags.rules().is_empty();
        match (self.action, own_run()) {
            (Some(_), _) if has_options => Err(Error::invalid(
                "options come after the action; for a program of the same name, put `--` before it",
            )),
            (Some(Action::Point { hook: true, .. }), own) => hook::answer(app, own.is_some()),
            (Some(action), Some(own)) => action.inside(app, &own),
            (Some(action), None) => action.outside(app).await,
            (None, _) if self.command.is_empty() => Err(Error::invalid(
                "name a command, as in `nexus run -- make`; `nexus run --help` tells more",
            )),
            (None, Some(own)) => Err(Error::invalid(
                "this is inside a run already, and what a command does here is part of that; leave it for another",
            )
            .with("run", own)),
            (None, None) => {
                let runs = Runs::new(Places::of_user()?);
                enter::begin(app, &runs, self.name, self.on, &self.flags, self.command).await
            }
        }
    }
}

impl Action {
    /// What is asked of a run in the same way from inside and outside, and its name.
    fn request(&self) -> Option<(Option<&str>, Request)> {
        Some(match self {
            Self::Show { name } => (name.as_deref(), Request::Summary),
            Self::Diff { name, changed } => (
                name.as_deref(),
                Request::Diff(changed.iter().cloned().map(AnyPath).collect()),
            ),
            Self::Points { name } => (name.as_deref(), Request::Points),
            Self::Back { name, point } => (Some(name), Request::Back(*point)),
            _ => return None,
        })
    }

    fn inside(self, app: &mut App, own: &str) -> Result<()> {
        if let Some((_, request)) = self
            .request()
            .filter(|(name, _)| name.is_none_or(|name| name == own))
        {
            return show::reply(app, &request.ask_own_run()?);
        }
        match self {
            Self::Point { label, .. } => match Request::Mark(label).ask_own_run()? {
                Reply::Summary(summary) if summary.lines.is_empty() && !app.out.is_json() => Ok(()),
                reply => show::reply(app, &reply),
            },
            Self::Exec { name, flags, command } if name == own && flags.rules().is_empty() => enter::exec_inside(app, &flags, &command),
            _ => Err(Error::invalid(
                "inside a run there are show, diff, points, point, back and exec, for that run and without new rules; \
                 do the rest from outside",
            )
            .with("run", own)),
        }
    }

    async fn outside(self, app: &mut App) -> Result<()> {
        let places = Places::of_user()?;
        let runs = Runs::new(places.clone());
        if let Some((name, request)) = self.request() {
            let name = &name.map_or_else(|| newest(&runs), |name| Ok(name.to_owned()))?;
            return match runs.fork(name)? {
                Some(fork) => on_node::ask(app, &runs, name, &fork, request).await,
                None => show::reply(app, &runs.ask(name, &request)?),
            };
        }
        match self {
            Self::List => show::list(app, &runs.list()?),
            Self::Log { name } => {
                let run = runs.look(&name)?;
                run.fork().inspect(|_| on_node::point_to_log(&name));
                run.log(|event| show::event(app, &event))
            }
            Self::Keep {
                name,
                changed,
                skip_conflicts,
                force,
            } => {
                let on_conflict = match (skip_conflicts, force) {
                    (true, _) => OnConflict::Skip,
                    (_, true) => OnConflict::Overwrite,
                    _ => OnConflict::Stop,
                };
                keep(app, &runs, &name, &changed, on_conflict).await
            }
            Self::Undo {
                name,
                skip_conflicts,
            } => {
                let mut run = runs.take(&name)?;
                run.fork().inspect(|_| on_node::point_to_undo());
                show::outcome(app, &name, &run.undo(skip_conflicts)?, show::Way::Undo)
            }
            Self::Drop { names, force } => {
                for name in names {
                    drop_run(app, &runs, &name, force).await?;
                    app.out
                        .show(|| serde_json::json!({"dropped": name}), |_| String::new())?;
                }
                Ok(())
            }
            Self::Shell { name, flags } => {
                let shell = std::env::var_os("SHELL").unwrap_or_else(|| "sh".into());
                enter::go_on(app, runs.take(&name)?, &runs, &flags, vec![shell]).await
            }
            Self::Exec {
                name,
                flags,
                command,
            } => enter::exec(app, &runs, &name, &flags, command).await,
            Self::Rules { flags } => {
                let rules = Rule::all(&places, &here()?, &flags.rules())?;
                app.out.show_each(&rules, |rule, _| {
                    format!("{:9}  {}", rule.access, rule.path.display())
                })
            }
            _ => Err(Error::invalid(
                "this is not inside a run; outside, each command of a run ends with a point",
            )),
        }
    }
}

fn newest(runs: &Runs) -> Result<String> {
    let none = || Error::not_found("there is no run; `nexus run -- COMMAND` begins one");
    Ok(runs.list()?.pop().ok_or_else(none)?.name)
}

async fn keep(
    app: &mut App,
    runs: &Runs,
    name: &str,
    changed: &[PathBuf],
    on_conflict: OnConflict,
) -> Result<()> {
    let mut run = runs.take(name)?;
    if let Some(fork) = run.fork() {
        on_node::merge(app, fork, changed, on_conflict).await?;
        if app.exit != Exit::Ok || !changed.is_empty() || run.summary()?.lines.is_empty() {
            return Ok(());
        }
    }
    show::warn_if_torn(run.may_be_torn());
    show::outcome(app, name, &run.keep(changed, on_conflict)?, show::Way::Keep)
}

async fn drop_run(app: &mut App, runs: &Runs, name: &str, force: bool) -> Result<()> {
    if let Ok(Some(fork)) = runs.fork(name) {
        let _unused = runs.take(name)?;
        on_node::remove(app, runs, name, &fork).await?;
    }
    runs.drop(name, force)
}
