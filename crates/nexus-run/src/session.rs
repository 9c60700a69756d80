//! [`Session`]: runs one command in a run, serving its view, terminal and control socket until it
//! exits.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, IsTerminal, stderr, stdin, stdout};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fuser::{Notifier, SessionACL};
use nexus_kernel::{Error, Result};
use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, poll};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGWINCH};
use signal_hook::iterator::Signals;

use crate::failure::Context;
use crate::files::real;
use crate::journal::Record;
use crate::paths::{AnyPath, Places, parent, resolved};
use crate::requests::Request;
use crate::rules::{self, Access, Rule, Rules};
use crate::run::Run;
use crate::sandbox::layout::Layout;
use crate::sandbox::{PROGRAM_INSIDE, Sandbox};
use crate::summary::Summary;
use crate::terminal::{self, Slave, Terminal};
use crate::view::watcher::{self, Watches};
use crate::view::{View, ViewFilesystem};
use crate::{RUN_VARIABLE, clock, control};

/// The number of threads that serve FUSE requests. Each pending prompt occupies one.
const THREADS: usize = 4;

/// A command to execute in a run, with its options.
pub struct Session {
    /// The program and its arguments.
    pub command: Vec<OsString>,
    /// Rules that apply for the rest of the run and override the rule files.
    pub rules: Vec<Rule>,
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

type Shared = Arc<Mutex<Option<View>>>;

/// Terminates this process with `SIGINT` if `status` shows that Ctrl-C ended the command. A shell
/// leaves a loop only if the signal killed its command; the exit status alone is not enough.
pub fn pass_on_interrupt(status: u8) {
    if i32::from(status) == 128 + SIGINT {
        let _ = signal_hook::low_level::emulate_default_handler(SIGINT);
    }
}

impl Rule {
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
        let project = run.state.project.clone();
        let here = std::env::current_dir().map_or_else(|_| project.clone(), |here| resolved(&here));
        let rules = self.rules_for(&mut run, &here)?;
        let directory = if here.starts_with(&project) {
            &here
        } else {
            &project
        };
        let passage = self
            .passage
            .as_deref()
            .map(|passage| (project.as_path(), passage));
        let layout = Layout::new(&run.folder, &rules, directory, passage)?;
        let words: Vec<_> = self
            .command
            .iter()
            .map(|word| word.to_string_lossy())
            .collect();
        let command = words.join(" ");
        // Changes left by an interrupted command get their own point, so that they are not
        // attributed to this command.
        run.mark("interrupted")?;
        let since = run.state.points.len();
        let first_content = if run.state.entered.is_some() {
            0
        } else {
            run.contents.next()
        };
        run.record_durably(Record::Entered {
            command: command.clone(),
            boot: clock::boot(),
        })?;

        let (listener, watches) = (control::listen(&run.folder)?, Watches::new());
        let news = watches
            .signal()
            .could_not("watch the real files", &project)?;
        let name = run.name.clone();
        let view = Arc::new(Mutex::new(Some(View::new(run, rules, watches))));
        let started = Instant::now();
        let terminal = Terminal::open(self.patience)
            .could_not("create a terminal for the command", "/dev/ptmx")?;
        let (terminal, slave) = terminal
            .map(|(terminal, slave)| (Arc::new(terminal), slave))
            .unzip();
        let serving = CommandServices {
            view: &view,
            terminal: terminal.as_ref(),
            listener,
            news,
        };
        let status = serving.serve(layout, &self.command, &name, slave);
        terminal.inspect(|terminal| terminal.restore());
        let took = started.elapsed();

        let mut run = view
            .lock()
            .take()
            .map(|view| view.run)
            .ok_or_else(|| Error::unavailable("the run's filesystem stopped unexpectedly"))?;
        let summary = run.summary_since(since)?;
        run.mark(&command)?;
        run.contents
            .flush_from(first_content)
            .could_not("flush the run", run.contents.folder())?;
        run.record_durably(Record::Left {
            status: status.as_ref().ok().copied(),
        })?;
        Ok(Ended {
            status: status?,
            took,
            summary,
            run,
        })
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
        if project.parent().is_none()
            || crate::view::NEVER_SHOWN
                .iter()
                .any(|own| project.starts_with(own))
        {
            return unfit(
                "cannot start a run in this folder; change to the project's folder first",
            );
        }
        if real::handle(&project).is_err_and(|error| error.kind() == io::ErrorKind::Unsupported) {
            return Err(Error::unsupported(
                "`nexus run` needs Linux 5.12 or later; this kernel has no openat2",
            ));
        }
        if !real::metadata(&project)
            .could_not("inspect the run's project folder", &project)?
            .is_some_and(|found| found.is_dir())
        {
            return unfit("the run's project folder no longer exists; restore it, or drop the run");
        }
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
        let limits_project =
            |(path, access): (&Path, Access)| access != Access::Allow && path.starts_with(&project);
        if self.passage.is_some() && rules.all().any(limits_project) {
            return Err(Error::unsupported(
                "rules cannot be enforced in a node's directory, where only the key's \
                 permissions apply; start from a folder that no rule restricts",
            ));
        }
        flags
            .into_iter()
            .try_for_each(|rule| run.record(Record::Ruled { rule, asked: false }))?;
        Ok(rules)
    }
}

