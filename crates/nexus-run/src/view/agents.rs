//! Watches who uses agents' state and files with tokens, and saves a login as soon as its agent has renewed it.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::View;
use crate::agents::{FAILED_RENEWAL, Fate, values};
use crate::file_state::{Body, FileState};
use crate::files::real;
use crate::journal::Record;
use crate::paths::{parent, resolved};
use crate::rules::agents::Part;
use crate::stage::{Entry, Set};

/// A file with tokens has one of these words, in any case, in the name of a setting that has a text.
const TOKEN_WORDS: [&str; 7] = [
    "token",
    "_auth",
    "authident",
    "authorization",
    "passw",
    "secret",
    "key",
];
/// The names of the processes that build agents' sandboxes, as the kernel shortens them.
const SANDBOXES: [&str; 2] = ["bwrap", "codex-linux-san"];
const TOKEN_FILE_BYTES_MAX: u64 = 4 << 20;
/// The number of programs that are recorded as readers of one file.
const READERS_MAX: usize = 8;

impl View {
    /// Returns whether the calling process runs an agent's program as it is installed outside the run.
    fn is_called_by(&mut self, agent: &str) -> bool {
        let Some(program) = self.callers.program() else {
            return false;
        };
        let files = [resolved(&program.file), program.file];
        files
            .iter()
            .any(|file| self.settings.is_program_of(agent, file))
            && files
                .iter()
                .all(|file| file.is_file() && self.run.state.stage.get(file).is_none())
    }

    pub(super) fn is_called_by_sandbox(&mut self) -> bool {
        SANDBOXES.contains(&self.callers.process().name.as_str())
    }

    /// Returns whether a path is the caller's lock for renewing its login. That empty directory is not staged,
    /// because it must also hold back the agent outside and in other runs.
    pub(super) fn is_shared_lock(&mut self, path: &Path) -> bool {
        let lock = self
            .settings
            .locks
            .iter()
            .find(|(lock, _)| lock == path)
            .cloned();
        lock.is_some_and(|(_, agent)| {
            self.run.state.stage.get(path).is_none()
                && self.shows_real(parent(path))
                && real::is_directory(parent(path))
                && self.is_called_by(&agent)
        })
    }

    /// Returns whether the caller is the first program other than its agent to change some state.
    pub(super) fn is_first_foreign_change(&mut self, path: &Path) -> bool {
        let (settings, stage) = (Arc::clone(&self.settings), &self.run.state.stage);
        let unit = stage.unit_of(path);
        let Some((_, agent)) = settings.state(unit).filter(|it| it.0 != Part::Temporary) else {
            return false;
        };
        // The kernel writes the shared memory of a database, which holds no data.
        let is_memory = stage.files_of(unit).get(3).is_some_and(|it| it == path);
        !is_memory
            && !stage.get(unit).is_some_and(|it| it.foreign)
            && !self.is_called_by(&agent.name)
    }

    /// Marks the updates of an agent's state that the agent does not make, and notes those of logins.
    pub(super) fn attribute(&mut self, sets: &mut Vec<Set>) {
        let mut databases = Vec::new();
        for Set(path, entry) in sets.iter_mut() {
            let unit = self.run.state.stage.unit_of(path);
            let Some((part, _)) = self.settings.state(unit) else {
                continue;
            };
            if part == Part::Login {
                self.renewals.insert(path.clone());
            }
            if self.is_first_foreign_change(path) {
                let database = self.run.state.stage.get(unit).filter(|_| unit != path);
                databases.extend(database.map(|it| {
                    Set::new(
                        unit,
                        Entry {
                            foreign: true,
                            ..it.clone()
                        },
                    )
                }));
                entry.iter_mut().for_each(|it| it.foreign = true);
            }
            // Points may refer to the content that is replaced, although it was never frozen.
            let old = self
                .run
                .state
                .stage
                .get(path)
                .and_then(|it| it.now.as_ref()?.content());
            if let Some(old) = old.filter(|_| part == Part::Conversation) {
                self.fresh.remove(&old);
            }
        }
        // An update of the database itself must come later, and win.
        sets.splice(..0, databases);
    }

    /// Freezes the staged contents, except for conversations: copying them after every point would be in vain.
    pub(super) fn freeze_work(&mut self) {
        let stage = &self.run.state.stage;
        self.fresh.retain(|content| {
            let [path] = stage.names(*content) else {
                return false;
            };
            let unit = stage.unit_of(path);
            matches!(self.settings.state(unit), Some((Part::Conversation, _)))
                && stage.get(unit).is_some_and(|it| !it.foreign)
        });
    }

