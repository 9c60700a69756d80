//! The services that run alongside a command: its view, its terminal, its network and its sockets.

use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use fuser::{Notifier, SessionACL};
use nexus_fuse_engine::RequestPoller;
use nexus_kernel::{Error, Result};
use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::process::{self, GRACE, whenever_readable};
use super::{joining, label};
use crate::control;
use crate::controls::Controls;
use crate::failure::Context;
use crate::journal::Record;
use crate::network::rules::{HostRule, Permission};
use crate::network::{Network, Prompt};
use crate::paths::AnyPath;
use crate::requests::Request;
use crate::rules::{self, Access};
use crate::sandbox::cgroup::Cgroups;
use crate::sandbox::channel::Message;
use crate::sandbox::layout::Layout;
use crate::sandbox::{Handle, Sandbox};
use crate::terminal::{Slave, Terminal};
use crate::tunnel::Tunnel;
use crate::view::{View, ViewFilesystem, watcher};

/// The number of threads that serve FUSE requests. Each pending prompt occupies one.
const THREADS: usize = 4;
/// How often the real repositories and the time limit are checked, and new hosts are logged.
pub(super) const TICK: Duration = Duration::from_millis(250);
/// The number of ticks after which all traffic is logged.
const TRAFFIC_TICKS: u64 = 60;
/// The exit status after the time limit, as with `timeout`.
pub(super) const TIMED_OUT: u8 = 124;
pub(super) const OUT_OF_TIME: &str = "the command was stopped because it reached the limit of time";

pub(super) fn abandoned(names: &[String]) -> String {
    format!(
        "these background processes were ended with the run: {}",
        names.join(", ")
    )
}

pub(super) struct CommandServices<'a> {
    pub(super) view: &'a Arc<Mutex<Option<View>>>,
    pub(super) terminal: Option<&'a Arc<Terminal>>,
    pub(super) network: Option<&'a Network>,
    pub(super) cgroups: &'a Cgroups,
    pub(super) name: &'a str,
    pub(super) folder: &'a Path,
    pub(super) project: &'a Path,
    pub(super) news: Option<OwnedFd>,
    pub(super) time_max: Option<Duration>,
}

