//! Reaches the paths that lead through zone mounts. Automation stays in the zone that has its owner's
//! key, and crosses a mount as any other request of that owner does.

use nexus_api::path::{is_within, parent};
use nexus_dispatch::ZoneClient;
use nexus_dispatch::crossing::{is_inaccessible, promptly};
use nexus_dispatch::requests::Inspect;
use nexus_fs::{At, Record, Session};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::context::{ZoneContext, administers};

/// What automation needs to know about a path, and no public operation reports.
#[derive(Serialize, Deserialize)]
pub(crate) enum Question {
    /// This and the next two are answered with `true` or an error.
    Exists,
    MayRead,
    MayWrite,
    MayReadPast,
    /// Whether the path itself keeps out some who may access its parent.
    Restricts,
    IsBeingWritten,
    /// The [`Fingerprint`](nexus_fs::Fingerprint) of a file or a tree.
    Fingerprint,
    /// What a plugin reads, in base64.
    Read(Wanted),
    /// The text and the etag of a definition.
    Text,
    /// The relative paths of the workflow files in a directory.
    Workflows,
    /// The zone's newest revision.
    Revision,
    /// The revision after which the changes since a time begin. Without a time, these are the changes
    /// since the split that made the zone, if one did.
    Start(Option<i64>),
    /// Whether the zone has subzones, including removed ones.
    HasSubzones,
    /// The [`Point`]s that were below the directory at a time.
    Points(i64),
    /// What led to the changes of an author, if it is a workflow of the zone.
    Cause(Author),
    /// Asks to wake the zone `follower` at the next change. If there was none after the revision, the
    /// answer is this zone's name and its newest revision.
    Wake {
        follower: String,
        after: u64,
    },
}

/// What a plugin reads of a path.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Wanted {
    /// Only the check that the path may be read, whether or not it exists.
    Permission,
    AtMost(u64),
    Whole,
    /// The whole content at this time.
    WholeAt(i64),
    /// The names in a directory, as JSON.
    Names,
}

/// A mount point, with its path relative to the directory that was asked about.
#[derive(Serialize, Deserialize)]
pub(crate) struct Point {
    pub ino: u64,
    pub path: String,
    pub is_subzone: bool,
}

/// Who made a change.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Author {
    pub actor: String,
    pub session: Option<String>,
}

impl Author {
    pub(crate) fn of(record: &Record) -> Self {
        Self {
            actor: record.actor.clone(),
            session: record.session.clone(),
        }
    }

    /// Converts the name that other zones have for a user of `zone`.
    pub(crate) fn at_home(mut self, zone: &str) -> Self {
        self.actor = self.actor.replacen(&format!(":@{zone}/"), ":", 1);
        self
    }
}

pub(crate) fn parsed<T: DeserializeOwned>(value: Value) -> Result<T> {
    serde_json::from_value(value).map_err(|why| {
        Error::unsupported("cannot read a message of another zone; run one release on all nodes")
            .because(why)
    })
}

#[compile_once]
impl ZoneContext {
    pub(crate) fn has_mounts(&self) -> bool {
        !self.zone.mount_points().is_empty()
    }

    /// Returns a client that acts as the caller of `files`, and crosses mounts.
    pub(crate) fn client(&self, files: &Session) -> Result<ZoneClient> {
        let tree = self.means.tree.get().and_then(|tree| tree());
        let tree = tree.ok_or_else(|| {
            Error::unavailable("mounted zones are out of reach while this zone is not being served")
        })?;
        Ok(ZoneClient::new(tree, files.context().clone()))
    }

    pub(crate) async fn is_mounted(&self, files: &Session, path: &str) -> Result<bool> {
        Ok(self.has_mounts() && files.mount_on(path, At::Latest, true).await?.is_some())
    }

    /// Asks the zone that has `path`.
    pub(crate) async fn ask(
        &self,
        files: &Session,
        path: &str,
        question: Question,
    ) -> Result<Value> {
        self.ask_at(files, path, At::Latest, question).await
    }

    pub(crate) async fn ask_at(
        &self,
        files: &Session,
        path: &str,
        at: At,
        question: Question,
    ) -> Result<Value> {
        let was_mounted = matches!(at, At::Time(_))
            && self.has_mounts()
            && files.mount_on(path, at.clone(), true).await?.is_some();
        if !was_mounted && !self.is_mounted(files, path).await? {
            return self.answer(files, path, at, question).await;
        }
        self.inspect(files, path, at, question).await
    }

    /// Asks through the dispatcher, which also leads into the caller's proposal.
    pub(crate) async fn inspect(
        &self,
        files: &Session,
        path: &str,
        at: At,
        question: Question,
    ) -> Result<Value> {
        let request = Inspect {
            path: path.to_owned(),
            at: at.to_string().into(),
            question: json!(question),
        };
        let client = self.client(files)?;
        match promptly(client.call(request)).await {
            Err(why) if why.kind() == Kind::Unsupported => Err(out_of_reach(path).because(why)),
            found => Ok(found?.0),
        }
    }

    pub(crate) async fn text_of(&self, files: &Session, path: &str) -> Result<(String, String)> {
        parsed(self.ask(files, path, Question::Text).await?)
    }

    pub(crate) async fn may_read_past(&self, files: &Session, path: &str, at: At) -> Result<bool> {
        let answer = self.ask_at(files, path, at, Question::MayReadPast).await;
        may_read(files, answer).await
    }

    /// Does the same for a path of the zone behind the mount points `via`, wherever they are now.
    pub(crate) async fn may_read_past_via(
        &self,
        files: &Session,
        via: Vec<u64>,
        path: String,
        at: At,
    ) -> Result<bool> {
        let request = Inspect {
            path,
            at: at.to_string().into(),
            question: json!(Question::MayReadPast),
        };
        let answer = promptly(self.client(files)?.via(via).call(request)).await;
        may_read(files, answer.map(|it| it.0)).await
    }

    /// Returns whether fewer users may access `path` than `top`.
    pub(crate) async fn is_restricted_within(
        &self,
        files: &Session,
        path: &str,
        top: &str,
    ) -> Result<bool> {
        if !self.is_mounted(files, path).await? && !self.is_mounted(files, top).await? {
            return files.is_restricted_within(path, top).await;
        }
        let mut path = path;
        while !is_within(top, path) {
            let restricts = self.ask(files, path, Question::Restricts).await;
            if !matches!(restricts, Ok(Value::Bool(false))) {
                return Ok(true);
            }
            path = parent(path);
        }
        Ok(false)
    }
}

async fn may_read(files: &Session, answer: Result<Value>) -> Result<bool> {
    let why = match answer {
        Ok(may) => return parsed(may),
        Err(why) => why,
    };
    // An administrator can examine the records while the zone is down or unmounted.
    if why.kind() != Kind::PermissionDenied && administers(files).await {
        return Ok(true);
    }
    is_inaccessible(&why).then_some(false).ok_or(why)
}

pub(crate) fn out_of_reach(path: &str) -> Error {
    Error::unsupported(
        "automation does not reach a zone that another cluster or an earlier release serves; set it \
         up in that zone",
    )
    .with(nexus_api::ZONE_MOUNT, path)
}
