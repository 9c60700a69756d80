//! What a plugin can do during one call. Its changes are collected, so that whoever called it commits
//! all of them or, if the call fails, none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_api::path::join;
use nexus_api::{Batch, BatchStep, Precondition, WriteOptions, ask};
use nexus_fs::{At, Fingerprint, Session};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::{HttpAnswer, HttpRequest, PluginHost};
use parking_lot::Mutex;

use super::manifest::Installed;
use crate::context::{ZoneContext, decode};
use crate::relay::{Relay, from_base64};
use crate::tree::{Question, Wanted, parsed};
use crate::yaml::unknown;

const READ_BYTES_MAX: u64 = 16 << 20;
/// The most paths that a command or step reads, and the most that it changes.
const PATHS_MAX: usize = 2_000;
const WRITTEN_BYTES_MAX: usize = 32 << 20;

pub(super) struct Host {
    pub context: Arc<ZoneContext>,
    pub relay: Relay,
    pub installed: Arc<Installed>,
    /// The `Session` of the plugin's API key.
    pub files: Session,
    /// Only a command and a step have one.
    pub caller: Option<Caller>,
}

/// The one for whom a plugin works. The plugin can use only the files that both of them may use.
pub(super) struct Caller {
    pub files: Session,
    /// Where relative paths begin.
    pub directory: String,
    pub effects: Arc<Mutex<Effects>>,
}

/// What a command or step has read, and what it wants to change.
#[derive(Default)]
pub(crate) struct Effects {
    pub read: BTreeSet<String>,
    /// The first state that the plugin saw of each file that it may change.
    seen: BTreeMap<String, Fingerprint>,
    /// The new contents, and `None` for a removal.
    contents: BTreeMap<String, Option<Bytes>>,
}

/// One write or removal. If the plugin has seen the file, the change applies only to that state.
pub(crate) struct Change {
    pub path: String,
    pub content: Option<Bytes>,
    pub seen: Option<Fingerprint>,
}

impl Effects {
    pub(crate) fn changes(&self) -> Vec<Change> {
        let change = |(path, content): (&String, &Option<Bytes>)| Change {
            path: path.clone(),
            content: content.clone(),
            seen: self.seen.get(path).cloned(),
        };
        self.contents.iter().map(change).collect()
    }

    fn note_read(&mut self, path: &str) -> Result<()> {
        if self.read.len() >= PATHS_MAX && !self.read.contains(path) {
            return Err(Error::limit(
                "a command or step can read at most 2,000 files and directories; give it fewer",
            ));
        }
        self.read.insert(path.to_owned());
        Ok(())
    }

    fn stage(&mut self, path: String, content: Option<Bytes>) -> Result<()> {
        let others = self.contents.iter().filter(|(other, _)| **other != path);
        let contents = others.map(|(_, content)| content).chain([&content]);
        let bytes: usize = contents.clone().flatten().map(Bytes::len).sum();
        if contents.count() > PATHS_MAX || bytes > WRITTEN_BYTES_MAX {
            return Err(Error::limit(
                "a command or step can change at most 2,000 files and write 32 MiB; split the work",
            ));
        }
        self.contents.insert(path, content);
        Ok(())
    }
}

impl Change {
    pub(crate) fn etag(&self) -> Option<&str> {
        self.seen.as_ref()?.etag()
    }

    pub(crate) fn batch(changes: &[Self]) -> Batch {
        let steps = changes.iter().map(Self::to_api).collect();
        ask!(Batch { steps })
    }

    fn to_api(&self) -> BatchStep {
        let (path, if_match) = (self.path.clone(), self.etag().map(str::to_owned));
        let Some(content) = self.content.clone() else {
            return BatchStep::Remove {
                path,
                recursive: false,
                if_match,
            };
        };
        let precondition = match (if_match, &self.seen) {
            (Some(etag), _) => Precondition::Etag(etag),
            (None, Some(seen)) if !seen.exists() => Precondition::Absent,
            (None, _) => Precondition::None,
        };
        let options = ask!(WriteOptions {
            parents: true,
            precondition
        });
        BatchStep::Write {
            path,
            content,
            options,
        }
    }
}

/// Marks a refusal, which the caller would otherwise take for one of its own key.
fn of_own_key(error: Error) -> Error {
    match error.kind() {
        Kind::PermissionDenied => error.with("key", "the plugin's"),
        _ => error,
    }
}

impl Host {
    fn resolve(&self, path: &str) -> Result<String> {
        let directory = self.caller.as_ref().map_or("/", |it| &it.directory);
        let path = match path {
            "" | "." => directory.to_owned(),
            _ if path.starts_with('/') => path.to_owned(),
            _ => join(directory, path.trim_start_matches("./")),
        };
        nexus_fs::normalize(&path).map(str::to_owned)
    }

