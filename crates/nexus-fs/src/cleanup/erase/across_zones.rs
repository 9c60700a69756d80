//! One zone's share of an erasure that concerns several, and the search for the files that it lost to them.
//!
//! Programs move a file to another zone by copying and deleting it, so nothing links the two. A deleted
//! file counts as the origin if it last had the content and the modification time with which the other
//! arrived, and the same principal deleted it at about that time.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::RangeInclusive;

use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use serde::{Deserialize, Serialize};

use super::finding::{at_split, path_now, states};
use super::{PAGE, TreeErasure, copies};
use crate::history::authorship::author;
use crate::history::identity::{Identity, before};
use crate::records::{self, InodeRecord, LogRecord};
use crate::session::Session;
use crate::types::{At, Ino};
use crate::view::View;
use crate::{keys, path};

/// When a move deletes its source, in nanoseconds after the copy: from a minute before to an hour after.
const DELETED_AFTER: RangeInclusive<i64> = -60_000_000_000..=3_600_000_000_000;

/// What one zone erases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EraseScope {
    /// Everything that is or was at a path.
    Path(String),
    /// Like `Path`, but the directory stays, and so do the mount points in it.
    Entries(String),
    /// What was at a path that now leads to another zone.
    History(String),
    /// Files that have left the zone, each with a path that it had.
    Files(Vec<(u64, String)>),
}

impl EraseScope {
    pub(super) fn path(&self) -> Option<&str> {
        match self {
            Self::Path(path) | Self::Entries(path) | Self::History(path) => Some(path),
            Self::Files(_) => None,
        }
    }
}

/// Returns the error for a path that has nothing to erase.
#[must_use]
pub fn never_existed(path: &str) -> Error {
    Error::not_found("this path does not exist, now or in history; `nexus log` shows former paths")
        .with("path", path)
}

/// What an erasure would find in one zone.
#[derive(Debug, Serialize, Deserialize)]
pub struct ErasePlan {
    /// Whether the zone has ever had the path.
    pub exists: bool,
    /// The files, by inode.
    pub files: Vec<(u64, Trace)>,
    /// The paths that the files have had.
    pub former_paths: BTreeSet<String>,
}

/// What other zones recognise a file by.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Trace {
    /// The creation time, in nanoseconds.
    pub created: i64,
    first_path: String,
    contents: Vec<Arrival>,
}

/// The first state in which a file had one content and modification time.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Arrival {
    etag: Vec<u8>,
    modified: i64,
    changed: i64,
    author: String,
}

/// Files of one other zone.
#[derive(Debug, Serialize, Deserialize)]
pub struct Traces {
    /// If that zone was split off this one: its path, the former directory, and the revision of the split.
    pub split: Option<(String, u64, u64)>,
    /// The files.
    pub files: Vec<Trace>,
}

/// What a zone has of the files of other zones.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Origins {
    /// The files that moved there, by inode, each with its last path and size.
    pub files: BTreeMap<u64, (String, u64)>,
    /// The other files with one of their contents, by inode.
    pub copies: BTreeMap<u64, String>,
    /// All those other files, each with whether it still exists. A file may have moved here as one of them.
    pub heirs: Vec<(u64, bool, Trace)>,
}

#[compile_once]
impl Session {
    /// Finds the files that [`erase_scope`](Self::erase_scope) would erase, and fails if it would.
    #[doc(hidden)]
    pub async fn plan_erasure(
        &self,
        scope: &EraseScope,
        kept: &BTreeSet<u64>,
    ) -> Result<ErasePlan> {
        self.caller.administer().await?;
        let view = self.zone.view(At::Latest).await?;
        let found = self.find_to_erase(scope, kept).await?;
        let (mut files, mut directories) = (Vec::new(), HashMap::new());
        for ino in found.files.keys() {
            let trace = trace_of(view, *ino, &mut directories).await?;
            files.extend(trace.map(|trace| (*ino, trace)));
        }
        Ok(ErasePlan {
            exists: found.top.is_some(),
            files,
            former_paths: self.erase_in_log(&found.files, true).await?,
        })
    }