impl CommandServices<'_> {
    pub(super) fn serve(
        &self,
        layout: Layout,
        command: &[OsString],
        slave: Option<Slave>,
    ) -> Result<u8> {
        let start = "start the command";
        let mut signals = process::signals().could_not(start, self.name)?;
        let (requests, joiners) = (control::listen(self.folder)?, joining::listen(self.folder)?);
        let (sandbox, kernel) = self.start(layout, command, slave)?;
        let (handle, last_signal) = (&sandbox.handle()?, signals.handle());
        let (ended, ending) = io::pipe().could_not(start, self.name)?;
        let (ended, kernel, terminal) = (ended.as_fd(), &kernel, self.terminal.map(Arc::as_ref));
        let status = std::thread::scope(|scope| {
            scope
                .spawn(|| process::forward(&mut signals, terminal, |signal| handle.signal(signal)));
            scope.spawn(|| {
                whenever_readable(requests.as_fd(), ended, || self.answer(&requests, kernel));
            });
            scope.spawn(|| {
                whenever_readable(joiners.as_fd(), ended, || self.admit(&joiners, handle));
            });
            if let Some(news) = self.news.as_ref().map(AsFd::as_fd) {
                let read = move || {
                    self.with_view(kernel, |view| view.read_events(news))
                        .is_some()
                };
                scope.spawn(move || whenever_readable(news, ended, read));
            }
            if let Some(terminal) = terminal {
                scope.spawn(move || {
                    terminal.relay_input(ended, || handle.signal(libc::SIGCONT));
                });
                scope.spawn(|| terminal.relay_output());
            }
            let ticking = scope.spawn(|| self.tick(ended, kernel, handle));
            let status = sandbox.wait(|message| self.report(message));
            drop(ending);
            last_signal.close();
            status.map(|status| {
                if matches!(ticking.join(), Ok(true)) {
                    TIMED_OUT
                } else {
                    status
                }
            })
        });
        if let Some(traffic) = self.network.map(Network::drain).filter(|it| !it.is_empty()) {
            self.log(Record::Connected { traffic });
        }
        self.cgroups
            .reached()
            .into_iter()
            .for_each(|text| self.notice(text));
        status
    }

    /// Creates the sandbox, and starts to serve its filesystem and its network.
    fn start(
        &self,
        mut layout: Layout,
        command: &[OsString],
        slave: Option<Slave>,
    ) -> Result<(Sandbox, Notifier)> {
        let checks_opens = layout.checks_opens;
        layout.terminal = slave.as_ref().map(|slave| AnyPath(slave.path.clone()));
        let mut environment = process::environment(self.name, self.project, slave.is_some());
        self.network
            .inspect(|network| network.adjust(&mut environment));
        let streams = process::streams(slave).could_not("start the command", self.name)?;
        let (sandbox, device, sockets) =
            Sandbox::make(layout, command, environment, streams, self.cgroups)?;
        if let Some((network, sockets)) = self.network.zip(sockets) {
            // The command keeps the limit that it has inherited. If this fails, connections wait their turn.
            let most = getrlimit(Resource::Nofile).maximum;
            let _ = setrlimit(
                Resource::Nofile,
                Rlimit {
                    current: most,
                    maximum: most,
                },
            );
            network
                .serve(sockets, self.prompt())
                .could_not("serve the run's network", self.name)?;
            network.published().iter().for_each(|line| self.say(line));
        }
        let notifier = Arc::new(OnceLock::new());
        let poller = RequestPoller::default();
        poller.on(device.try_clone().could_not("duplicate", "/dev/fuse")?);
        let served = ViewFilesystem {
            view: Arc::clone(self.view),
            terminal: Mutex::new(self.terminal.cloned()),
            checks_opens,
            sandbox: sandbox.handle()?,
            tunnel: Tunnel::new(self.folder.to_owned()),
            kernel: Arc::clone(&notifier),
            poller,
        };
        let mut config = fuser::Config::default();
        config.n_threads = Some(THREADS);
        let kernel =
            fuser::Session::from_fd(served, device, SessionACL::All, config).and_then(|session| {
                notifier.get_or_init(|| session.notifier());
                session.spawn()
            });
        Ok((
            sandbox,
            kernel
                .could_not("serve the run's filesystem", "/dev/fuse")?
                .notifier(),
        ))
    }

    fn report(&self, message: Message) {
        match message {
            Message::Waiting => self.say(&format!("the command has ended; waiting for the others in this run, which `nexus run stop {}` ends", self.name)),
            Message::Stopped => self.terminal.iter().for_each(|terminal| terminal.suspend()),
            Message::Abandoned(names) => self.notice(&abandoned(&names)),
            _ => {}
        }
    }

    fn say(&self, text: &str) {
        match self.terminal {
            Some(terminal) => terminal.say(text),
            // If standard error fails, there is nowhere left to say it.
            None => drop(io::Write::write_all(
                &mut io::stderr(),
                format!("nexus: {text}\n").as_bytes(),
            )),
        }
    }

    /// Appends a record that no change depends on. A full disk must not stop the command for it.
    fn log(&self, record: Record) {
        if let Some(Err(error)) = self
            .view
            .lock()
            .as_mut()
            .map(|view| view.run.record(record))
        {
            self.say(&error.to_string());
        }
    }

    fn notice(&self, text: &str) {
        self.log(Record::Notice {
            text: text.to_owned(),
        });
    }

    fn log_traffic(&self, only_new: bool) {
        let traffic = self.network.map(|network| network.take_traffic(only_new));
        if let Some(traffic) = traffic.filter(|traffic| !traffic.is_empty()) {
            self.log(Record::Connected { traffic });
        }
    }

    /// Does the periodic work until the command ends. Returns whether it ran out of time.
    fn tick(&self, ended: BorrowedFd<'_>, kernel: &Notifier, sandbox: &Handle) -> bool {
        let (started, mut is_late) = (Instant::now(), false);
        let pause = Timespec {
            tv_sec: 0,
            tv_nsec: TICK.subsec_nanos().into(),
        };
        for number in 1_u64.. {
            let mut ended = [PollFd::from_borrowed_fd(ended, PollFlags::IN)];
            if rustix::io::retry_on_intr(|| poll(&mut ended, Some(&pause))) != Ok(0) {
                break;
            }
            match self
                .time_max
                .and_then(|most| started.elapsed().checked_sub(most))
            {
                Some(over) if over > GRACE && is_late => sandbox.close(),
                Some(_) if !is_late => {
                    is_late = true;
                    self.notice(OUT_OF_TIME);
                    sandbox.signal(libc::SIGTERM);
                }
                _ => {}
            }
            self.log_traffic(number % TRAFFIC_TICKS != 0);
            // Git in the run gets the same error when it next changes the index.
            let _ = self.with_view(kernel, View::hide_outside_commits);
        }
        is_late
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

    fn answer(&self, requests: &UnixListener, kernel: &Notifier) -> bool {
        // The client reports any failure of its connection.
        let _ = requests.accept().and_then(|(stream, _)| {
            control::answer(stream, |mut request: Request, is_from_command| {
                if is_from_command && !request.is_for_commands() {
                    return Err(Error::invalid(
                        "a command cannot keep or drop its own changes; ask the user to",
                    ));
                }
                if let (Request::Mark(label), Some(network)) = (&mut request, self.network) {
                    *label = network.hide(label.as_ref()).to_string_lossy().into_owned();
                }
                self.log_traffic(false);
                let reply = self.with_view(kernel, |view| request.answer(view));
                reply.unwrap_or_else(|| {
                    Err(Error::unavailable("the command has just ended; try again"))
                })
            })
        });
        true
    }

    /// Passes a signal, or a command that wants to join, on to the sandbox.
    fn admit(&self, joiners: &OwnedFd, sandbox: &Handle) -> bool {
        // The client tries again if its connection is closed without an answer.
        let received = joining::accept(joiners).ok().flatten();
        if let Some((Message::Signal(signal), _)) = received {
            sandbox.signal(signal);
        } else if let Some((Message::Join(mut joining), files)) = received {
            let variables = joining.environment.into_iter();
            let mut environment = variables
                .map(|(name, value)| (name.0.into(), value.0.into()))
                .collect();
            self.network
                .inspect(|network| network.adjust(&mut environment));
            joining.environment = joining::portable(environment);
            if let Some(network) = self.network {
                joining
                    .command
                    .iter_mut()
                    .for_each(|word| word.0 = network.hide(word.0.as_os_str()).into());
            }
            self.log(Record::Joined {
                command: label(&Vec::from_iter(joining.command.iter().map(|word| &word.0))),
            });
            let _ = sandbox.join(joining, &files);
        }
        true
    }

    /// Returns the function that asks the user about a host, and records the answer.
    fn prompt(&self) -> Prompt {
        let (view, terminal) = (Arc::clone(self.view), self.terminal.cloned());
        Arc::new(move |hosts| {
            let terminal = terminal.as_ref()?;
            let answer = terminal.ask(&format!(
                "The run wants to connect to {hosts}. What it sends cannot be undone. Allow it?"
            ))?;
            let access = if answer.access == Access::Allow {
                Permission::Allow
            } else {
                Permission::Deny
            };
            let (rule, mut view) = (HostRule::new(access, hosts.clone()), view.lock());
            let run = &mut view.as_mut()?.run;
            let saved = answer
                .is_for_good
                .then(|| rules::remember_host(&run.places, &run.state.project, &rule));
            let controls = Box::new(Controls {
                hosts: vec![rule],
                ..Controls::default()
            });
            if let Err(error) = run
                .record(Record::Controlled {
                    controls,
                    asked: true,
                })
                .and(saved.unwrap_or(Ok(())))
            {
                terminal.say(&error.to_string());
            }
            Some(access)
        })
    }
}
