//! Keeps agents from shortening the retention of what others wrote.
//!
//! A state stays subject to the policy of each path from which an agent moved it, and an agent's
//! versions push out only that agent's own. The collector derives both from history, so a write
//! records nothing for this.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use nexus_kernel::{Kind, Result, Revision};
use nexus_service_api::helpers::none_if;

use super::plan::Limits;
use super::rows::Row;
use super::step::Pass;
use crate::forks::part_of;
use crate::history::authorship::{Agent, author};
use crate::records::InodeRecord;
use crate::shared::Shared;
use crate::types::{At, Ino};
use crate::{keys, path};

const PAGE: usize = 256;
/// The maximum number of inodes whose past is cached.
const CACHED_MAX: usize = 10_000;
const FOR_EVER: Revision = Revision(u64::MAX);

/// The primary name of an inode from a revision on.
struct Location {
    since: Revision,
    parent: u64,
    name: String,
    /// The agent that moved or linked the inode in that revision.
    agent: Option<Agent>,
    /// Whether the inode gained a hard link, which becomes its primary name if this one is removed.
    is_link: bool,
}

/// Where an inode has been and who wrote it, oldest first.
#[derive(Default)]
struct Past {
    locations: Vec<Location>,
    /// The stored versions of each agent, and under `None` those of everybody else.
    versions: HashMap<Option<Agent>, Vec<u64>>,
    links: u32,
}

impl Past {
    async fn read(zone: &Shared, ino: u64) -> Result<Self> {
        let (view, mut past) = (zone.view(At::Latest).await?, Self::default());
        // Read the live state first, so that history has it if it ends meanwhile.
        let live = none_if(Kind::NotFound, view.inode(ino).await)?.flatten();
        let mut rows = view.scanner(keys::inode_history_of(ino), PAGE);
        let mut end = Revision::ZERO;
        while let Some(entry) = rows.next_row().await? {
            let row = Row::of_inode(entry)?;
            end = row.end;
            if let Some(state) = &row.record {
                past.add(zone, ino, state, row.since).await?;
            }
        }
        if let Some(live) = live.filter(|live| live.revision >= end) {
            past.add(zone, ino, &live.record, live.revision).await?;
        }
        Ok(past)
    }

    async fn add(
        &mut self,
        zone: &Shared,
        ino: u64,
        state: &InodeRecord,
        since: Revision,
    ) -> Result<()> {
        // A fork has no row for the state that it inherited.
        if self.locations.is_empty() && part_of(ino) != 0 {
            let before = zone.view(At::Latest).await?.as_of(previous(since));
            if let Some(inherited) = none_if(Kind::NotFound, before.inode(ino).await)?.flatten() {
                self.locate(zone, &inherited.record, Revision::ZERO).await?;
            }
        }
        // Neither a marker nor a version that a rename has renumbered is a new content.
        if !state.is_dir() && state.version > 0 && state.written_as == 0 {
            let versions = self.versions.entry(zone.agent(author(state))).or_default();
            if versions.last() != Some(&state.version) {
                versions.push(state.version);
            }
        }
        self.locate(zone, state, since).await
    }

    async fn locate(&mut self, zone: &Shared, state: &InodeRecord, since: Revision) -> Result<()> {
        let is_link = !state.is_dir() && state.links > self.links.max(1);
        self.links = state.links;
        let actor = match self.locations.last() {
            None => None,
            Some(last) if is_link || last.parent != state.parent || last.name != state.name => {
                zone.committer(since).await?
            }
            Some(_) => return Ok(()),
        };
        self.locations.push(Location {
            since,
            parent: state.parent,
            name: state.name.clone(),
            agent: actor.and_then(|actor| zone.agent(&actor)),
            is_link,
        });
        Ok(())
    }

    fn location_at(&self, at: Revision) -> Option<&Location> {
        let later = self.locations.partition_point(|it| it.since <= at);
        self.locations.get(later.saturating_sub(1))
    }
}

fn previous(revision: Revision) -> Revision {
    Revision(revision.0.saturating_sub(1))
}

/// The pasts that a pass has read.
#[derive(Default)]
pub(super) struct Pasts {
    known: HashMap<u64, Arc<Past>>,
    /// The file that is being collected, with its path. Its rows can fill many pages.
    file: (u64, String),
    /// The revision of the last directory move when the cache was filled.
    topology: u64,
}

impl Pasts {
    /// Discards the previous file, and whatever a move has outdated.
    fn begin(&mut self, zone: &Shared, ino: u64, path: &str) {
        let topology = zone.topology.load(Ordering::Acquire);
        if topology != self.topology || self.known.len() > CACHED_MAX {
            self.known.clear();
            self.topology = topology;
        }
        if self.file.0 != ino || self.file.1 != path {
            self.known.remove(&self.file.0);
            self.file = (ino, path.to_owned());
        }
    }

    async fn of(&mut self, zone: &Shared, ino: u64) -> Result<Arc<Past>> {
        if let Some(past) = self.known.get(&ino) {
            return Ok(Arc::clone(past));
        }
        let past = Arc::new(Past::read(zone, ino).await?);
        self.known.insert(ino, Arc::clone(&past));
        Ok(past)
    }

