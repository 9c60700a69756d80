//! One zone's share of an erasure that concerns several, and the search for the files that it lost to them.
//!
//! The inodes of one file have the same [`FileId`] in every zone, because a split keeps their numbers and
//! a move records it.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use serde::{Deserialize, Serialize};

use super::finding::{at_split, path_now, states};
use super::{PAGE, TreeErasure, copies};
use crate::path;
use crate::records::FileId;
use crate::session::Session;
use crate::types::{At, Ino};
use crate::view::View;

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
    /// The file that the inode last was.
    pub file: FileId,
    /// The etag and the size of each version that is not empty.
    pub contents: Vec<(Vec<u8>, u64)>,
    /// All files that it has been. A move across a border overwrites its destination.
    files: BTreeSet<FileId>,
    first_path: String,
}

/// Files of one other zone.
#[derive(Debug, Serialize, Deserialize)]
pub struct Traces {
    /// If that zone was split off this one: its path, the former directory, and the revision of the split.
    pub split: Option<(String, u64, u64)>,
    /// The files created until this time may have got new numbers from the split of an earlier release.
    /// Those of one commit can then share a [`FileId`], so a content must match too.
    pub renumbered_until: i64,
    /// The files.
    pub files: Vec<Trace>,
}

/// What a zone has of the files of other zones.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Origins {
    /// The removed inodes of those files, each with a path that it had and its file.
    pub files: BTreeMap<u64, (String, FileId)>,
    /// Their inodes that exist, and the other files with one of their contents.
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
        let (mut files, mut contents) = (BTreeSet::<FileId>::new(), BTreeSet::<&[u8]>::new());
        let mut doubtful = BTreeMap::<FileId, BTreeSet<&[u8]>>::new();
        for zone in zones {
            for trace in &zone.files {
                // The splits of earlier releases gave the inodes new numbers.
                if let Some((top, former, revision)) = &zone.split
                    && let Some(ino) = at_split(view, *former, *revision, &trace.first_path).await?
                    && let Some(last) = view.last_state(ino).await?
                    && last.created == trace.created
                {
                    let path = format!("{top}{}", trace.first_path);
                    origins.files.insert(ino, (path, trace.file));
                }
                files.extend(&trace.files);
                let etags = trace.contents.iter().map(|it| &it.0[..]);
                for file in trace
                    .files
                    .iter()
                    .filter(|it| it.1 <= zone.renumbered_until)
                {
                    doubtful.entry(*file).or_default().extend(etags.clone());
                }
                contents.extend(etags);
            }
        }
        let (mut holders, mut same) = (BTreeMap::new(), BTreeMap::new());
        for (range, is_past) in copies::all_states() {
            let mut rows = view.scanner(range, PAGE);
            while let Some(row) = rows.next_row().await? {
                let Some((ino, since, state)) = copies::state_in(row, is_past)? else {
                    continue;
                };
                let id = state.file_id(ino);
                let is_sure = state.moved_from.is_some()
                    || state.moved_to.is_some()
                    || doubtful
                        .get(&id)
                        .is_none_or(|it| it.contains(&state.etag[..]));
                let file = (is_sure && files.contains(&id)).then_some(id);
                if file.is_some() || contents.contains(&state.etag[..]) {
                    holders.insert(ino, since);
                }
                same.extend(file.map(|file| (ino, (since, file))));
            }
        }
        for (ino, (since, file)) in same {
            if path_now(view, ino).await?.is_none() {
                let path = copies::path_of(view, ino, since).await?;
                origins.files.insert(ino, (path, file));
            }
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
}

/// Returns the trace of a file. `directories` remembers the results of [`first_path`].
async fn trace_of(
    view: View<'_>,
    ino: u64,
    directories: &mut HashMap<u64, String>,
) -> Result<Option<Trace>> {
    let mut states = states(view, ino).await?;
    let (Some(first), Some(last)) = (states.first(), states.last()) else {
        return Ok(None);
    };
    let directory = match directories.remove(&first.parent) {
        Some(known) => known,
        None => first_path(view, first.parent).await?,
    };
    // A collected state has no creation time.
    let files = states
        .iter()
        .map(|it| it.file_id(ino))
        .filter(|it| it.1 != 0);
    let mut trace = Trace {
        created: first.created,
        first_path: path::join(&directory, &first.name),
        file: last.file_id(ino),
        files: files.collect(),
        contents: Vec::new(),
    };
    directories.insert(first.parent, directory);
    states.retain(|state| state.size > 0);
    states.dedup_by_key(|state| state.written_version());
    trace
        .contents
        .extend(states.iter().map(|it| (it.etag.to_vec(), it.size)));
    Ok(Some(trace))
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
