//! [`Runs`]: creates, opens, lists and drops a user's runs, each of which is stored in its own
//! folder.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Kind, Result};
use serde::Serialize;

use crate::failure::Context;
use crate::journal::{self, FORMAT, Fork, Journal, Record, STAGED_FORMAT};
use crate::paths::{Places, readable};
use crate::requests::{Reply, Request};
use crate::run::{Activity, CONTENTS, JOURNAL, Run};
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

/// The description of a run that [`Runs::list`] returns.
#[derive(Debug, Serialize)]
pub struct Listed {
    /// The name of the run.
    pub name: String,
    /// The status of the run.
    pub state: State,
    /// The project folder, or the directory on a node.
    pub project: String,
    /// The run's first command.
    pub command: String,
    /// When the run was created, in nanoseconds since the Unix epoch.
    pub begun: i64,
    /// The number of changed files that have not been kept.
    pub files: u64,
    /// The local folder of the project.
    #[serde(skip)]
    pub folder: PathBuf,
    /// The command that started last.
    pub last_command: String,
    /// The last change or connection, such as `node changed src/a.js`.
    pub last_activity: Option<String>,
    /// The time of that activity, in nanoseconds since the Unix epoch.
    pub active: Option<i64>,
    /// Whether the run's commands change the real files.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub in_place: bool,
}

/// The status of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// A command is running in the run.
    Running,
    /// The last command has ended.
    Ended,
    /// The last command was interrupted, together with `nexus run` itself.
    Interrupted,
    /// A keep or an undo was interrupted and must be repeated.
    HalfKept,
    /// All changes have been written to the real files.
    Kept,
    /// The changes of a run in place were reverted, which can still be undone.
    Dropped,
    /// The run cannot be read and can only be dropped.
    Unreadable,
}

impl Runs {
    /// Returns the runs that are stored in these folders.
    #[must_use]
    pub fn new(places: Places) -> Self {
        Self { places }
    }

    /// Generates an unused run name.
    #[must_use]
    pub fn free_name(&self) -> String {
        let start = clock::now().unsigned_abs() as usize / 1000 % (WORDS.len() * 99);
        let name = |n: usize| format!("{}-{}", WORDS[n % WORDS.len()], n / WORDS.len() + 1);
        let free = (start..)
            .map(name)
            .find(|name| !self.places.runs.join(name).exists());
        free.unwrap_or_default()
    }

