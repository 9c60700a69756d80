//! Runs one command of a run in place, and serves its requests until it exits.

use std::ffi::OsString;
use std::fs;
use std::io::{self, IsTerminal, Write, stdin};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use std::time::{Duration, Instant};

use nexus_kernel::{Error, Result};
use nexus_text::short_list;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use signal_hook::consts::{SIGHUP, SIGINT, SIGKILL, SIGQUIT, SIGTERM};

use super::process::{self, GRACE, Signals};
use super::services::{OUT_OF_TIME, TICK, TIMED_OUT, abandoned};
use super::{Ended, Session, current_directory, directory_in, joining, label, whole};
use crate::failure::Context;
use crate::in_place::confinement::{self, Confinement};
use crate::in_place::recording::{KILLED, Recorder};
use crate::in_place::{NOT_PROTECTED, collection, locks};
use crate::journal::Record;
use crate::mailbox::{self, Mailbox};
use crate::requests::{Reply, Request, RequestHandler};
use crate::run::Run;
use crate::sandbox::channel::{Channel, Message};
use crate::sandbox::supervisor::Supervisor;
use crate::{clock, control};

const YOUR_EDITS: &str = "what you change in this folder while the command runs counts as the run's, so a drop reverts \
     it too; `nexus run undo` takes back a drop";
const START: &str = "start the command";
/// The number of unprotected paths that are named before a command.
const PATHS_NAMED: usize = 20;

impl Session {
    pub(super) fn run_in_place(self, mut run: Run) -> Result<Ended> {
        let project = run.state.project.clone();
        super::check_project(&project)?;
        confinement::check_folder(&run)?;
        let mailbox = Mailbox::create(&project).could_not(START, std::env::temp_dir())?;
        let confinement = self.confine(&mut run, &mailbox)?;
        run.finish_restoring()?;
        let _folder = locks::lock_folder(&project)?;
        let environment = environment(&run.name, &mailbox, &confinement);
        let environment = environment.could_not(START, mailbox.path())?;
        run.mark("interrupted")?;
        let (command, since) = (label(&self.command), run.state.points.len());
        let repository = run.note_outside_repository()?;

        let recorder = Recorder::start(&mut run)?;
        announce(&recorder, &confinement);
        say(YOUR_EDITS);
        if let Some(text) = repository {
            say(&text);
        }
        let signals = process::signals().could_not(START, &project)?;
        let mut server = Server {
            requests: control::listen(&recorder.run.folder)?,
            joiners: joining::listen(&recorder.run.folder)?,
            mailbox,
            recorder,
        };
        server.recorder.run.record_durably(Record::Entered {
            command: command.clone(),
            boot: clock::boot(),
            filtered: false,
        })?;
        server.recorder.run.is_live = true;
        let started = Instant::now();
        let status = Supervisor::start(
            &self.command,
            environment,
            &directory_in(&project),
            server.recorder.sign_of_life(),
            confinement.ruleset.as_ref(),
        )
        .map(|supervisor| server.serve(&supervisor, signals));
        let took = started.elapsed();

        let summary = server.close().finish(|run| {
            // Each scan has flushed its contents.
            let first = run.contents.next();
            run.leave(&command, since, first, status.as_ref().ok().copied())
        })?;
        collection::collect(&run.places);
        Ok(Ended {
            status: status?,
            took,
            summary,
            run,
        })
    }

    /// Refuses what cannot be enforced, and records the flags once they are known to work.
    fn confine(&self, run: &mut Run, mailbox: &Mailbox) -> Result<Confinement> {
        let mut controls = run.state.controls.clone();
        controls.extend(self.controls.clone());
        confinement::check_controls(run, &controls)?;
        let here = current_directory(&run.state.project);
        let flags = whole(&run.places, &here, &self.rules)?;
        let rules = [&run.state.rules[..], &flags].concat();
        let confinement = Confinement::new(run, &self.command, &rules, mailbox.path())?;
        for rule in flags {
            run.record(Record::Ruled { rule, asked: false })?;
        }
        if controls != run.state.controls {
            run.record(Record::Controlled {
                controls: Box::new(self.controls.clone()),
                asked: false,
            })?;
        }
        Ok(confinement)
    }
}

/// Returns the command's variables, and creates what they name in the mailbox's folder.
fn environment(
    run: &str,
    mailbox: &Mailbox,
    confinement: &Confinement,
) -> io::Result<Vec<(OsString, OsString)>> {
    let [programs, temporary] = ["bin", "tmp"].map(|name| mailbox.path().join(name));
    fs::create_dir(&programs)?;
    let program = programs.join("nexus");
    symlink(std::env::current_exe()?, &program)?;
    let mut variables = process::variables(run, &program, stdin().is_terminal());
    variables.push((mailbox::VARIABLE.into(), mailbox.path().into()));
    if confinement.lacks_temporary {
        fs::create_dir(&temporary)?;
        variables.push(("TMPDIR".into(), temporary.into()));
    }
    Ok(variables)
}

