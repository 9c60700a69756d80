//! The catalog of enabled workflows, and of the directories in which `run` steps are allowed.

use std::collections::BTreeMap;
use std::sync::Arc;

use nexus_fs::{Session, is_within};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::{Context, Service};
use nexus_services::register::{Register, Registered};
use parking_lot::RwLock;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::definition::{Definition, stem};
use super::run::{Run, tick_entry};
use crate::context::{Owner, ZoneContext, read_entry};
use crate::mounts::Scope;
use crate::tree::Question;

const WATCHING_MAX: usize = 1_000;
const FOLLOWERS_MAX: usize = 16;
/// A last tick that is more than this many nanoseconds in the future is assumed to come from an
/// incorrect clock.
pub(super) const AHEAD_MAX: i64 = 3_600_000_000_000;

/// The stored record of an enabled workflow. It includes a copy of the file's text, because a user
/// who may edit the file does not necessarily have the owner's permissions.
#[derive(Clone, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub(crate) struct EnabledRecord {
    /// Stays the same until the workflow is disabled, or is enabled with a different API key.
    pub id: String,
    pub text: String,
    pub etag: String,
    pub owner: Owner,
    /// The revision and the time after which changes and scheduled times trigger the workflow.
    pub since: (u64, i64),
    /// The hash of the secret in the workflow's trigger URL.
    pub address: Option<String>,
    /// The salt from which the signing secret is derived, if POSTs must be signed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signing_salt: Option<String>,
    /// The borders that it named when it was enabled. `None` if that was in a release in which workflows
    /// crossed no mounts.
    pub borders: Option<Vec<String>>,
    /// When the record was stored, if the workflow runs only with the approval of a site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_at: Option<i64>,
    /// Whether another site's version of the workflow was dropped when their copies were united.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_displaced: bool,
}

/// Precedes the stored text of a shared workflow. It is not YAML, so earlier versions, which ignore
/// `shared_at`, skip the workflow.
const SHARED_MARK: &str = "@needs approval\n";

impl Serialize for EnabledRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut stored = self.clone();
        if stored.shared_at.is_some() {
            stored.text.insert_str(0, SHARED_MARK);
        }
        Self::serialize(&stored, serializer)
    }
}

impl<'de> Deserialize<'de> for EnabledRecord {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut record = Self::deserialize(deserializer)?;
        if record.shared_at.is_some() && record.text.starts_with(SHARED_MARK) {
            record.text = record.text.split_off(SHARED_MARK.len());
        }
        Ok(record)
    }
}

impl Registered for EnabledRecord {
    const SERVICE: Service = Service {
        name: "workflows",
        secret: true,
    };
    const NOUN: &'static str = "workflow";
    /// The file is at most 24 KiB, and JSON escaping doubles each quote, backslash and line break.
    const BYTES_MAX: usize = 64 << 10;
}

#[derive(Serialize, Deserialize)]
pub(super) struct CommandsAllowed {}

impl Registered for CommandsAllowed {
    const SERVICE: Service = Service {
        name: "commands",
        secret: false,
    };
    const NOUN: &'static str = "directory";
}

pub(super) struct Enabled {
    pub how: Arc<EnabledRecord>,
    pub definition: Definition,
}

impl Enabled {
    pub(super) fn watched(&self) -> Scope {
        let borders = self.how.borders.clone().unwrap_or_default();
        self.definition.watched().crossing_only(borders)
    }

    /// Returns a `Session` with the owner's permissions. Fails if the workflow is halted, because
    /// its owner or its file is no longer available, or because it is not approved.
    pub(super) async fn files(&self, context: &ZoneContext) -> Result<Session> {
        let files = context.files_of(&self.how.owner)?;
        self.check_approved(context).await?;
        match context
            .ask(&files, &self.definition.path, Question::Exists)
            .await
        {
            Err(why)
                if matches!(
                    why.kind(),
                    Kind::NotFound | Kind::WrongType | Kind::PermissionDenied
                ) =>
            {
                Err(Error::not_found(
                    "the workflow's file was removed or its owner can no longer access \
                     it; restore the file or disable the workflow",
                ))
            }
            // Other errors, such as an unreachable attached store, do not mean that the file was
            // removed.
            _ => Ok(files),
        }
    }

    /// Creates an execution of this workflow without storing it.
    pub(super) fn run(&self, event: Value, inputs: Option<Value>, now: i64) -> Result<Run> {
        let of = &self.definition;
        Ok(Run {
            priority: of.source.priority,
            enabling: self.how.id.clone(),
            ..Run::new(&of.path, &self.how.owner, event, of.inputs(inputs)?, now)
        })
    }

