//! Identifies the process behind a FUSE request, for the journal and for permission prompts.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use crate::journal::Process;

/// The programs whose first argument is the program that counts.
const INTERPRETERS: [&str; 7] = ["node", "nodejs", "bun", "python", "sh", "bash", "dash"];
const COMMAND_LINE_WITHIN: Duration = Duration::from_secs(2);

/// What a process is running.
#[derive(Clone)]
pub(super) struct Program {
    /// The executable, or the script of an interpreter.
    pub(super) file: PathBuf,
    /// Its name and subcommands, such as `codex login`.
    pub(super) command: String,
}

#[derive(Default)]
pub(super) struct Callers {
    /// The thread whose request is being served.
    pub(super) thread: u32,
    /// The most recent thread, its process id, and that process's open `comm` file.
    last: Option<(u32, u32, File)>,
    /// The most recent program, with its process id and executable.
    program: Option<((u32, PathBuf), Program)>,
}

impl Callers {
    /// Returns whether a thread belongs to the calling process.
    pub(super) fn has_thread(&self, thread: u32) -> bool {
        thread == self.thread || Path::new(&format!("/proc/{}/task/{thread}", self.thread)).exists()
    }

    pub(super) fn program(&mut self) -> Option<Program> {
        let pid = self.process().pid;
        // The calling thread may outlive the main one, which then has no executable.
        let identity = (
            pid,
            fs::read_link(format!("/proc/{}/exe", self.thread)).ok()?,
        );
        if self
            .program
            .as_ref()
            .is_none_or(|known| known.0 != identity)
        {
            self.program = program_of(self.thread, &identity.1).map(|program| (identity, program));
        }
        self.program.as_ref().map(|(_, program)| program.clone())
    }

    /// Returns the calling process. Its name is read each time, because it may have executed
    /// another program. The command line is not read, because that needs a lock that the process
    /// may hold while it waits for this request.
    pub(super) fn process(&mut self) -> Process {
        if self.last.as_ref().is_none_or(|last| last.0 != self.thread) {
            self.last = look_up(self.thread);
        }
        let Some((_, pid, file)) = &self.last else {
            return Process {
                pid: self.thread,
                name: "kernel".to_owned(),
            };
        };
        let mut name = [0; 64];
        let length = file.read_at(&mut name, 0).unwrap_or(0);
        Process {
            pid: *pid,
            name: String::from_utf8_lossy(&name[..length])
                .trim_end()
                .to_owned(),
        }
    }
}

fn look_up(thread: u32) -> Option<(u32, u32, File)> {
    let status = fs::read(format!("/proc/{thread}/status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let pid = status
        .lines()
        .find_map(|line| line.strip_prefix("Tgid:"))?
        .trim()
        .parse()
        .ok()?;
    Some((thread, pid, File::open(format!("/proc/{pid}/comm")).ok()?))
}

fn program_of(pid: u32, executable: &Path) -> Option<Program> {
    // Another thread reads the command line, in case the process holds its lock while it waits for the view.
    let (send, receive) = mpsc::channel();
    std::thread::Builder::new()
        .spawn(move || send.send(fs::read(format!("/proc/{pid}/cmdline"))))
        .ok()?;
    let line = receive.recv_timeout(COMMAND_LINE_WITHIN).ok()?.ok()?;
    let line = String::from_utf8_lossy(&line);
    let mut words = line.split('\0');
    // An agent may be upgraded while it runs.
    let mut file = PathBuf::from(executable.to_str()?.trim_end_matches(" (deleted)"));
    let mut name = words.next()?;
    let unversioned = file
        .file_name()?
        .to_str()?
        .trim_end_matches(|c: char| !c.is_alphabetic());
    if INTERPRETERS.contains(&unversioned) {
        name = words.find(|word| !word.starts_with("--"))?;
        file = fs::read_link(format!("/proc/{pid}/cwd")).ok()?.join(name);
    }
    let is_subcommand = |word: &&str| {
        (1..12).contains(&word.len()) && word.bytes().all(|it| it.is_ascii_lowercase())
    };
    let command = name
        .rsplit('/')
        .take(1)
        .chain(words.take(2).take_while(is_subcommand));
    Some(Program {
        file,
        command: Vec::from_iter(command).join(" ").escape_debug().to_string(),
    })
}