    /// Saves the changed logins that are complete by now.
    pub(super) fn save_renewals(&mut self) -> io::Result<()> {
        for login in self.renewals.clone() {
            let entry = self.run.state.stage.get(&login).filter(|it| !it.foreign);
            let fate = self.run.deserved_fate(&self.settings, &login);
            let is_changed = entry.map_or(Ok(false), |it| {
                self.run.contents.matters(&it.change_at(&login))
            })?;
            if fate == Fate::Saved {
                self.save_login(&login, is_changed)?;
            } else if fate == Fate::Held(FAILED_RENEWAL) {
                // The token may have been renewed elsewhere, so the agent gets the real login back.
                self.run.append(Record::Pinned {
                    sets: vec![Set(login.clone(), None)],
                })?;
                self.follow(&login);
            } else if entry.is_some() {
                continue;
            }
            self.renewals.remove(&login);
        }
        Ok(())
    }

    fn save_login(&mut self, login: &PathBuf, is_changed: bool) -> io::Result<()> {
        let (shown, verb) = (
            self.run.shown(login),
            if login.exists() {
                "replaced"
            } else {
                "created"
            },
        );
        self.freeze_work();
        let released = match self.run.save(std::slice::from_ref(login)) {
            Ok(released) => released,
            // The agent can go on with the staged login, and the end of the command tries again.
            Err(error) => {
                return self.run.notice(format!(
                    "the login in {shown} was not saved at once: {error}"
                ));
            }
        };
        released.iter().for_each(|path| self.follow(path));
        match self
            .callers
            .program()
            .filter(|_| is_changed && released.contains(login))
        {
            Some(program) => self.run.notice(format!(
                "`{}` {verb} its login in {shown}, also outside the run",
                program.command
            )),
            None => Ok(()),
        }
    }

    /// Returns whether the kernel must ask for a path at every use.
    pub(super) fn is_uncached(&self, path: &Path, kind: fuser::FileType) -> bool {
        match kind {
            fuser::FileType::Directory => self.settings.locks.iter().any(|(lock, _)| lock == path),
            _ => self.settings.owner_of_tokens(path).is_some(),
        }
    }

    /// Records that the caller reads or copies a file, if that has tokens which are not its own.
    pub(super) fn note_reading(&mut self, path: &Path) -> io::Result<()> {
        let Some(agent) = self
            .settings
            .owner_of_tokens(path)
            .filter(|_| !real::is_directory(path))
            .cloned()
        else {
            return Ok(());
        };
        let (by, readers) = (
            self.callers.process(),
            self.run.state.in_last.read.get(path),
        );
        let is_known = readers.is_some_and(|it| it.contains(&by.name) || it.len() >= READERS_MAX);
        let is_login = matches!(self.settings.state(path), Some((Part::Login, _)));
        if is_known
            || agent.is_some_and(|it| self.is_called_by(&it))
            || !is_login && !mentions_token(path)?
        {
            return Ok(());
        }
        self.run.append(Record::Read {
            by,
            path: path.to_owned(),
        })
    }

    /// Stages an agent's default file, or a directory above it, at a path where nothing exists.
    pub(super) fn supply_default(&mut self, path: &Path) -> io::Result<bool> {
        let default = self
            .settings
            .defaults
            .iter()
            .find(|(file, _)| file.starts_with(path));
        let Some((file, text)) = default.filter(|_| self.run.state.stage.get(path).is_none())
        else {
            return Ok(false);
        };
        let (body, mode) = match file == path {
            true => (Body::Staged(self.run.contents.create_with(text)?), 0o644),
            false => (Body::Directory, 0o755),
        };
        let state = self.state_at(parent(path))?.map(|above| FileState {
            mode,
            ..above.with(body)
        });
        let sets = vec![Set::new(path, Entry::new(state.clone(), state))];
        self.run.append(Record::Pinned { sets }).map(|()| true)
    }
}

/// Returns whether a real file may hold a token. Many a `.npmrc` only names a registry.
fn mentions_token(path: &Path) -> io::Result<bool> {
    let (Some(file), mut bytes) = (real::present(real::open(path))?, Vec::new()) else {
        return Ok(false);
    };
    file.take(TOKEN_FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    let has_word = |text: &str| {
        TOKEN_WORDS
            .iter()
            .any(|word| text.to_lowercase().contains(word))
    };
    Ok(match serde_json::from_slice(&bytes) {
        Ok(json) => values(&json, &|key| has_word(key) || key.ends_with("auth"))
            .values()
            .any(|it| it.is_string()),
        Err(_) => {
            let text = String::from_utf8_lossy(&bytes);
            // A file without settings is a bare token, and a URL can have a password.
            let has_password = |line: &str| {
                line.split_once("://")
                    .is_some_and(|(_, rest)| rest.contains('@'))
            };
            has_word(&text) || !text.trim().contains(['=', ' ']) || text.lines().any(has_password)
        }
    })
}
