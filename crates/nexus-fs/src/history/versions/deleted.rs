//! Lists what was deleted, by reading the log backwards.

use nexus_api::{Deletion, DeletionPage, ListDeleted};
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::helpers::none_if;

use super::page_size;
use crate::history::handover::Handovers;
use crate::history::identity::{Identity, Step, before};
use crate::history::log::{Change, ChangeKind, Heads, Record};
use crate::path::{self, is_within};
use crate::session::Session;
use crate::types::{At, FileKind, Stat};
use crate::view::Child;

/// The number of changes after which a page ends.
const LOOK_MAX: usize = 50_000;
/// The number of directories that a program is expected to empty at the same time.
const OPEN_MAX: usize = 16;
/// The number of names read at a time.
const PAGE: usize = 1_000;

struct Listing<'a> {
    session: &'a Session,
    identity: Identity<'a>,
    handovers: Handovers<'a>,
    top: &'a str,
    deletions: Vec<Deletion>,
    /// The listed directories whose contents may have been deleted by the next older commits, each
    /// as its index in `deletions` and its oldest step so far.
    open: Vec<(usize, Step)>,
}

#[compile_once]
impl Session {
    /// Lists what was deleted at or below a path and is still missing, newest first. A page has all
    /// deletions of its commits, so it can be longer than the limit.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for an invalid path or cursor, and `LimitExceeded` if the limit is too large.
    pub async fn list_deleted(&self, query: ListDeleted) -> Result<DeletionPage> {
        let limit = page_size(query.limit)?;
        let mut until = self.revision().await?;
        if let Some(cursor) = &query.cursor {
            until = until.min(Revision(cursor.parse().map_err(|_| unknown_cursor())?));
        }
        let mut listing = Listing {
            session: self,
            identity: Identity::new(self),
            handovers: Handovers::of(self.view(At::Latest).await?).await?,
            top: path::normalize(&query.path)?,
            deletions: Vec::new(),
            open: Vec::new(),
        };
        let (mut heads, mut looked) = (Heads::newest_first(None, Revision::ZERO, until), 0);
        let mut next = None;
        while let Some(head) = heads.read(self).await? {
            let Some(whole) = head.whole(&*self.zone.metastore).await? else {
                continue;
            };
            let mut record = whole.record;
            looked += record.changes.len().max(1);
            listing.absorb(&mut record);
            let is_full = looked > LOOK_MAX || listing.deletions.len() >= limit;
            if !is_full || record.revision == until {
                listing.add(record).await?;
            } else if !record.changes.is_empty() {
                next.get_or_insert(record.revision.to_string());
                // A full page is only read on to find where the deletion of its directories began.
                if listing.open.is_empty() {
                    break;
                }
            }
        }
        let mut deletions = Vec::new();
        for deletion in std::mem::take(&mut listing.deletions) {
            if listing.is_still_missing(&deletion).await? {
                deletions.push(deletion);
            }
        }
        Ok(DeletionPage { deletions, next })
    }
}

fn unknown_cursor() -> Error {
    Error::invalid("unknown cursor; use the cursor from a page of deleted files")
}

fn is_deletion(change: &Change) -> bool {
    matches!(change.kind, ChangeKind::FileDelete | ChangeKind::DirDelete)
}

