//! Shows what one session changed in a file, without the saves that others made in between.
//!
//! Each such save interrupts the session's work. The content before it ends one diff, and the content
//! after it begins the next. Nothing is merged, so no change of the session can be hidden by a later one.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use nexus_api::{ChangedFileKind, DiffMode, DiffSession, FileDiff, SessionDiff};
use nexus_kernel::{Error, Result, Revision, Scan};
use nexus_macros::compile_once;
use nexus_service_api::check_actor;

use super::previous;
use crate::cache::CachedInode;
use crate::caller::ReadKind;
use crate::history::identity::{Identity, Verdict};
use crate::history::log::Record;
use crate::history::versions::{Found, Walk};
use crate::session::Session;
use crate::types::At;
use crate::{DiffSide, keys};

const SAVES_MAX: usize = 10_000;
const DIFFS_MAX: usize = 1_000;
/// No further diff is begun after this much text or time.
const BYTES_MAX: usize = 4 << 20;
const TIME_MAX: Duration = Duration::from_secs(20);

const MIXED: &str = "some of the file's history is removed, hidden from you or too long, so the diff \
    may include changes by others";
const TOO_MUCH: &str = "the session's later changes to this file are left out because of their size; \
    `nexus history` lists the saves to compare";

/// A content of the file, and where to read it.
struct Side {
    path: String,
    at: Revision,
    etag: Bytes,
}

/// The contents before and after a change. `None` means that there is no file.
type Sides = [Option<Side>; 2];

/// The saves that others made between the session's first and last change.
struct Interruptions<'a> {
    session: &'a Session,
    query: &'a DiffSession,
    found: BTreeMap<Revision, Sides>,
    may_miss_some: bool,
}

#[compile_once]
impl Session {
    /// Returns the changes that a session made to one of the files that
    /// [`review_session`](Self::review_session) lists.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for an invalid selection. Otherwise the same as
    /// [`diff_files`](Self::diff_files).
    pub async fn diff_session(&self, query: DiffSession) -> Result<SessionDiff> {
        let started = Instant::now();
        if query.session.is_some() == query.actor.is_some() || query.before > query.after {
            return Err(Error::invalid(
                "specify either `session` or `actor`, and revisions `before` <= `after`",
            ));
        }
        query.actor.as_deref().map(check_actor).transpose()?;
        let mut others = Interruptions {
            session: self,
            query: &query,
            found: BTreeMap::new(),
            may_miss_some: false,
        };
        let [mut start, end] = others.find().await?;
        let mut answer = SessionDiff {
            diffs: Vec::new(),
            incomplete: others.may_miss_some.then(|| MIXED.to_owned()),
        };
        let mut bytes = 0;
        for [until, next] in others.found.into_values().chain([[end, None]]) {
            let from = std::mem::replace(&mut start, next);
            if from.as_ref().map(|it| &it.etag) == until.as_ref().map(|it| &it.etag) {
                continue;
            }
            if answer.diffs.len() == DIFFS_MAX || bytes > BYTES_MAX || started.elapsed() > TIME_MAX
            {
                let both = answer.incomplete.map(|it| format!("{it}; {TOO_MUCH}"));
                answer.incomplete = both.or_else(|| Some(TOO_MUCH.to_owned()));
                break;
            }
            let diff = compare(self, &query.path, [from, until], query.mode).await?;
            bytes += diff.text.len() + diff.readable.as_ref().map_or(0, |it| it.text.len());
            answer.diffs.push(diff);
        }
        Ok(answer)
    }
}

#[compile_once]
async fn compare(session: &Session, path: &str, sides: Sides, mode: DiffMode) -> Result<FileDiff> {
    let (mut files, mut shown) = ([None, None], [path; 2].map(|it| DiffSide::new(it, None)));
    for (index, side) in sides.iter().enumerate() {
        if let Some(Side { path, at, .. }) = side {
            let file = session.file(path, At::Revision(*at), ReadKind::Diff);
            let (stat, inode) = file.await?;
            shown[index] = DiffSide::new(path, Some(stat.size));
            shown[index].label = format!("{path}@{at}");
            files[index] = Some((stat, inode));
        }
    }
    let load = |side: usize| {
        let record = files[side].as_ref().map(|(_, inode)| &inode.record);
        async move {
            match record {
                Some(record) => session.zone.content.bytes(record, 0..record.size).await,
                None => Ok(Bytes::new()),
            }
        }
    };
    let mut diff = session.comparer().contents(shown, mode, load).await?;
    [diff.old, diff.new] = files.map(|file| file.map(|(stat, _)| stat.into()));
    Ok(diff)
}

