//! `nexus run`: runs a command on a private view of a folder, and reviews, keeps or drops the
//! changes that it staged.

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
The command sees this folder and your home folder, except for the secrets in your home folder. It
can change both, but its changes are staged in the run and reach the real files only when you keep
them. The rest of the machine is read-only, and the command gets a private /tmp. Network access is
not restricted. The exit status is that of the command.

Examples:
  nexus run -- claude                        Run an agent on this folder
  nexus run -- npm install                   Run any other command
  nexus run --deny .env --ask ~/notes -- bash
  nexus run diff amber-3                     Review the changes of the run amber-3
  nexus run keep amber-3 src README.md       Keep some of the changes
  nexus run drop amber-3                     Discard the rest
  nexus run --on nx:/project -- make         Work in a fork of a directory on a node"
)]
pub struct RunCommand {
    #[command(subcommand)]
    action: Option<Action>,
    /// A name for the run [default: a generated name]
    #[arg(long)]
    name: Option<String>,
    /// Work in a fork of this directory on the node; the command sees the fork in place of this
    /// folder
    #[arg(long, value_name = "nx:PATH")]
    on: Option<RemotePath>,
    #[command(flatten)]
    flags: Flags,
    /// The program and its arguments
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// The access rules. Each may be given more than once, and applies for the rest of the run.
#[derive(Args, Debug)]
#[command(
    next_help_heading = "Rules (each covers a path and everything below it; the most specific rule applies)"
)]
struct Flags {
    /// Allow changes to the path; they are staged in the run
    #[arg(long, value_name = "PATH")]
    allow: Vec<PathBuf>,
    /// Allow reading the path, but not changing it
    #[arg(long, value_name = "PATH")]
    read_only: Vec<PathBuf>,
    /// Prompt on the terminal before the path is read or changed
    #[arg(long, value_name = "PATH")]
    ask: Vec<PathBuf>,
    /// Leave the path visible, but deny opening it
    #[arg(long, value_name = "PATH")]
    deny: Vec<PathBuf>,
    /// Hide the path; a pattern such as '**/*.pem' hides matching names at any depth
    #[arg(long, alias = "hide", value_name = "PATH")]
    hidden: Vec<PathBuf>,
    /// How long a prompt waits for an answer before access is denied
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = points::length)]
    ask_timeout: Duration,
    /// Do not print a summary when the command exits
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
    /// List runs
    #[command(alias = "ls")]
    List,
    /// Show a summary of the changes in a run, by directory
    #[command(alias = "status")]
    Show {
        /// The run [default: the current run when inside one, otherwise the newest]
        name: Option<String>,
    },
    /// Show the changes in a run line by line
    Diff {
        name: Option<String>,
        /// The paths to show, as the summary lists them [default: all]
        #[arg(value_name = "PATH")]
        changed: Vec<PathBuf>,
    },
    /// Apply a run's changes to the real files, merging them with any edits made since
    Keep {
        name: String,
        /// The paths to keep, as the summary lists them; `.` is the project [default: all]
        #[arg(value_name = "PATH")]
        changed: Vec<PathBuf>,
        /// Leave files with merge conflicts unchanged, and keep the other changes
        #[arg(long, conflicts_with = "force")]
        skip_conflicts: bool,
        /// On a merge conflict, use the run's version of the file; `nexus run undo` restores yours
        #[arg(long)]
        force: bool,
    },
    /// Revert the most recent keep of a run
    Undo {
        name: String,
        /// Skip files in which the same lines were changed after the keep, and revert the others
        #[arg(long)]
        skip_conflicts: bool,
    },
    /// Delete runs and discard the changes that were not kept
    #[command(alias = "rm")]
    Drop {
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Also delete a run whose keep was interrupted; the real files are left as they are
        #[arg(long)]
        force: bool,
    },
    /// List every change in a run in order, with the process that made it
    Log { name: String },
    /// Open your shell inside an existing run
    Shell {
        name: String,
        #[command(flatten)]
        flags: Flags,
    },
    /// Run a command in a named run, creating the run if needed, and show what the command changed
    Exec {
        name: String,
        #[command(flatten)]
        flags: Flags,
        /// The program and its arguments
        #[arg(trailing_var_arg = true, required = true, value_name = "COMMAND")]
        command: Vec<OsString>,
    },
    /// List a run's points: the states saved after each command that changed something
    Points { name: Option<String> },
    /// Return a run to an earlier or later point; 0 is the start of the run
    Back { name: String, point: usize },
    /// From inside a run, create a point and show the changes since the previous one
    Point {
        /// A label for the point
        #[arg(default_value = "point")]
        label: String,
        /// Act as an agent hook: read the event from standard input, and reply in the agent's JSON
        /// format
        #[arg(long)]
        hook: bool,
    },
    /// Show the access rules that apply in this folder
    Rules {
        #[command(flatten)]
        flags: Flags,
    },
}

/// Returns the name of the run that this process is inside, if any.
fn own_run() -> Option<String> {
    std::env::var_os(RUN_VARIABLE)?
        .into_string()
        .ok()
        .filter(|name| !name.is_empty())
}

fn here() -> Result<PathBuf> {
    let unknown = |error| {
        crate::io::io_error(
            "the current folder no longer exists; change to the project folder first",
            &error,
        )
    };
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
                "write the options after the action; to run a program that has the name \
                 of an action, put `--` before it",
            )),
            (Some(Action::Point { hook: true, .. }), own) => hook::answer(app, own.is_some()),
            (Some(action), Some(own)) => action.inside(app, &own),
            (Some(action), None) => action.outside(app).await,
            (None, _) if self.command.is_empty() => Err(Error::invalid(
                "no command was given; try `nexus run -- make`, or see `nexus run --help`",
            )),
            (None, Some(own)) => Err(Error::invalid(
                "runs cannot be nested; run the command directly to add its changes to \
                 the current run, or exit the run first",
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
    /// Returns the run's name and the request for an action that works the same inside and outside
    /// a run.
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
            Self::Exec {
                name,
                flags,
                command,
            } if name == own && flags.rules().is_empty() => {
                enter::exec_inside(app, &flags, &command)
            }
            _ => Err(Error::invalid(
                "inside a run, only show, diff, points, point, back and exec are \
                 available, for the current run and without new rules; exit the run for \
                 anything else",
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
                let outcome = run.undo(skip_conflicts)?;
                show::outcome(app, &name, &outcome, show::Direction::Undo)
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
                enter::resume(app, runs.take(&name)?, &runs, &flags, vec![shell]).await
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
                "`nexus run point` works only inside a run; a point is also created \
                 automatically after each command",
            )),
        }
    }
}

fn newest(runs: &Runs) -> Result<String> {
    let none = || Error::not_found("there are no runs; start one with `nexus run -- COMMAND`");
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
    show::outcome(
        app,
        name,
        &run.keep(changed, on_conflict)?,
        show::Direction::Keep,
    )
}

async fn drop_run(app: &mut App, runs: &Runs, name: &str, force: bool) -> Result<()> {
    if let Ok(Some(fork)) = runs.fork(name) {
        let _unused = runs.take(name)?;
        on_node::remove(app, runs, name, &fork).await?;
    }
    runs.drop(name, force)
}
