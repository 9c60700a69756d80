//! Reads the visible file changes of a session, within bounds on time and memory.

use nexus_kernel::{Result, Revision, Scan};

use super::{moved_from, previous};
use crate::history::handover::Handovers;
use crate::history::log::{Change, ChangeKind, Head, Heads, Record, Whole};
use crate::session::Session;
use crate::types::At;
use crate::{keys, path};

/// The number of changes after which a reader stops, whether or not it kept them.
const LOOK_MAX: usize = 200_000;
/// The approximate memory that the records of one reader may take.
const BYTES_MAX: usize = 24 << 20;

/// The records of one session, newest first.
#[derive(Default)]
pub(super) struct Work {
    pub records: Vec<Record>,
    /// Whether earlier records may be missing.
    pub truncated: bool,
    /// If set, the records are those of the whole zone, and only their effect at or below this path is wanted.
    pub narrow_to: Option<String>,
}

/// A session, or an actor's work without a session.
#[derive(Clone, Copy)]
enum Author<'a> {
    Session(&'a str),
    Actor(&'a str),
}

#[derive(Clone)]
pub(super) struct Reader<'s> {
    files: &'s Session,
    /// Changes outside this directory are skipped.
    prefix: &'s str,
    /// The revision up to which the log is read.
    pub revision: Revision,
    sees_all: bool,
    handovers: Handovers<'s>,
    looked: usize,
    bytes: usize,
    /// Whether a change to the files below the prefix may have been made under another path.
    is_crossed: bool,
}

impl<'s> Reader<'s> {
    pub(super) async fn new(files: &'s Session, prefix: Option<&'s str>) -> Result<Self> {
        let prefix = path::normalize(prefix.unwrap_or("/"))?;
        let revision = files.revision().await?;
        let sees_all = files.sees_all().await?;
        Ok(Self {
            files,
            prefix,
            revision,
            sees_all,
            handovers: Handovers::of(files.view(At::Latest).await?).await?,
            looked: 0,
            bytes: 0,
            is_crossed: false,
        })
    }

    /// Returns how much of its budget the reader has used, in percent.
    pub(super) fn used(&self) -> usize {
        (self.looked / (LOOK_MAX / 100)).max(self.bytes / (BYTES_MAX / 100))
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.used() >= 100
    }

    pub(super) async fn head(&mut self, heads: &mut Heads) -> Result<Option<Head>> {
        let head = heads.read(self.files).await?;
        self.looked += head
            .as_ref()
            .map_or(0, |head| head.record.changes.len().max(1));
        Ok(head)
    }

    /// Returns a record with only its visible changes to files, if it has any.
    pub(super) async fn visible(&mut self, head: Head) -> Result<Option<Record>> {
        let counted = head.record.changes.len();
        let Some(Whole { mut record, bytes }) = head.whole(&*self.files.zone.metastore).await?
        else {
            return Ok(None);
        };
        self.looked += record.changes.len().saturating_sub(counted);
        record.changes.retain(|change| !change.kind.leaves_files());
        self.handovers.keep_own(&mut record).await?;
        let seen = match self.sees_all {
            true => Some(record),
            false => Box::pin(self.files.visible_part(record)).await?,
        };
        let Some(mut record) = seen else {
            return Ok(None);
        };
        self.is_crossed |= record.changes.iter().any(|it| crosses(it, self.prefix));
        record.changes.retain(|it| touches(it, self.prefix));
        if record.changes.is_empty() {
            return Ok(None);
        }
        record.changes.shrink_to_fit();
        self.bytes += bytes + size_of::<Record>() + size_of_val(record.changes.as_slice());
        Ok(Some(record))
    }

    pub(super) async fn of_session(&mut self, name: &str) -> Result<Work> {
        let span = [Revision::ZERO, self.revision];
        let mut work = self.gather(Author::Session(name), span).await?;
        let floor = self.files.zone.oldest_readable();
        if floor > Revision::ZERO {
            // The session index keeps the last entry whose record retention has removed.
            let range = keys::session_log_between(name, Revision::ZERO, floor);
            let page = self.files.zone.tree.scan(Scan::forward(range, 1)).await?;
            work.truncated |= !page.entries.is_empty();
        }
        Ok(work)
    }

    /// Reads an actor's work without a session, in an inclusive range of revisions.
    pub(super) async fn of_actor(
        &mut self,
        actor: &str,
        from: Revision,
        to: Revision,
    ) -> Result<Work> {
        let span = [previous(from), to.min(self.revision)];
        let mut work = self.gather(Author::Actor(actor), span).await?;
        work.truncated |= previous(from) < self.files.zone.oldest_readable();
        Ok(work)
    }

    /// Reads the records after the first revision of `span`, and up to the second.
    async fn gather(&mut self, author: Author<'_>, span: [Revision; 2]) -> Result<Work> {
        let mut work = self.read(author, span).await?;
        if work.truncated || !self.is_crossed {
            return Ok(work);
        }
        let mut wide = Self {
            prefix: "/",
            looked: 0,
            bytes: 0,
            ..self.clone()
        };
        let mut whole = Box::pin(wide.read(author, span)).await?;
        self.looked += wide.looked;
        if whole.truncated {
            work.truncated = true;
            return Ok(work);
        }
        self.bytes = wide.bytes;
        whole.narrow_to = Some(self.prefix.to_owned());
        Ok(whole)
    }

    async fn read(&mut self, author: Author<'_>, span: [Revision; 2]) -> Result<Work> {
        let (session, actor) = match author {
            Author::Session(name) => (Some(name.to_owned()), None),
            Author::Actor(actor) => (None, Some(actor)),
        };
        let mut heads = Heads::newest_first(session, span[0], span[1]);
        let mut work = Work::default();
        while let Some(head) = self.head(&mut heads).await? {
            if self.is_exhausted() {
                work.truncated = true;
                break;
            }
            if actor.is_none_or(|actor| head.record.actor == actor && head.record.session.is_none())
            {
                work.records.extend(self.visible(head).await?);
            }
        }
        Ok(work)
    }
}

/// Returns whether a change names a path at or below `prefix`.
pub(super) fn touches(change: &Change, prefix: &str) -> bool {
    let is_below = |one: &str| path::is_within(one, prefix);
    is_below(&change.path) || moved_from(change).is_some_and(is_below)
}

/// Returns whether a change moves an entry into or out of `prefix`, or moves or removes a directory
/// above it.
fn crosses(change: &Change, prefix: &str) -> bool {
    let is_below = |one: &str| path::is_within(one, prefix);
    let is_above = |one: &str| path::is_within(prefix, one) && !is_below(one);
    let new = change.path.as_str();
    match moved_from(change) {
        Some(old) => is_below(old) != is_below(new) || is_above(old) || is_above(new),
        None => change.kind == ChangeKind::DirDelete && is_above(new),
    }
}