impl Interruptions<'_> {
    /// Finds the interruptions, and returns the first and the last content.
    #[compile_once]
    async fn find(&mut self) -> Result<Sides> {
        let (session, query) = (self.session, self.query);
        let old_path = query.old_path.as_ref().unwrap_or(&query.path);
        let (mut sides, mut has_reached_start) = ([None, None], false);
        for (index, path, at, absent) in [
            (1, &query.path, query.after, ChangedFileKind::Removed),
            (0, old_path, query.before, ChangedFileKind::Added),
        ] {
            if query.kind == Some(absent) {
                continue;
            }
            let view = session.view(At::Revision(Revision(at))).await?;
            let file = session.find_file(&view, path).await?;
            if index == 1 {
                has_reached_start = self.walk(file.ino, &file.inode).await?;
            } else if !has_reached_start {
                self.walk_removed(file.ino).await?;
            }
            sides[index] = Some(Side {
                path: path.clone(),
                at: Revision(at),
                etag: file.inode.record.etag.clone(),
            });
        }
        Ok(sides)
    }

    /// Examines the saves up to a state. Returns `false` if the file began during the session.
    #[compile_once]
    async fn walk(&mut self, ino: u64, newest: &CachedInode) -> Result<bool> {
        let mut walk = Walk::new(self.session, ino, newest);
        let (mut next, mut count) = (walk.next_save().await?, 0);
        while let Some(save) = next {
            let since = save.state.since;
            if since.0 <= self.query.before || count == SAVES_MAX {
                self.may_miss_some |= since.0 > self.query.before;
                return Ok(true);
            }
            (next, count) = (walk.next_save().await?, count + 1);
            self.may_miss_some |= walk.follows_gap(&save, next.as_ref()).await?;
            let step = walk.identity.step(since).await?;
            if step.is_some_and(|it| self.is_own(it.commit())) {
                continue;
            }
            if save.ino == ino && self.becomes_backup(&mut walk.identity, &save).await? {
                return Ok(true);
            }
            let was = match &next {
                Some(older) => self.side(&walk.identity, older).await?,
                None => None,
            };
            match self.side(&walk.identity, &save).await? {
                Some(is) if was.is_some() == next.is_some() => {
                    self.found.insert(since, [was, Some(is)]);
                }
                _ => self.may_miss_some = true,
            }
        }
        self.may_miss_some |= walk.ends_hidden();
        Ok(false)
    }

    /// Examines the saves of a file that the session removed. It had this inode at the start.
    async fn walk_removed(&mut self, ino: u64) -> Result<()> {
        let span = [self.query.before, self.query.after].map(Revision);
        let chain = Identity::new(self.session).successors(ino, span).await?;
        let saves = chain.iter().take_while(|it| it.verdict == Verdict::Same);
        let ino = saves.last().map_or(ino, |last| last.new);
        let view = self.session.view(At::Latest).await?;
        let mut last = view.as_of(span[1]).inode(ino).await?;
        if last.is_none() {
            let scan = Scan::backward(keys::inode_history_before(ino, span[1].next()), 1);
            if let Some(row) = view.tree.scan(scan).await?.entries.pop() {
                let end = Revision(keys::last_number(&row.key));
                last = view.as_of(previous(end)).inode(ino).await?;
            }
        }
        match last {
            Some(last) => _ = self.walk(ino, &last).await?,
            None => self.may_miss_some = true,
        }
        Ok(())
    }

    /// Returns whether an added file is the backup that a later save left of this one. Its history up to
    /// then belongs to the file that was saved.
    async fn becomes_backup(&self, identity: &mut Identity<'_>, save: &Found) -> Result<bool> {
        if self.query.kind != Some(ChangedFileKind::Added) {
            return Ok(false);
        }
        let next = identity.successor(save.ino, save.state.since).await?;
        Ok(next.is_some_and(|it| it.verdict == Verdict::Same && it.freed.0 <= self.query.after))
    }

    fn is_own(&self, commit: &Record) -> bool {
        let DiffSession { session, actor, .. } = self.query;
        commit.session == *session && actor.as_ref().is_none_or(|it| *it == commit.actor)
    }

    /// Returns `None` if the caller may not read the save where it lay.
    async fn side(&self, identity: &Identity<'_>, save: &Found) -> Result<Option<Side>> {
        let (record, at) = (
            &save.state.record,
            save.state.since.max(Revision(self.query.before)),
        );
        let path = identity.readable_path(save.ino, record, at).await?;
        Ok(path.map(|path| Side {
            path,
            at,
            etag: record.etag.clone(),
        }))
    }
}