    /// Finds the origins and the copies of files of other zones. This reads every inode of the zone.
    #[doc(hidden)]
    pub async fn find_origins(&self, zones: &[Traces]) -> Result<Origins> {
        self.caller.administer().await?;
        let (view, mut origins) = (self.zone.view(At::Latest).await?, Origins::default());
        let mut arrivals = HashMap::<&[u8], Vec<(&Trace, &Arrival)>>::new();
        for zone in zones {
            for trace in &zone.files {
                if let Some((top, former, revision)) = &zone.split
                    && let Some(ino) = at_split(view, *former, *revision, &trace.first_path).await?
                    && let Some(last) = view.last_state(ino).await?
                    && last.created == trace.created
                {
                    let path = format!("{top}{}", trace.first_path);
                    origins.files.insert(ino, (path, last.size));
                }
                for arrival in &trace.contents {
                    let same = arrivals.entry(&arrival.etag[..]).or_default();
                    same.push((trace, arrival));
                }
            }
        }
        let mut holders = BTreeMap::new();
        for (range, is_past) in copies::all_states() {
            let mut rows = view.scanner(range, PAGE);
            while let Some(row) = rows.next_row().await? {
                if let Some((ino, since, state)) = copies::state_in(row, is_past)?
                    && state.size > 0
                    && arrivals.contains_key(&state.etag[..])
                {
                    holders.insert(ino, since);
                }
            }
        }
        // Equal files may have moved together, so each arrival takes the one with the most similar path.
        let mut best = HashMap::new();
        for ino in holders.keys() {
            let Some((last, removal, path)) = self.departure(*ino).await? else {
                continue;
            };
            let same = arrivals.get(&last.etag[..]).into_iter().flatten();
            for (index, (trace, arrival)) in same.enumerate() {
                if arrival.follows(&last, &removal) {
                    let names = path.rsplit('/').zip(trace.first_path.rsplit('/'));
                    let likeness = names.take_while(|(old, new)| old == new).count();
                    let known = best.entry((last.etag.clone(), index)).or_insert(None);
                    *known =
                        Option::take(known).max(Some((likeness, *ino, path.clone(), last.size)));
                }
            }
        }
        for (_, ino, path, size) in best.into_values().flatten() {
            origins.files.insert(ino, (path, size));
        }
        holders.retain(|ino, _| !origins.files.contains_key(ino));
        let mut directories = HashMap::new();
        for ino in holders.keys() {
            let exists = path_now(view, *ino).await?.is_some();
            let trace = trace_of(view, *ino, &mut directories).await?;
            origins.heirs.extend(trace.map(|it| (*ino, exists, it)));
        }
        for (ino, since) in holders.into_iter().take(TreeErasure::LISTED_MAX) {
            let path = copies::path_of(view, ino, since).await?;
            origins.copies.insert(ino, path);
        }
        Ok(origins)
    }

    /// Returns the last state of a deleted file, the commit that deleted it, and its path before that.
    async fn departure(&self, ino: u64) -> Result<Option<(InodeRecord, LogRecord, String)>> {
        let view = self.zone.view(At::Latest).await?;
        if path_now(view, ino).await?.is_none()
            && let Some(last) = view.last_state(ino).await?
            && let Some(removal) = view.removal_of(ino).await?
            && !Identity::new(self).is_split(removal).await?
            && let Some(row) = view.get(&keys::log(removal)).await?
        {
            let path = copies::path_of(view, ino, before(removal)).await?;
            return Ok(Some((last, records::decode(row.bytes)?, path)));
        }
        Ok(None)
    }
}

impl Arrival {
    fn of(state: &InodeRecord) -> Self {
        Self {
            etag: state.etag.to_vec(),
            modified: state.modified,
            changed: state.changed,
            author: plain_id(author(state)).to_owned(),
        }
    }

    fn follows(&self, last: &InodeRecord, removal: &LogRecord) -> bool {
        last.modified == self.modified
            && last.changed < self.changed
            && plain_id(&removal.actor) == self.author
            && DELETED_AFTER.contains(&removal.time.saturating_sub(self.changed))
    }
}

/// Returns the trace of a file. `directories` remembers the results of [`first_path`].
async fn trace_of(
    view: View<'_>,
    ino: u64,
    directories: &mut HashMap<u64, String>,
) -> Result<Option<Trace>> {
    let mut states = states(view, ino).await?;
    states.dedup_by_key(|state| (state.etag.clone(), state.modified));
    let Some(first) = states.first() else {
        return Ok(None);
    };
    let directory = match directories.remove(&first.parent) {
        Some(known) => known,
        None => first_path(view, first.parent).await?,
    };
    let trace = Trace {
        created: first.created,
        first_path: path::join(&directory, &first.name),
        contents: states.iter().map(Arrival::of).collect(),
    };
    directories.insert(first.parent, directory);
    Ok(Some(trace))
}

/// Returns the part of `kind:id` or `kind:@ZONE/id` that is the same in every zone.
fn plain_id(actor: &str) -> &str {
    actor.rsplit([':', '/']).next().unwrap_or(actor)
}

/// Returns the path that a directory would have if neither it nor those above it had ever moved.
async fn first_path(view: View<'_>, mut ino: u64) -> Result<String> {
    let (mut names, mut seen) = (Vec::new(), BTreeSet::from([Ino::ROOT.0]));
    while seen.insert(ino)
        && let Some(first) = states(view, ino).await?.into_iter().next()
    {
        ino = first.parent;
        names.push(first.name);
    }
    names.reverse();
    Ok(format!("/{}", names.join("/")))
}