/// Says what the run does not protect.
fn announce(recorder: &Recorder<'_>, confinement: &Confinement) {
    let run = &*recorder.run;
    let opened = confinement.opened.iter().map(|path| run.shown(path));
    let paths: Vec<String> = opened.chain(recorder.unprotected()).collect();
    let unprotected = match paths.is_empty() {
        true => String::new(),
        false => format!("; {NOT_PROTECTED}: {}", short_list(&paths, PATHS_NAMED)),
    };
    say(&format!(
        "run {} changes this folder itself, hides no secrets such as ~/.ssh, and leaves the network open{unprotected}",
        run.name
    ));
    say(&confinement.remark);
}

fn say(text: &str) {
    // If standard error fails, there is nowhere left to say it.
    let _ = io::stderr().write_all(format!("nexus: {text}\n").as_bytes());
}

/// Passes signals on until `signals` is closed. Those from the terminal's keys reach the command by themselves.
fn forward(signals: &mut Signals, supervisor: &Supervisor) {
    for signal in signals.forever() {
        let is_sent = signal.si_code == libc::SI_USER || signal.si_signo == SIGHUP;
        if is_sent && [SIGHUP, SIGINT, SIGQUIT, SIGTERM].contains(&signal.si_signo) {
            supervisor.signal(signal.si_signo);
        }
    }
}

struct Server<'a> {
    recorder: Recorder<'a>,
    requests: UnixListener,
    joiners: OwnedFd,
    mailbox: Mailbox,
}

impl<'a> Server<'a> {
    fn close(self) -> Recorder<'a> {
        self.recorder
    }

    /// Returns the command's exit status.
    fn serve(&mut self, supervisor: &Supervisor, mut signals: Signals) -> u8 {
        let last_signal = signals.handle();
        std::thread::scope(|scope| {
            scope.spawn(|| forward(&mut signals, supervisor));
            let status = self.wait(supervisor);
            last_signal.close();
            status
        })
    }

    fn wait(&mut self, supervisor: &Supervisor) -> u8 {
        let time_max = self.recorder.run.state.controls.limits.time;
        let (started, mut is_late) = (Instant::now(), false);
        loop {
            let [has_reported, is_asked, is_joined, has_mail] = self.poll(&supervisor.channel);
            self.recorder.touch();
            if has_reported {
                match supervisor.channel.receive() {
                    Ok(Some((Message::Abandoned(names), _))) => self.notice(abandoned(&names)),
                    _ if is_late => return TIMED_OUT,
                    Ok(Some((Message::Exited(status), _))) => return status,
                    _ => return KILLED,
                }
            }
            let recorder = &mut self.recorder;
            if is_asked && let Ok((stream, _)) = self.requests.accept() {
                // The client reports any failure of its connection.
                let _ = control::answer(stream, |request: Request, _| answer(recorder, &request));
            }
            if has_mail {
                self.mailbox.serve(|input, output| {
                    control::respond(input, output, |request: Request, _| {
                        answer(recorder, &request)
                    })
                });
            }
            if is_joined {
                self.admit(supervisor);
            }
            let over: Option<Duration> = time_max.and_then(|it| started.elapsed().checked_sub(it));
            match over {
                Some(over) if is_late && over > GRACE => supervisor.signal(SIGKILL),
                Some(_) if !is_late => {
                    is_late = true;
                    self.notice(OUT_OF_TIME.to_owned());
                    supervisor.signal(SIGTERM);
                }
                _ => {}
            }
        }
    }

    /// Waits for at most a tick, and returns which of the supervisor, the two sockets and the mailbox have news.
    fn poll(&self, supervisor: &Channel) -> [bool; 4] {
        let files = [
            supervisor.0.as_fd(),
            self.requests.as_fd(),
            self.joiners.as_fd(),
            self.mailbox.news(),
        ];
        let mut files = files.map(|file| PollFd::from_borrowed_fd(file, PollFlags::IN));
        let tick = Timespec {
            tv_sec: 0,
            tv_nsec: TICK.subsec_nanos().into(),
        };
        // After an interruption, nothing has news.
        let _ = poll(&mut files, Some(&tick));
        files.map(|file| !file.revents().is_empty())
    }

    /// Passes on the signals of `nexus run stop`, and refuses further commands.
    fn admit(&self, supervisor: &Supervisor) {
        let Ok(Some((message, mut files))) = joining::accept(&self.joiners) else {
            return;
        };
        if let Message::Signal(signal) = message {
            supervisor.signal(signal);
        } else if let Some(client) = files.pop().map(Channel) {
            let why = "a run in place takes one command at a time; start this one directly in the \
                 folder, where its changes count as the run's";
            // The client may be gone.
            let _ = client.send(&Message::Failed(why.to_owned()), &[]);
        }
    }

    /// A full disk must not stop the command for a notice.
    fn notice(&mut self, text: String) {
        if let Err(error) = self.recorder.run.record(Record::Notice { text }) {
            say(&error.to_string());
        }
    }
}

/// A command can reach the control socket too, so nobody gets more than a command may ask for.
fn answer(recorder: &mut Recorder<'_>, request: &Request) -> Result<Reply> {
    if !request.is_for_commands() {
        return Err(Error::conflict(
            "a run in place cannot be kept, dropped or undone while its command is running; wait for it, \
             or use `nexus run stop`",
        ));
    }
    recorder.rescan()?;
    request.answer(recorder)
}
