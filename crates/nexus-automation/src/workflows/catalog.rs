//! The workflows that are enabled, and where commands are allowed.

use std::collections::BTreeMap;
use std::sync::Arc;

use nexus_fs::{At, Session, is_within};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::{Context, Service};
use nexus_services::register::{Register, Registered};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::definition::{Definition, stem};
use super::run::{Run, tick_entry};
use crate::ground::{Ground, Owner, read_entry};

const WATCHING_MAX: usize = 1_000;
const FOLLOWERS_MAX: usize = 16;
/// A last tick that is further ahead than this is of a clock that was wrong.
pub(super) const AHEAD_MAX: i64 = 3_600_000_000_000;

/// It has the text, since whoever may change the file need not have the owner's rights.
#[derive(Serialize, Deserialize)]
pub(super) struct Enabling {
    /// The same until it is disabled, or enabled with another key.
    pub id: String,
    pub text: String,
    pub etag: String,
    pub owner: Owner,
    /// Changes after this revision start it, and times after this one.
    pub since: (u64, i64),
    /// The hash of the secret in its address.
    pub address: Option<String>,
}

impl Registered for Enabling {
    const SERVICE: Service = Service {
        name: "workflows",
        secret: true,
    };
    const NOUN: &'static str = "workflow";
    /// The file has up to 24 KiB, and JSON doubles each quote, backslash and line end.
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
    pub how: Arc<Enabling>,
    pub definition: Definition,
}

impl Enabled {
    /// The files as its owner sees them, unless it is halted.
    pub(super) async fn files(&self, ground: &Ground) -> Result<Session> {
        let files = ground.files_of(&self.how.owner)?;
        match files.stat(&self.definition.path, At::Latest).await {
            Err(why)
                if matches!(
                    why.kind(),
                    Kind::NotFound | Kind::WrongType | Kind::PermissionDenied
                ) =>
            {
                Err(Error::not_found(
                    "its file is gone, or out of its owner's reach; bring it back, or disable the workflow",
                ))
            }
            // A mounted store that is away has not removed it.
            _ => Ok(files),
        }
    }

    /// A run of it that is not in the journal yet.
    pub(super) fn run(&self, event: Value, inputs: Option<Value>, now: i64) -> Result<Run> {
        let of = &self.definition;
        Ok(Run {
            priority: of.source.priority,
            enabling: self.how.id.clone(),
            ..Run::new(&of.path, &self.how.owner, event, of.inputs(inputs)?, now)
        })
    }

    /// The last time of its schedule that was seen to.
    pub(super) async fn last_tick(&self, ground: &Ground) -> Result<i64> {
        let stored = read_entry(&ground.zone.journal(), &tick_entry(&self.definition.path)).await?;
        let (last, now) = (stored.unwrap_or(0).max(self.how.since.1), ground.now());
        Ok(if last > now.saturating_add(AHEAD_MAX) {
            now
        } else {
            last
        })
    }
}

pub(super) struct Catalog {
    pub rows: Register<Enabling>,
    pub commands: Register<CommandsAllowed>,
    /// By path; without those whose text this version cannot read.
    enabled: RwLock<BTreeMap<String, Arc<Enabled>>>,
}

impl Catalog {
    pub(super) async fn open(ground: &Ground) -> Result<Self> {
        let settings = ground.zone.settings();
        let (rows, mut enabled) = (
            Register::<Enabling>::open(&*settings).await?,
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
                    tracing::error!(%error, "a workflow that is enabled cannot be read; enable it again");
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
        how: Enabling,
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
        match self.commands.all().keys().any(|allowed| is_within(directory, allowed)) {
            true => Ok(()),
            false => Err(Error::denied("`run` steps are off here; an administrator allows them by `nexus workflow commands DIRECTORY`").with("path", directory)),
        }
    }

    /// The runs of one change, or of one end, are made in one commit.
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
                "at most 1000 workflows of a zone watch files; disable some",
            ));
        }
        match new
            .leaders()
            .any(|leader| followers(leader) >= FOLLOWERS_MAX)
        {
            true => Err(Error::limit(
                "at most 16 workflows come after one; join some of them",
            )),
            false => Ok(()),
        }
    }

    /// Refuses a workflow that would come after itself.
    pub(super) fn check_no_circle(&self, new: &Definition) -> Result<()> {
        let (all, own) = (self.enabled.read(), stem(&new.path));
        let mut ways: Vec<Vec<&str>> = new.leaders().map(|leader| vec![own, leader]).collect();
        let mut seen = std::collections::HashSet::new();
        while let Some(way) = ways.pop() {
            let last = way[way.len() - 1];
            if last == own {
                return Err(Error::invalid(format!(
                    "these workflows would go in a circle: {}",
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