    /// Returns the caller if the plugin may change `path` for it. The commit checks the caller's own right.
    async fn changing(&self, path: &str) -> Result<&Caller> {
        let caller = self.caller.as_ref().ok_or_else(|| {
            Error::denied(
                "only a plugin's commands and steps can change files; to react to a change, call a \
                 step from a workflow",
            )
        })?;
        self.installed.grant.check_write(path)?;
        self.context
            .ask(&self.files, path, Question::MayWrite)
            .await
            .map_err(of_own_key)?;
        Ok(caller)
    }

    /// Returns the caller's `Session` if the caller sees the files of a proposal.
    fn proposer(&self) -> Option<&Session> {
        let files = &self.caller.as_ref()?.files;
        files.context().principal.proposal().map(|_| files)
    }

    async fn get(&self, path: &str, wanted: Wanted) -> Result<Bytes> {
        let Some(proposer) = self.proposer() else {
            return self
                .relay
                .read(&self.files, path, wanted)
                .await
                .map_err(of_own_key);
        };
        self.relay
            .read(&self.files, path, Wanted::Permission)
            .await
            .map_err(of_own_key)?;
        let reading = self
            .context
            .inspect(proposer, path, At::Latest, Question::Read(wanted));
        from_base64(&parsed::<String>(reading.await?)?)
    }

    /// Returns the state in which the plugin first saw a file.
    async fn see(&self, caller: &Caller, path: &str) -> Result<Fingerprint> {
        let question = Question::Fingerprint;
        let present = parsed(match self.proposer() {
            Some(files) => {
                self.context
                    .inspect(files, path, At::Latest, question)
                    .await?
            }
            None => self.context.ask(&self.files, path, question).await?,
        })?;
        let seen = &mut caller.effects.lock().seen;
        Ok(seen.entry(path.to_owned()).or_insert(present).clone())
    }

    async fn note_read(&self, caller: &Caller, path: &str) -> Result<()> {
        self.relay
            .read(&caller.files, path, Wanted::Permission)
            .await?;
        caller.effects.lock().note_read(path)
    }
}

#[async_trait]
impl PluginHost for Host {
    async fn read(&self, path: &str) -> Result<Bytes> {
        let path = self.resolve(path)?;
        if let Some(caller) = &self.caller {
            self.note_read(caller, &path).await?;
            // The state is taken first, so that a write in between makes the commit fail.
            if self.installed.grant.check_write(&path).is_ok() {
                self.see(caller, &path).await?;
            }
        }
        self.get(&path, Wanted::AtMost(READ_BYTES_MAX)).await
    }

    async fn read_dir(&self, path: &str) -> Result<Vec<String>> {
        let path = self.resolve(path)?;
        let Some(caller) = &self.caller else {
            return decode(&self.get(&path, Wanted::Names).await?);
        };
        self.note_read(caller, &path).await?;
        let (listed, mut names) = (self.get(&path, Wanted::Names).await?, Vec::new());
        // One of the two has listed the directory, and the other must be able to read each name too.
        let other = self.proposer().map_or(&caller.files, |_| &self.files);
        for name in decode::<Vec<String>>(&listed)? {
            if self.relay.may_read(other, &join(&path, &name)).await? {
                names.push(name);
            }
        }
        Ok(names)
    }

    async fn write(&self, path: &str, content: Bytes) -> Result<()> {
        let path = self.resolve(path)?;
        let caller = self.changing(&path).await?;
        caller.effects.lock().stage(path, Some(content))
    }

    async fn remove(&self, path: &str) -> Result<()> {
        let path = self.resolve(path)?;
        let caller = self.changing(&path).await?;
        self.note_read(caller, &path).await?;
        let exists = self.see(caller, &path).await?.exists();
        let mut effects = caller.effects.lock();
        match exists {
            true => effects.stage(path, None),
            false if effects.contents.remove(&path).is_some() => Ok(()),
            false => Err(Error::not_found("there is no such file").with("path", path)),
        }
    }

    async fn fetch(&self, request: HttpRequest) -> Result<HttpAnswer> {
        self.installed.grant.check_request(&request)?;
        self.context.means.http.send(request).await
    }

    fn setting(&self, name: &str) -> Result<String> {
        let settings = &self.installed.settings;
        let setting = settings.get(name).ok_or_else(|| {
            let known = settings.keys().map(String::as_str);
            Error::not_found(format!(
                "plugin.yaml declares no setting {}",
                unknown(name, known)
            ))
        })?;
        match setting.is_secret {
            true => self.context.vault.reveal(&setting.value),
            false => Ok(setting.value.clone()),
        }
    }
}