    /// Finds the agents' moves of a file, and of each directory while the file was below it.
    pub(super) async fn former_paths(
        &mut self,
        zone: &Shared,
        file: u64,
    ) -> Result<Vec<FormerPath>> {
        let (mut former, mut seen) = (Vec::new(), HashSet::new());
        let mut pending = vec![(file, Revision::ZERO..FOR_EVER)];
        while let Some((ino, during)) = pending.pop() {
            if ino == Ino::ROOT.0 || during.is_empty() || !seen.insert((ino, during.clone())) {
                continue;
            }
            let past = self.of(zone, ino).await?;
            for (i, location) in past.locations.iter().enumerate() {
                let since = location.since;
                let end = past
                    .locations
                    .get(i + 1)
                    .map_or(FOR_EVER, |next| next.since);
                pending.push((
                    location.parent,
                    since.max(during.start)..end.min(during.end),
                ));
                if let Some(agent) = location.agent.as_ref().filter(|_| during.contains(&since)) {
                    let path = self.path_at(zone, file, previous(since)).await?;
                    former.push(FormerPath {
                        agent: agent.clone(),
                        until: if location.is_link { FOR_EVER } else { since },
                        path,
                    });
                }
            }
        }
        Ok(former)
    }

    async fn path_at(
        &mut self,
        zone: &Shared,
        mut ino: u64,
        at: Revision,
    ) -> Result<Option<String>> {
        let mut path = String::new();
        for _ in 0..=path::DEPTH_MAX {
            if ino == Ino::ROOT.0 {
                return Ok(Some(path));
            }
            let past = self.of(zone, ino).await?;
            let Some(location) = past.location_at(at) else {
                break;
            };
            (path, ino) = (format!("/{}{path}", location.name), location.parent);
        }
        Ok(None)
    }
}

/// A path from which an agent took a file.
pub(super) struct FormerPath {
    agent: Agent,
    until: Revision,
    /// `None` if it is no longer known.
    pub path: Option<String>,
}

/// The policy of a [`FormerPath`].
struct FormerPolicy {
    /// `None` if the whole subzone was moved.
    agent: Option<Agent>,
    /// The policy covers the states that began at or before this revision.
    until: Revision,
    limits: Limits,
}

/// What agents have done to one file, as far as it affects retention.
pub(super) struct AgentChanges {
    past: Arc<Past>,
    former: Vec<FormerPolicy>,
}

impl AgentChanges {
    /// Returns whether a state could be deleted even without the changes of other agents than its
    /// author.
    pub(super) fn allow_deleting(&self, zone: &Shared, row: &Row, limits: &Limits) -> bool {
        let writer = row.record.as_ref().and_then(|it| zone.agent(author(it)));
        let newer_by = |writer: &Option<Agent>| {
            let versions = self.past.versions.get(writer);
            versions.map_or(0, |all| {
                all.len() - all.partition_point(|it| *it <= row.version)
            })
        };
        let newer = match (&row.record, &writer) {
            // Metadata values have no versions.
            (None, _) => 0,
            (_, None) => newer_by(&None),
            (_, Some(_)) => newer_by(&None) + newer_by(&writer),
        };
        self.former
            .iter()
            .filter(|it| row.since <= it.until && (writer.is_none() || writer != it.agent))
            .map(|it| &it.limits)
            .chain([limits])
            .all(|limits| limits.allow_deleting(row, row.version + newer as u64))
    }
}

impl Pass<'_> {
    /// Returns the limits for some history rows of the inode that is, or last was, at `path`.
    pub(super) async fn limits_at(
        &mut self,
        path: Option<String>,
        rows: &[Row],
        newest: u64,
    ) -> Result<Limits> {
        let Some(path) = path else {
            return Ok(Limits::default());
        };
        let (mut limits, ino) = (self.plan.limits(&path), rows[0].ino());
        let is_at_stake = |row: &Row| {
            !row.is_marker && row.end > self.plan.floor && limits.allow_deleting(row, newest)
        };
        if rows.iter().any(is_at_stake) {
            self.pasts.begin(self.zone, ino, &path);
            let past = self.pasts.of(self.zone, ino).await?;
            let former = self.former_policies(ino, &path).await?;
            if !former.is_empty() || past.versions.keys().any(Option::is_some) {
                limits.agents = Some(Arc::new(AgentChanges { past, former }));
            }
        }
        Ok(limits)
    }

    async fn former_policies(&mut self, file: u64, path: &str) -> Result<Vec<FormerPolicy>> {
        let (mut former, mut paths) = (Vec::new(), vec![path.to_owned()]);
        for moved in self.pasts.former_paths(self.zone, file).await? {
            let limits = moved.path.as_ref().map(|path| self.plan.limits(path));
            former.push(FormerPolicy {
                agent: Some(moved.agent),
                until: moved.until,
                limits: limits.unwrap_or_default(),
            });
            paths.extend(moved.path);
        }
        for limits in paths.iter().flat_map(|path| self.plan.former_limits(path)) {
            former.push(FormerPolicy {
                agent: None,
                until: self.plan.moved_at,
                limits,
            });
        }
        Ok(former)
    }
}
