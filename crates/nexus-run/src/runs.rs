//! The runs of a user, a folder each.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
use serde::Serialize;

use crate::failure::Context;
use crate::journal::{self, FORMAT, Fork, Journal, Record};
use crate::paths::{Places, readable};
use crate::requests::{Reply, Request};
use crate::run::{CONTENTS, JOURNAL, Run};
use crate::{clock, control};

const WORDS: [&str; 24] = [
    "amber", "birch", "cedar", "coral", "delta", "ember", "fern", "flint", "hazel", "indigo",
    "jade", "kelp", "lilac", "maple", "moss", "ochre", "olive", "pearl", "quartz", "reed", "sage",
    "slate", "topaz", "willow",
];

/// The runs of a user.
pub struct Runs {
    places: Places,
}

/// A run in a list.
#[derive(Debug, Serialize)]
pub struct Listed {
    /// What it is called.
    pub name: String,
    /// How far it is.
    pub state: State,
    /// Its folder, or its directory on a node.
    pub project: String,
    /// The first command in it.
    pub command: String,
    /// When it was begun, in nanoseconds since 1970.
    pub begun: i64,
    /// How many files it has changed that are not kept.
    pub files: u64,
}

/// How far a run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// A command works in it.
    Running,
    /// Its last command has ended.
    Ended,
    /// Its last command was cut off, with `nexus run` itself.
    Interrupted,
    /// A keep or its undo was cut off, and waits to be done again.
    HalfKept,
    /// All that it changed is in the real files.
    Kept,
    /// It cannot be read, only dropped.
    Unreadable,
}

impl Runs {
    /// Those of the user who has these folders.
    #[must_use]
    pub fn new(places: Places) -> Self {
        Self { places }
    }

    /// A name that no run has.
    #[must_use]
    pub fn free_name(&self) -> String {
        let start = clock::now().unsigned_abs() as usize / 1000 % (WORDS.len() * 99);
        let name = |n: usize| format!("{}-{}", WORDS[n % WORDS.len()], n / WORDS.len() + 1);
        let free = (start..)
            .map(name)
            .find(|name| !self.places.runs.join(name).exists());
        free.unwrap_or_default()
    }