impl Run {
    /// Summarises the changes of the last command, which started after this point.
    fn summary_since(&self, point: usize) -> Result<Summary> {
        let stage = &self.state.stage;
        let mut summary = match point == self.state.points.len() {
            true => self.summarize(stage.changes_since_point())?,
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

/// The services that run alongside a command.
struct CommandServices<'a> {
    view: &'a Shared,
    terminal: Option<&'a Arc<Terminal>>,
    listener: UnixListener,
    news: Option<OwnedFd>,
}

impl CommandServices<'_> {
    fn serve(
        &self,
        mut layout: Layout,
        command: &[OsString],
        run: &str,
        slave: Option<Slave>,
    ) -> Result<u8> {
        let start = "start the command";
        let mut signals =
            Signals::new([SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGWINCH]).could_not(start, run)?;
        let served = ViewFilesystem {
            view: Arc::clone(self.view),
            terminal: Mutex::new(self.terminal.cloned()),
            checks_opens: layout.checks_opens,
        };
        layout.terminal = slave.as_ref().map(|slave| AnyPath(slave.path.clone()));
        let environment = environment(run, slave.is_some());
        let (sandbox, device) = Sandbox::make(
            layout,
            command,
            environment,
            streams(slave).could_not(start, run)?,
        )?;
        let mut config = fuser::Config::default();
        config.n_threads = Some(THREADS);
        let kernel = fuser::Session::from_fd(served, device, SessionACL::All, config)
            .and_then(fuser::Session::spawn);
        let kernel = kernel
            .could_not("serve the run's filesystem", "/dev/fuse")?
            .notifier();
        let (signaller, last_signal) = (sandbox.signaller()?, signals.handle());
        let (ended, ending) = io::pipe().could_not(start, run)?;
        let (ended, kernel) = (ended.as_fd(), &kernel);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for signal in &mut signals {
                    match signal {
                        SIGWINCH => self
                            .terminal
                            .into_iter()
                            .for_each(|terminal| terminal.resize()),
                        signal => signaller.send(signal),
                    }
                }
            });
            scope.spawn(move || {
                whenever_readable(self.listener.as_fd(), ended, || self.answer(kernel));
            });
            if let Some(news) = self.news.as_ref().map(AsFd::as_fd) {
                scope.spawn(move || {
                    whenever_readable(news, ended, || {
                        self.with_view(kernel, |view| view.read_events(news))
                            .is_some()
                    });
                });
            }
            if let Some(terminal) = self.terminal {
                scope.spawn(move || {
                    whenever_readable(stdin().as_fd(), ended, || terminal.relay_input());
                });
                scope.spawn(|| terminal.relay_output());
            }
            let status = sandbox.wait();
            drop(ending);
            last_signal.close();
            status
        })
    }

    /// Runs `work` on the view, and invalidates the affected kernel caches before returning.
    fn with_view<T>(&self, kernel: &Notifier, work: impl FnOnce(&mut View) -> T) -> Option<T> {
        let (done, outdated) = self
            .view
            .lock()
            .as_mut()
            .map(|view| (work(view), view.take_outdated()))?;
        watcher::tell(kernel, outdated);
        Some(done)
    }

    fn answer(&self, kernel: &Notifier) -> bool {
        // The client reports any failure of its connection.
        let _ = self.listener.accept().and_then(|(stream, _)| {
            control::answer(stream, |request: Request| {
                let reply = self.with_view(kernel, |view| request.answer(view));
                reply.unwrap_or_else(|| {
                    Err(Error::unavailable("the command has just ended; try again"))
                })
            })
        });
        true
    }
}

/// Calls `read` whenever `file` is readable, until `read` returns false or `ended` is closed.
fn whenever_readable(file: BorrowedFd<'_>, ended: BorrowedFd<'_>, mut read: impl FnMut() -> bool) {
    loop {
        let mut both = [file, ended].map(|file| PollFd::from_borrowed_fd(file, PollFlags::IN));
        let polled = rustix::io::retry_on_intr(|| poll(&mut both, None));
        if polled.is_err() || !both[1].revents().is_empty() || !read() {
            return;
        }
    }
}

fn environment(run: &str, has_terminal: bool) -> Vec<(&'static str, OsString)> {
    let mut path =
        std::env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/usr/bin:/bin".into());
    path.push(":");
    path.push(parent(Path::new(PROGRAM_INSIDE)));
    let mut variables = vec![(RUN_VARIABLE, run.into()), ("PATH", path)];
    variables.extend(std::env::var_os("TMPDIR").map(|_| ("TMPDIR", "/tmp".into())));
    if has_terminal {
        // Bash runs this before each prompt, which creates a point after every command.
        let point = format!(
            r#"HISTTIMEFORMAT= history 1 | {{ read -r _ typed; {PROGRAM_INSIDE} run point -- "$typed"; }}"#
        );
        variables.push(("PROMPT_COMMAND", point.into()));
    }
    variables
}

/// Returns the command's standard input, output and error.
fn streams(slave: Option<Slave>) -> io::Result<[OwnedFd; 3]> {
    let errors = stderr().as_fd().try_clone_to_owned()?;
    if let Some(Slave { file, .. }) = slave {
        let errors = if errors.is_terminal() {
            file.try_clone()?
        } else {
            errors
        };
        return Ok([file.try_clone()?, file, errors]);
    }
    let mut input = File::from(stdin().as_fd().try_clone_to_owned()?);
    let kind = input.metadata()?.file_type();
    let input = if input.is_terminal() && !terminal::is_in_foreground() {
        File::open("/dev/null")?.into()
    } else if kind.is_file() || kind.is_dir() || kind.is_block_device() {
        // Use a pipe, because the command could reopen the real file for writing through
        // `/proc/self/fd`.
        let (piped, mut pipe) = io::pipe()?;
        std::thread::spawn(move || io::copy(&mut input, &mut pipe));
        piped.into()
    } else {
        input.into()
    };
    Ok([input, stdout().as_fd().try_clone_to_owned()?, errors])
}