    /// Returns whether a run with this name exists.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        check_name(name).is_ok() && self.places.runs.join(name).is_dir()
    }

    /// Checks that a name is valid and unused.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for an invalid name, and `AlreadyExists` for a name in use.
    pub fn check_free(&self, name: &str) -> Result<()> {
        if !self.has(name) {
            return check_name(name);
        }
        Err(Error::already_exists(format!(
            "a run with this name already exists; continue it with `nexus run exec \
             {name}`, or drop it"
        )))
    }

    /// Returns the mount point for a run that uses a fork on a node. It is hidden from commands,
    /// and lies outside the run's folder so that removing that folder never descends into a mount.
    #[must_use]
    pub fn mount_place(&self, name: &str) -> PathBuf {
        self.places.runs.join(".mounts").join(name)
    }

    /// Returns the folder into which a run on a node is cloned if it works without a mount.
    #[must_use]
    pub fn plain_folder(&self, name: &str) -> PathBuf {
        self.places.runs.join(".folders").join(name)
    }

    /// Creates the [plain folder](Self::plain_folder) of a run, for this user alone.
    ///
    /// # Errors
    ///
    /// Fails if the folder cannot be created.
    pub fn create_plain_folder(&self, name: &str) -> Result<PathBuf> {
        let folder = self.plain_folder(name);
        let verb = "create the run's folder (set XDG_DATA_HOME to store runs elsewhere)";
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&folder)
            .could_not(verb, &folder)?;
        Ok(folder)
    }

    /// Creates a run for the project that contains `here`, which must be free of symbolic links.
    /// With a fork, `here` itself is the project.
    ///
    /// # Errors
    ///
    /// Returns `AlreadyExists` if the name is in use.
    pub fn begin(&self, name: &str, here: &Path, fork: Option<Fork>) -> Result<Run> {
        let project = if fork.is_some() {
            here
        } else {
            self.places.project_of(here)
        };
        self.create(name, project, fork, None)
    }

    /// Like [`begin`](Self::begin), for a run whose commands change the real files. Their baseline
    /// may have at most `baseline_max` bytes.
    ///
    /// # Errors
    ///
    /// Returns `AlreadyExists` if the name is in use.
    pub fn begin_in_place(&self, name: &str, here: &Path, baseline_max: u64) -> Result<Run> {
        self.create(name, self.places.project_of(here), None, Some(baseline_max))
    }

    fn create(
        &self,
        name: &str,
        project: &Path,
        fork: Option<Fork>,
        baseline_max: Option<u64>,
    ) -> Result<Run> {
        check_name(name)?;
        let (runs, folder) = (&self.places.runs, self.places.runs.join(name));
        let verb = "create the run's folder (set XDG_DATA_HOME to store runs elsewhere)";
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(runs)
            .could_not(verb, runs)?;
        // Whoever finds the folder waits for this lock, and so never opens a half-created run.
        let creating = File::open(runs).could_not(verb, runs)?;
        creating.lock().could_not(verb, runs)?;
        self.check_free(name)?;
        DirBuilder::new()
            .mode(0o700)
            .create(&folder)
            .could_not(verb, &folder)?;
        let begin = || {
            let mut run = Run::replay(name, &self.places, Journal::take(folder.join(JOURNAL))?)?;
            fs::create_dir(folder.join(CONTENTS)).could_not(verb, &folder)?;
            run.contents.is_in_place = baseline_max.is_some();
            run.record_durably(Record::Begun {
                format: baseline_max.map_or(STAGED_FORMAT, |_| FORMAT),
                project: project.to_owned(),
                fork,
                baseline_max,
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

    /// Returns the fork on a node that a run uses, if any.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the run does not exist.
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

    /// Returns whether a run exists and is in place.
    #[must_use]
    pub fn is_in_place(&self, name: &str) -> bool {
        let mut found = false;
        let read = self.journal(name).and_then(|path| {
            journal::read(&path, |(_, first)| {
                found = matches!(
                    first,
                    Record::Begun {
                        baseline_max: Some(_),
                        ..
                    }
                );
                false
            })
        });
        read.is_ok() && found
    }

    /// Opens a run for reading, even while a command is running in it.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the run does not exist.
    pub fn look(&self, name: &str) -> Result<Run> {
        let read = || -> Result<Run> {
            Run::replay(name, &self.places, Journal::look(self.journal(name)?)?)
        };
        let run = read()?;
        if !run.has_unrecorded_changes() {
            return Ok(run);
        }
        match self.take(name).map(drop) {
            Err(error) if error.kind() == Kind::Conflict => Ok(run),
            recovered => recovered.and_then(|()| read()),
        }
    }

    /// Opens a run for writing and locks it exclusively.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the run does not exist, and `Conflict` while a command is running in
    /// it.
    pub fn take(&self, name: &str) -> Result<Run> {
        let journal =
            Journal::take(self.journal(name)?).map_err(|error| error.with("run", name))?;
        let mut run = Run::replay(name, &self.places, journal)?;
        run.journal()
            .trim()
            .could_not("write the run's journal", run.journal().path())?;
        run.recover()?;
        Ok(run)
    }

    pub(crate) fn journal(&self, name: &str) -> Result<PathBuf> {
        if !self.has(name) {
            let message = "there is no such run; `nexus run list` lists the runs";
            return Err(Error::not_found(message).with("run", name.escape_debug()));
        }
        let runs = &self.places.runs;
        let created = File::open(runs).and_then(|folder| folder.lock_shared());
        created.could_not("wait until the run is created", runs)?;
        Ok(runs.join(name).join(JOURNAL))
    }

    /// Sends a request to a run. If a command is running in it, the request goes through the
    /// control socket.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the run, path or point does not exist.
    pub fn ask(&self, name: &str, request: &Request) -> Result<Reply> {
        self.journal(name)?;
        match control::connect(&self.places.runs.join(name)) {
            Ok(stream) => control::ask(stream, request),
            Err(_) if request.is_reading() => request.answer(&mut self.look(name)?),
            Err(_) => request.answer(&mut self.take(name)?),
        }
    }

    /// Returns whether a command is running in a run.
    #[must_use]
    pub fn is_running(&self, name: &str) -> bool {
        self.has(name) && control::connect(&self.folder(name)).is_ok()
    }

    pub(crate) fn folder(&self, name: &str) -> PathBuf {
        self.places.runs.join(name)
    }

    /// Lists the runs, oldest first.
    ///
    /// # Errors
    ///
    /// Fails if the folder that contains the runs cannot be read.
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
                    folder: PathBuf::new(),
                    last_command: String::new(),
                    last_activity: None,
                    active: None,
                    in_place: self.is_in_place(name),
                })
            })
            .collect();
        all.sort_by_key(|run| run.begun);
        Ok(all)
    }

    fn describe(&self, name: &str) -> Result<Listed> {
        let run = self.look(name)?;
        let is_running = self.is_running(name);
        let (files, state) = (run.summary().map(|summary| summary.files), &run.state);
        // A running command may remove files while they are being counted.
        let files = if is_running {
            files.unwrap_or(0)
        } else {
            files?
        };
        Ok(Listed {
            name: name.to_owned(),
            state: match () {
                () if is_running => State::Running,
                () if state.restoring.is_some() => State::Interrupted,
                () if files == 0 && state.dropped.is_some() => State::Dropped,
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
            folder: state.project.clone(),
            last_command: state.last_command.clone(),
            last_activity: state
                .last_activity
                .as_ref()
                .map(|(_, activity)| match activity {
                    Activity::Changed(program, path) => {
                        format!("{program} changed {}", run.shown(path))
                    }
                    Activity::Connected(host) => format!("talked to {host}"),
                }),
            active: state.last_activity.as_ref().map(|(time, _)| *time),
            in_place: run.is_in_place(),
        })
    }

    /// Deletes a run. Changes that were kept remain, and can no longer be undone.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the run does not exist, and `Conflict` while a command is running in
    /// it. Without `force`, also returns `Conflict` after an interrupted keep, when the run may
    /// hold the only copies of some files.
    pub fn drop(&self, name: &str, force: bool) -> Result<()> {
        let journal =
            Journal::take(self.journal(name)?).map_err(|error| error.with("run", name))?;
        // An unreadable run can still be dropped.
        let run = Run::replay(name, &self.places, journal).ok();
        if !force
            && run
                .as_ref()
                .is_some_and(|run| !run.state.unfinished.is_empty())
        {
            return Err(Error::conflict(format!(
                "the run is half kept because a keep or undo was interrupted; finish with \
                 `nexus run keep {name}`, revert with `nexus run undo {name}`, or use \
                 --force to leave the files as they are"
            )));
        }
        // First rename the folder to an invalid run name, so that a partly deleted run is never
        // listed.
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
    let message = "a run name must have at most 64 letters, digits, `-`, `_` and `.`, and start with a \
         letter or a digit";
    Err(Error::invalid(message).with("name", name.escape_debug()))
}

/// Removes a directory tree, including any read-only directories that a command left in its `/tmp`.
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