    /// Whether there is a run of this name.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        check_name(name).is_ok() && self.places.runs.join(name).is_dir()
    }

    /// Whether a new run may be called so.
    ///
    /// # Errors
    ///
    /// `InvalidArgument`, `AlreadyExists`.
    pub fn check_free(&self, name: &str) -> Result<()> {
        if !self.has(name) {
            return check_name(name);
        }
        Err(Error::already_exists(format!(
            "there is a run of this name; go on in it by `nexus run exec {name}`, or drop it"
        )))
    }

    /// Where the node is mounted for a run that works on one. No command sees it, and it is not in
    /// the run's folder: removing that must never reach into a mount.
    #[must_use]
    pub fn mount_place(&self, name: &str) -> PathBuf {
        self.places.runs.join(".mounts").join(name)
    }

    /// Begins a run on the project of a folder, which is named without symbolic links; with a fork,
    /// on that very folder.
    ///
    /// # Errors
    ///
    /// `AlreadyExists` for a name that is taken.
    pub fn begin(&self, name: &str, here: &Path, fork: Option<Fork>) -> Result<Run> {
        let project = if fork.is_some() {
            here
        } else {
            self.places.project_of(here)
        };
        self.check_free(name)?;
        let (runs, folder) = (&self.places.runs, self.places.runs.join(name));
        let verb = "make the run's folder (XDG_DATA_HOME names another place for it)";
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(runs)
            .could_not(verb, runs)?;
        DirBuilder::new()
            .mode(0o700)
            .create(&folder)
            .could_not(verb, &folder)?;
        let begin = || {
            let mut run = Run::replay(name, &self.places, Journal::take(folder.join(JOURNAL))?)?;
            fs::create_dir(folder.join(CONTENTS)).could_not(verb, &folder)?;
            run.record_durably(Record::Begun {
                format: FORMAT,
                project: project.to_owned(),
                fork,
            })?;
            for made in [&folder, runs] {
                File::open(made)
                    .and_then(|made| made.sync_all())
                    .could_not(verb, made)?;
            }
            Ok(run)
        };
        begin().inspect_err(|_| drop(remove_tree(&folder)))
    }

    /// The directory of a node that a run works in, if it does.
    ///
    /// # Errors
    ///
    /// `NotFound`.
    pub fn fork(&self, name: &str) -> Result<Option<Fork>> {
        let mut found = None;
        journal::read(&self.journal(name)?, |(_, first)| {
            if let Record::Begun { fork, .. } = first {
                found = fork;
            }
            false
        })?;
        Ok(found)
    }

    /// Opens a run to be read, whoever works in it.
    ///
    /// # Errors
    ///
    /// `NotFound`.
    pub fn look(&self, name: &str) -> Result<Run> {
        Run::replay(name, &self.places, Journal::look(self.journal(name)?)?)
    }

    /// Opens a run to be changed, by nobody else meanwhile.
    ///
    /// # Errors
    ///
    /// `NotFound`; `Conflict` while a command works in it.
    pub fn take(&self, name: &str) -> Result<Run> {
        let journal =
            Journal::take(self.journal(name)?).map_err(|error| error.with("run", name))?;
        let run = Run::replay(name, &self.places, journal)?;
        run.journal()
            .trim()
            .could_not("write the run", run.journal().path())?;
        Ok(run)
    }

    fn journal(&self, name: &str) -> Result<PathBuf> {
        if !self.has(name) {
            let message = "there is no such run; `nexus run list` shows those there are";
            return Err(Error::not_found(message).with("run", name.escape_debug()));
        }
        Ok(self.places.runs.join(name).join(JOURNAL))
    }

    /// Asks a run, through the process that serves it if a command works in it.
    ///
    /// # Errors
    ///
    /// `NotFound` for a run, a path or a point that there is not.
    pub fn ask(&self, name: &str, request: &Request) -> Result<Reply> {
        self.journal(name)?;
        match control::connect(&self.places.runs.join(name)) {
            Ok(stream) => control::ask(stream, request),
            Err(_) if request.is_reading() => request.answer(&mut self.look(name)?),
            Err(_) => request.answer(&mut self.take(name)?),
        }
    }

    /// The oldest first.
    ///
    /// # Errors
    ///
    /// Where their folder cannot be read.
    pub fn list(&self) -> Result<Vec<Listed>> {
        let runs = &self.places.runs;
        let names = crate::files::real::names(runs).could_not("list the runs", runs)?;
        let names = names
            .iter()
            .filter_map(|name| name.to_str())
            .filter(|name| self.has(name));
        let mut all: Vec<_> = names
            .map(|name| {
                self.describe(name).unwrap_or_else(|error| Listed {
                    name: name.to_owned(),
                    state: State::Unreadable,
                    project: String::new(),
                    command: error.to_string(),
                    begun: 0,
                    files: 0,
                })
            })
            .collect();
        all.sort_by_key(|run| run.begun);
        Ok(all)
    }

    fn describe(&self, name: &str) -> Result<Listed> {
        let run = self.look(name)?;
        let is_running = control::connect(&run.folder).is_ok();
        let (files, state) = (run.summary().map(|summary| summary.files), &run.state);
        // What a command works on may go while it is counted.
        let files = if is_running {
            files.unwrap_or(0)
        } else {
            files?
        };
        Ok(Listed {
            name: name.to_owned(),
            state: match () {
                () if is_running => State::Running,
                () if !state.unfinished.is_empty() => State::HalfKept,
                () if files == 0 && !state.keeps.is_empty() => State::Kept,
                () if state.entered.is_some() => State::Interrupted,
                () => State::Ended,
            },
            project: match &state.fork {
                Some(fork) => format!("nx:{}", fork.origin),
                None => readable(&state.project),
            },
            command: state.command.clone(),
            begun: state.begun,
            files,
        })
    }

    /// Forgets a run. What was kept of it stays, and can no longer be undone.
    ///
    /// # Errors
    ///
    /// `NotFound`; `Conflict` while a command works in it, and unless by force where it has the only copies of
    /// files that a keep did not finish with.
    pub fn drop(&self, name: &str, force: bool) -> Result<()> {
        let journal =
            Journal::take(self.journal(name)?).map_err(|error| error.with("run", name))?;
        // One that cannot be read is dropped all the same.
        let run = Run::replay(name, &self.places, journal).ok();
        if !force
            && run
                .as_ref()
                .is_some_and(|run| !run.state.unfinished.is_empty())
        {
            return Err(Error::conflict(format!(
                "the run is half kept; finish that by `nexus run keep {name}`, take it back by \
                 `nexus run undo {name}`, or leave the files as they are by --force"
            )));
        }
        // Under a name that no run has, so that half a run is never listed.
        let (folder, going) = (
            self.places.runs.join(name),
            self.places.runs.join(format!(".going-{name}")),
        );
        let removed = remove_tree(&going).and_then(|()| fs::rename(&folder, &going));
        removed
            .and_then(|()| remove_tree(&going))
            .could_not("remove the run", &folder)
    }
}

fn check_name(name: &str) -> Result<()> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.len() <= 64
        && name.chars().all(is_plain)
    {
        return Ok(());
    }
    let message = "the name of a run has up to 64 letters, digits, `-`, `_` and `.`, and begins \
                   with a letter or a digit";
    Err(Error::invalid(message).with("name", name.escape_debug()))
}

/// Also where a command left directories in its `/tmp` that may not be written.
fn remove_tree(top: &Path) -> io::Result<()> {
    match fs::remove_dir_all(top) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            let mut closed = vec![top.to_owned()];
            while let Some(directory) = closed.pop() {
                fs::set_permissions(&directory, Permissions::from_mode(0o700))?;
                for entry in fs::read_dir(directory)? {
                    let entry = entry?;
                    closed.extend(entry.file_type()?.is_dir().then(|| entry.path()));
                }
            }
            fs::remove_dir_all(top)
        }
        removed => removed,
    }
}