impl Listing<'_> {
    /// Takes the deletions out of a commit that emptied a listed directory, as `rm -r` does in a mount.
    fn absorb(&mut self, record: &mut Record) {
        let step = Step::of(record);
        self.open.retain_mut(|(index, oldest)| {
            let (deletion, count) = (&mut self.deletions[*index], record.changes.len());
            if !step.is_close_to(oldest) {
                return step.is_near(oldest);
            }
            let is_inside =
                |it: &Change| it.path != deletion.path && is_within(&it.path, &deletion.path);
            record
                .changes
                .retain(|it| !(is_deletion(it) && is_inside(it)));
            if record.changes.len() < count {
                (deletion.before, *oldest) = (before(record.revision), Step::of(record));
                return true;
            }
            // Some programs empty several directories in parallel.
            record.changes.iter().all(is_deletion)
        });
    }

    async fn add(&mut self, mut record: Record) -> Result<()> {
        let top = self.top;
        let concerns = |it: &Change| is_within(&it.path, top) || is_within(top, &it.path);
        record.changes.retain(|it| is_deletion(it) && concerns(it));
        self.handovers.keep_own(&mut record).await?;
        while let Some(change) = record.changes.pop() {
            let Some((path, kind)) = self.missing(change, record.revision).await? else {
                continue;
            };
            if kind == FileKind::Directory {
                record.changes.retain(|it| !is_within(&it.path, &path));
                self.open.drain(..self.open.len().saturating_sub(OPEN_MAX));
                self.open.push((self.deletions.len(), Step::of(&record)));
            }
            self.deletions.push(Deletion {
                path,
                kind,
                revision: record.revision,
                before: before(record.revision),
                time: record.time,
                actor: record.actor.clone(),
                session: record.session.clone(),
            });
        }
        Ok(())
    }

    /// Returns what a deletion took away at or below the listed path, unless that is hidden, or is a
    /// file that is back.
    async fn missing(
        &mut self,
        change: Change,
        when: Revision,
    ) -> Result<Option<(String, FileKind)>> {
        let path = match is_within(&change.path, self.top) {
            true => &change.path,
            false => self.top,
        };
        let Some(was) = self.stat(path, At::Revision(before(when))).await? else {
            return Ok(None);
        };
        let is_missing = match was.is_dir() {
            _ if self.identity.is_split(when).await? => false,
            _ if self.identity.has_moved_on(was.ino.0, when).await? => false,
            true => true,
            false if was.links > 1 && self.has_other_name(was.ino.0).await? => {
                self.stat(path, At::Latest).await?.is_none()
            }
            false => self.is_lost(was.ino.0, [before(when), when]).await?,
        };
        Ok(is_missing.then(|| (path.to_owned(), was.kind)))
    }

    async fn has_other_name(&self, ino: u64) -> Result<bool> {
        Ok(self
            .session
            .view(At::Latest)
            .await?
            .path_of(ino)
            .await?
            .is_some())
    }

    /// Returns `None` for a path that is missing or hidden.
    async fn stat(&self, path: &str, at: At) -> Result<Option<Stat>> {
        match self.session.lstat(path, at).await {
            Err(error) if matches!(error.kind(), Kind::PermissionDenied | Kind::WrongType) => {
                Ok(None)
            }
            Err(error) if error.fact(nexus_api::ZONE_MOUNT).is_some() => Ok(None),
            found => none_if(Kind::NotFound, found),
        }
    }

    /// Returns `false` for a directory whose files are all back, in itself or in a new one of its name.
    async fn is_still_missing(&mut self, deletion: &Deletion) -> Result<bool> {
        let was = self
            .stat(&deletion.path, At::Revision(deletion.before))
            .await?;
        let Some(top) = was.filter(Stat::is_dir).map(|it| it.ino.0) else {
            return Ok(true);
        };
        let now = self.session.view(At::Latest).await?;
        let is_replaced = self
            .stat(&deletion.path, At::Latest)
            .await?
            .is_some_and(|it| it.is_dir());
        if !is_replaced && now.removal_of(top).await? == Some(deletion.revision) {
            return Ok(true);
        }
        let mut stack = vec![top];
        while let Some(directory) = stack.pop() {
            let mut pages = now.as_of(deletion.before).child_pages(directory, PAGE);
            while let Some(children) = pages.next_page().await? {
                self.session.caller.check_may_continue()?;
                for Child { dentry, .. } in children {
                    if dentry.is_dir() {
                        stack.push(dentry.ino);
                    } else if self
                        .is_lost(dentry.ino, [deletion.before, deletion.revision])
                        .await?
                    {
                        return Ok(true);
                    }
                }
            }
        }
        Ok(false)
    }

    /// Returns whether a file was last deleted between two revisions, and not as a step of a save.
    async fn is_lost(&mut self, ino: u64, [after, until]: [Revision; 2]) -> Result<bool> {
        let now = self.session.view(At::Latest).await?;
        let when = match now.removal_of(ino).await? {
            Some(when) if after < when && when <= until => when,
            Some(_) => return Ok(false),
            // It was purged with a directory that has returned without it, unless it is back too.
            None => return Ok(now.inode(ino).await?.is_none()),
        };
        if self.identity.has_moved_on(ino, when).await? {
            return Ok(false);
        }
        if let Some(next) = self.identity.successor(ino, before(when)).await?
            && self.identity.is_plain_save(&next).await?
        {
            return Ok(false);
        }
        Ok(self.identity.saved_by_deleting(ino, when).await?.is_none()
            && !self.identity.is_temporary(ino, when).await?)
    }
}
