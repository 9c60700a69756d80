//! `nexus run`: runs a command on a private view of a folder, and reviews, keeps or drops the
//! changes that it staged.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use nexus_client::{Error, Result};
use nexus_run::{HostRule, Places, RUN_VARIABLE, Reply, Request, Rule, Runs};

use crate::app::App;
use crate::exit::Exit;
use crate::location::RemotePath;

mod enter;
mod flags;
mod hook;
mod in_folder;
mod in_place;
mod keeping;
mod on_node;
mod page;
mod reviewing;
mod show;

use flags::Flags;
use in_place::PlaceFlags;
use keeping::{Discard, Keep};
use page::ReviewPage;
use reviewing::Review;

#[derive(Args, Debug)]
#[command(
    disable_help_subcommand = true,
    override_usage = "nexus run [OPTIONS] -- <COMMAND>...\n       nexus run <ACTION>",
    subcommand_help_heading = "Actions",
    after_help = "\
The command sees this folder and your home folder, except for the secrets in your home folder. It
can change both, but its changes are staged in the run and reach the real files only when you keep
them. An agent's own login and conversations are saved without a keep. The rest of the machine is
read-only, and the command gets a private /tmp. The network is open unless you give rules for it,
and what was sent cannot be undone. The exit status is that of the command.

Examples:
  nexus run -- claude                        Run an agent on this folder
  nexus run -- npm install                   Run any other command
  nexus run --deny .env --ask ~/notes -- bash
  nexus run --allow-host @models,@packages --secret ANTHROPIC_API_KEY@api.anthropic.com -- claude
  nexus run shell amber-3                    Look around in a run, even while it is working
  nexus run diff amber-3                     Review the changes of the run amber-3
  nexus run review amber-3                   Review them in the browser
  nexus run keep amber-3 src README.md       Keep some of the changes
  nexus run keep amber-3 --branch            Put its work on the git branch nexus/amber-3
  nexus run drop amber-3                     Discard the rest
  nexus run --in-place -- claude             Work without FUSE; a drop restores the folder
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
    /// With --on, work in a plain clone of the fork and push it afterwards; this needs no FUSE, and
    /// has no sandbox
    #[arg(long, requires = "on")]
    in_folder: bool,
    #[command(flatten)]
    place: Box<PlaceFlags>,
    #[command(flatten)]
    flags: Box<Flags>,
    /// The program and its arguments
    #[arg(trailing_var_arg = true, value_name = "COMMAND", help_heading = None)]
    command: Vec<OsString>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List runs, and what each is doing
    #[command(alias = "ls")]
    List,
    /// Show a summary of the changes in a run, by directory
    #[command(alias = "status")]
    Show {
        /// The run [default: the current run when inside one, otherwise the newest]
        name: Option<String>,
    },
    /// Show the changes in a run line by line, as a patch
    Diff {
        name: Option<String>,
        #[command(flatten)]
        review: Review,
    },
    /// Review a run in the browser, and keep or drop its changes file by file
    Review(ReviewPage),
    /// Show how the files of two runs differ
    Compare {
        name: String,
        other: String,
        #[command(flatten)]
        review: Review,
    },
    /// Apply a run's changes to the real files, merging them with any edits and commits made since
    #[command(visible_alias = "apply")]
    Keep(Keep),
    /// Revert the most recent keep of a run, or the drop of a run in place
    Undo {
        name: String,
        /// Skip files in which the same lines were changed after the keep, and revert the others
        #[arg(long)]
        skip_conflicts: bool,
    },
    /// Delete runs and discard the changes that were not kept; a run in place restores its folder, and
    /// stays until it is dropped again
    #[command(alias = "rm")]
    Drop(Discard),
    /// End the commands that are running in a run; its changes stay staged
    Stop { name: String },
    /// List every change and connection of a run in order, with the process that made each change
    Log { name: String },
    /// Open your shell inside an existing run, even while a command is running in it
    Shell {
        name: String,
        #[command(flatten)]
        flags: Box<Flags>,
    },
    /// Run a command in a named run, creating the run if needed, and show what the command changed
    Exec {
        name: String,
        #[command(flatten)]
        flags: Box<Flags>,
        /// The program and its arguments
        #[arg(trailing_var_arg = true, required = true, value_name = "COMMAND", help_heading = None)]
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
    /// Hide files from all later runs, by adding a rule to your run.toml
    Hide {
        /// The files or folders to hide
        #[arg(required = true, value_name = "PATH")]
        hidden: Vec<PathBuf>,
    },
    /// Show the rules for paths and hosts that apply in this folder
    Rules {
        #[command(flatten)]
        flags: Box<Flags>,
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
    pub(crate) fn enters(&self) -> bool {
        matches!(
            self.action,
            None | Some(Action::Shell { .. } | Action::Exec { .. })
        ) && !self.in_folder
            && own_run().is_none()
    }

    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        Box::pin(self.dispatch(app)).await?;
        if let Exit::Of(status) = app.exit {
            app.out.flush()?;
            nexus_run::pass_on_interrupt(status);
        }
        Ok(())
    }

    async fn dispatch(self, app: &mut App) -> Result<()> {
        let has_options = self.name.is_some() || self.on.is_some() || self.flags.restrict()?;
        match (self.action, own_run()) {
            (Some(_), _) if self.place.in_place => Err(Error::invalid(
                "--in-place only starts a run, as in `nexus run --in-place --name NAME -- COMMAND`; \
                 leave it out for the actions on that run",
            )),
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
            (None, None) if self.place.in_place => {
                let runs = Runs::new(Places::of_user()?);
                self.place
                    .begin(app, &runs, self.name, &self.flags, self.command)
                    .await
            }
            (None, None) => {
                if let Some(on) = self.on.as_ref().filter(|_| self.in_folder) {
                    let run = in_folder::run(app, self.name, on, &self.flags, self.command);
                    return Box::pin(run).await;
                }
                let runs = Runs::new(Places::of_user()?);
                enter::begin(app, &runs, self.name, self.on, &self.flags, self.command).await
            }
        }
    }
}