    /// Returns the last scheduled time that has been processed.
    pub(super) async fn last_tick(&self, context: &ZoneContext) -> Result<i64> {
        let stored =
            read_entry(&context.zone.journal(), &tick_entry(&self.definition.path)).await?;
        let (last, now) = (stored.unwrap_or(0).max(self.how.since.1), context.now());
        Ok(if last > now.saturating_add(AHEAD_MAX) {
            now
        } else {
            last
        })
    }
}

pub(super) struct Catalog {
    pub rows: Register<EnabledRecord>,
    pub commands: Register<CommandsAllowed>,
    /// The enabled workflows by path, except those whose text this version cannot parse.
    enabled: RwLock<BTreeMap<String, Arc<Enabled>>>,
}

impl Catalog {
    pub(super) async fn open(context: &ZoneContext) -> Result<Self> {
        let settings = context.zone.settings();
        let (rows, mut enabled) = (
            Register::<EnabledRecord>::open(&*settings).await?,
            BTreeMap::new(),
        );
        for (path, how) in rows.all().iter() {
            match Definition::read(path, &how.text) {
                Ok(definition) => drop(enabled.insert(
                    path.clone(),
                    Arc::new(Enabled {
                        how: Arc::clone(how),
                        definition,
                    }),
                )),
                Err(error) => {
                    tracing::error!(%error, "cannot parse an enabled workflow; enable it again");
                }
            }
        }
        Ok(Self {
            rows,
            commands: Register::open(&*settings).await?,
            enabled: enabled.into(),
        })
    }

    pub(super) fn get(&self, path: &str) -> Option<Arc<Enabled>> {
        self.enabled.read().get(path).cloned()
    }

    pub(super) fn those(&self, that: impl Fn(&Enabled) -> bool) -> Vec<Arc<Enabled>> {
        self.enabled
            .read()
            .values()
            .filter(|one| that(one))
            .cloned()
            .collect()
    }

    pub(super) async fn put(
        &self,
        who: &Context,
        how: EnabledRecord,
        definition: Definition,
    ) -> Result<()> {
        let path = definition.path.clone();
        let how = self.rows.put(who, &path, || Ok(how)).await?;
        self.enabled
            .write()
            .insert(path, Arc::new(Enabled { how, definition }));
        Ok(())
    }

    pub(super) async fn remove(&self, who: &Context, path: &str) -> Result<()> {
        self.rows.remove(who, path).await?;
        self.enabled.write().remove(path);
        Ok(())
    }

    pub(super) fn check_commands(&self, directory: &str) -> Result<()> {
        match self
            .commands
            .all()
            .keys()
            .any(|allowed| is_within(directory, allowed))
        {
            true => Ok(()),
            false => Err(Error::denied(
                "`run` steps are not allowed in this directory; an administrator can allow \
                 them with `nexus workflows commands DIRECTORY`",
            )
            .with("path", directory)),
        }
    }

    /// Limits how many workflows one event can trigger. All executions that one change or one
    /// finished execution triggers are created in a single commit.
    pub(super) fn check_room(&self, new: &Definition) -> Result<()> {
        let all = self.enabled.read();
        let others = || {
            all.values()
                .map(|one| &one.definition)
                .filter(|other| other.path != new.path)
        };
        let followers = |leader: &String| {
            others()
                .filter(|other| other.leaders().any(|own| own == leader))
                .count()
        };
        if new.watches() && others().filter(|other| other.watches()).count() >= WATCHING_MAX {
            return Err(Error::limit(
                "at most 1000 workflows in a zone can watch files; disable one first",
            ));
        }
        match new
            .leaders()
            .any(|leader| followers(leader) >= FOLLOWERS_MAX)
        {
            true => Err(Error::limit(
                "at most 16 workflows can run after the same workflow; combine some of them",
            )),
            false => Ok(()),
        }
    }

    /// Rejects a workflow whose `after` or `after_failure` triggers would form a cycle.
    pub(super) fn check_no_cycle(&self, new: &Definition) -> Result<()> {
        let (all, own) = (self.enabled.read(), stem(&new.path));
        let mut ways: Vec<Vec<&str>> = new.leaders().map(|leader| vec![own, leader]).collect();
        let mut seen = std::collections::HashSet::new();
        while let Some(way) = ways.pop() {
            let last = way[way.len() - 1];
            if last == own {
                return Err(Error::invalid(format!(
                    "these workflows would trigger each other in a cycle: {}",
                    way.join(" after ")
                )));
            }
            let files = ["yaml", "yml"]
                .into_iter()
                .filter_map(|ending| all.get(&format!("{last}.{ending}")));
            let leaders = files
                .flat_map(|file| file.definition.leaders())
                .filter(|leader| seen.insert(*leader));
            ways.extend(leaders.map(|leader| [&way[..], &[leader]].concat()));
        }
        Ok(())
    }
}
