//! Lineage: which files a content was derived from, and which files were derived from it.
//!
//! A commit that derives one content from another (a copy, edit, rollback, restore, merge or
//! import) records the derivation twice: at the inode that it writes (`a` rows) and at the source
//! inode (`A` rows). Inodes do not change when files move, so lineage follows a file across
//! renames. The walk to ancestors uses each source in the state that it had at the time, so it
//! always terminates. The walk to descendants includes only what was derived from a copy after the
//! copy was made.
//!
//! A fork writes no rows for the files that it inherits. The walk to ancestors leads from a file in
//! a fork to the origin's file as of the fork's creation (see `forked`). The walk to descendants
//! finds only the fork itself.

use nexus_kernel::{Error, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use crate::files::read::Found;
use crate::path;
use crate::session::Session;
use crate::types::{At, Ino};

mod cursor;
mod forked;
mod merged;
mod trace;
mod versions;

use cursor::Cursor;
pub(crate) use nexus_tree::source::{DerivedRecord, Origin, Source, SourceRecord};
pub use nexus_tree::source::{SOURCE_BYTES_MAX, SourceKind};
use trace::Trace;

/// The maximum number of steps from a file to an ancestor or a descendant.
pub const LINEAGE_DEPTH_MAX: usize = 64;
/// The maximum number of entries in one page of a lineage.
pub const LINEAGE_LIMIT_MAX: usize = 10_000;
const DEPTH: usize = 16;
const LIMIT: usize = 1_000;

/// Selects which part of a file's lineage to return.
#[derive(Clone, Debug, Default)]
pub struct LineageQuery {
    /// The point in history to query. Later derivations are omitted.
    pub at: At,
    /// The direction to follow.
    pub direction: LineageDirection,
    /// The maximum number of steps from the file, up to [`LINEAGE_DEPTH_MAX`]. 0 selects the
    /// default of 16.
    pub depth: usize,
    /// The maximum number of entries in the page, up to [`LINEAGE_LIMIT_MAX`]. 0 selects the
    /// default of 1,000.
    pub limit: usize,
    /// Continues after the page that returned this cursor, as of the revision at which the first
    /// page was read.
    pub cursor: Option<String>,
}

/// The direction in which to follow the lineage of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum LineageDirection {
    /// Ancestors first, and then descendants.
    #[default]
    Both,
    /// The sources that the file was derived from.
    Ancestors,
    /// The files that were derived from the file.
    Descendants,
}

impl LineageDirection {
    /// Returns the name that the front ends print.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Both => "both",
            Self::Ancestors => "ancestors",
            Self::Descendants => "descendants",
        }
    }
}

impl std::str::FromStr for LineageDirection {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let all = [Self::Both, Self::Ancestors, Self::Descendants];
        let found = all.into_iter().find(|direction| direction.as_str() == text);
        found.ok_or_else(|| {
            Error::invalid("unknown lineage direction; expected ancestors, descendants or both")
                .with("direction", path::shown(text))
        })
    }
}

/// One page of the ancestors and descendants of a file.
#[derive(Clone, Debug, PartialEq)]
pub struct Lineage {
    /// The file that was queried.
    pub file: LineageFile,
    /// The steps, in depth-first order. Ancestors are listed newest first, and descendants by inode
    /// number.
    pub entries: Vec<LineageEntry>,
    /// The number of steps within this page that the caller may not see. Steps beyond a hidden step
    /// are not reported.
    pub hidden: u64,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<String>,
}

/// A version of a file, in a lineage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineageFile {
    /// The inode number.
    pub ino: Ino,
    /// The version, or 0 for a directory.
    pub version: u64,
    /// A path that the file had at the time, if the caller may see it.
    pub path: Option<String>,
    /// A path that the file has now, if it has one and the caller may see it.
    pub path_now: Option<String>,
}

/// One step of a lineage: the derivation of one content from another.
#[derive(Clone, Debug, PartialEq)]
pub struct LineageEntry {
    /// Whether the step leads to an ancestor or to a descendant.
    pub direction: LineageDirection,
    /// The distance in steps from the queried file, counted from 1.
    pub depth: usize,
    /// How the content was derived.
    pub kind: SourceKind,
    /// The source of the content.
    pub source: LineageSource,
    /// The derived file.
    pub file: LineageFile,
    /// The revision of the commit that made the derivation.
    pub revision: Revision,
    /// The time of that commit.
    pub time: Timestamp,
    /// The actor of that commit, as `kind:id`.
    pub actor: String,
}

/// The source that a content was derived from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LineageSource {
    /// A file of this zone.
    File(LineageFile),
    /// A source outside the zone, under the name that the importer gave it.
    External(String),
}

#[compile_once]
impl Session {
    /// Returns the ancestors and descendants of a file through copies, edits, rollbacks, restores,
    /// merges and imports, across renames. Symbolic links in the path are followed. A file is
    /// reported if the caller may read it at its current path or at the path that it had at the
    /// time. Other files are only counted.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for an unknown cursor, and `Conflict` if the cursor's step is no
    /// longer in the lineage. Returns `LimitExceeded` if the page size or depth is too large, or if
    /// the lineage is too large to traverse. Otherwise fails as [`stat`](Self::stat) does.
    pub async fn lineage(&self, path: &str, query: LineageQuery) -> Result<Lineage> {
        let depth = within(query.depth, DEPTH, LINEAGE_DEPTH_MAX, "depth")?;
        let limit = within(query.limit, LIMIT, LINEAGE_LIMIT_MAX, "limit")?;
        let after = query.cursor.as_deref().map(str::parse).transpose()?;
        let view = self.view(query.at).await?;
        let Found { place, ino, inode } = self
            .resolve_permitted(&view, Action::Read, path, true)
            .await?;
        let until = match view.at {
            Some(at) => at,
            None => self.zone.revision().await?,
        };
        let until = after.map_or(Ok(until), |after: Cursor| after.until(view.at, until))?;
        let mut trace = Trace::new(self, until, depth);
        let file = LineageFile {
            ino: Ino(ino),
            version: inode.record.version,
            path: Some(place.path.into_owned()),
            path_now: trace.path_now(ino).await?,
        };
        trace.begin(ino, query.direction);
        if let Some(Cursor { step, .. }) = after {
            trace.pass(&step).await?;
        }
        let mut page = Lineage {
            file,
            entries: Vec::new(),
            hidden: 0,
            next: None,
        };
        let mut last = None;
        while let Some((step, entry)) = trace.next().await? {
            if page.entries.len() == limit {
                page.next = last.map(|step| Cursor { until, step }.to_string());
                return Ok(page);
            }
            page.entries.push(entry);
            page.hidden = trace.hidden;
            last = Some(step);
        }
        page.hidden = trace.hidden;
        Ok(page)
    }
}

fn within(asked: usize, usual: usize, max: usize, what: &'static str) -> Result<usize> {
    if asked <= max {
        return Ok(if asked == 0 { usual } else { asked });
    }
    let error = Error::limit(
        "a lineage query is limited to a depth of 64 steps and 10000 entries per page",
    );
    Err(error.with(what, asked).with("max", max))
}