impl Action {
    /// Returns the run's name and the request for an action that works the same inside and outside
    /// a run.
    fn request(&self, app: &App) -> Option<(Option<&str>, Request)> {
        Some(match self {
            Self::Show { name } => (name.as_deref(), Request::Summary),
            Self::Diff { name, review } => (name.as_deref(), Request::Diff(review.options(app))),
            Self::Points { name } => (name.as_deref(), Request::Points),
            Self::Back { name, point } => (Some(name), Request::Back(*point)),
            _ => return None,
        })
    }

    fn show(&self, app: &mut App, reply: &Reply) -> Result<()> {
        match (self, reply) {
            (Self::Diff { review, .. }, Reply::Diff(found)) => review.show(app, found),
            _ => show::reply(app, reply),
        }
    }

    fn inside(self, app: &mut App, own: &str) -> Result<()> {
        if let Some((_, request)) = self
            .request(app)
            .filter(|(name, _)| name.is_none_or(|name| name == own))
        {
            return self.show(app, &request.ask_own_run()?);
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
            } if name == own && !flags.restrict()? => enter::exec_inside(app, &flags, &command),
            _ => Err(Error::invalid(
                "inside a run, only show, diff, points, point, back and exec are \
                 available, for the current run and without new rules; exit the run for \
                 anything else",
            )
            .with("run", own)),
        }
    }

    async fn ask(
        &self,
        app: &mut App,
        runs: &Runs,
        name: Option<&str>,
        request: Request,
    ) -> Result<()> {
        let name = &name.map_or_else(|| newest(runs), |name| Ok(name.to_owned()))?;
        match runs.fork(name)? {
            Some(fork) => {
                let reply = on_node::ask(
                    app,
                    runs,
                    name,
                    &fork,
                    request,
                    matches!(self, Self::Diff { review, .. } if review.stat),
                )
                .await?;
                reply.map_or(Ok(()), |reply| self.show(app, &reply))
            }
            None => self.show(app, &runs.ask(name, &request)?),
        }
    }

    async fn outside(self, app: &mut App) -> Result<()> {
        let places = Places::of_user()?;
        let runs = Runs::new(places.clone());
        if let Some((name, request)) = self.request(app) {
            return self.ask(app, &runs, name, request).await;
        }
        match self {
            Self::List => show::list(app, &runs.list()?),
            Self::Log { name } => {
                let run = runs.look(&name)?;
                run.fork()
                    .inspect(|fork| on_node::point_to_log(fork, &name));
                run.log(|event| show::event(app, &event))
            }
            Self::Compare {
                name,
                other,
                review,
            } => {
                let found = runs
                    .look(&name)?
                    .compare(&runs.look(&other)?, &review.options(app))?;
                review.show(app, &found)
            }
            Self::Review(page) => page.run(app, runs).await,
            Self::Keep(keep) => keep.run(app, &runs).await,
            Self::Undo {
                name,
                skip_conflicts,
            } => {
                runs.fork(&name)?.inspect(on_node::point_to_undo);
                let reply = runs.ask(&name, &Request::Undo { skip_conflicts })?;
                show::outcome(app, &name, &reply, show::Direction::Undo)
            }
            Self::Hide { hidden } => {
                let file = Rule::hide(&places, &here()?, hidden)?.display().to_string();
                app.out.show(|| serde_json::json!({"file": file}), |_| format!(
                    "added to `hidden` in {file}; for a run that needs such a file, as an agent needs its login, use --allow PATH"
                ))
            }
            Self::Stop { name } => stop(app, &runs, &name),
            Self::Drop(discard) => discard.run(app, &runs).await,
            Self::Shell { name, flags } => {
                let shell = std::env::var_os("SHELL").unwrap_or_else(|| "sh".into());
                enter::resume(app, &runs, &name, &flags, vec![shell]).await
            }
            Self::Exec {
                name,
                flags,
                command,
            } => enter::exec(app, &runs, &name, &flags, command).await,
            Self::Rules { flags } => {
                let rules = Rule::all(&places, &here()?, &flags.rules())?;
                let hosts = HostRule::all(&places, &here()?, &flags.controls()?)?;
                show::rules(app, &rules, &hosts)
            }
            _ => Err(Error::invalid(
                "`nexus run point` works only inside a run; a point is also created \
                 automatically after each command",
            )),
        }
    }
}

fn stop(app: &mut App, runs: &Runs, name: &str) -> Result<()> {
    let was_running = runs.stop(name)?;
    let text = |_| match was_running {
        true => String::new(),
        false => format!("no command was running in {name}"),
    };
    app.out
        .show(|| serde_json::json!({"stopped": was_running}), text)
}

fn newest(runs: &Runs) -> Result<String> {
    let none = || Error::not_found("there are no runs; start one with `nexus run -- COMMAND`");
    Ok(runs.list()?.pop().ok_or_else(none)?.name)
}

async fn drop_run(app: &mut App, runs: &Runs, name: &str, force: bool) -> Result<()> {
    if let Ok(Some(fork)) = runs.fork(name) {
        let _unused = runs.take(name)?;
        on_node::remove(app, runs, name, &fork).await?;
        in_folder::remove(&runs.plain_folder(name))?;
    }
    runs.drop(name, force)
}
