//! Creates, removes, renames and links names, and updates the directory cache from the responses.

use bytes::Bytes;
use futures::StreamExt;
use nexus_client::{At, LeasedDirectory, LogQuery, Opened};
use nexus_fuse_engine::Name;
use nexus_kernel::{Kind, Result, Revision};
use nexus_service_api::RETRY_AFTER_MS;
use nexus_types::{Change, ChangeKind, Ino, NewInode, NewKind, Record, Replace, SpecialFile, Stat};
use tokio::time::{Instant, sleep};

use super::{RemoteVolume, latest};
use crate::convert;
use crate::directory_cache::RECALL_TIMEOUT;
use crate::retry::{Retry, with_retries};

/// The number of recent commits that are searched for a change whose response was lost.
const COMMITS_SEARCHED: u32 = 256;

impl RemoteVolume {
    /// Creates an inode. With `leases`, the same call requests a lease on the new directory.
    pub(crate) async fn make_on_node(
        &self,
        at: Name<'_>,
        new: &NewInode,
        leases: bool,
    ) -> Result<Stat> {
        let make = |again| self.try_make(at, new, leases, again);
        let (call, requested) = (self.cache().begin_change(&[at], None), Instant::now());
        let (opened, leased) = with_retries(self.shared.patience, make).await?;
        let stat = Stat::try_from(opened.stat.clone())?;
        call.made(at, &stat);
        if stat.is_dir() {
            self.shared.leases.expect_use(stat.ino);
        }
        if leases {
            self.shared.leases.keep_new(&call, leased, requested)?;
        }
        self.shared.open.keep_made(opened);
        Ok(stat)
    }

    /// Returns the attributes of an existing entry if an earlier attempt of the same call created
    /// it.
    async fn is_made(&self, (parent, name): Name<'_>) -> Result<Option<nexus_client::Stat>> {
        let found = self.inodes.lookup(parent.0, name, &latest()).await?;
        let query = LogQuery {
            request_id: Some(self.shared.request_id.clone()),
            newest_first: true,
            limit: COMMITS_SEARCHED,
            ..LogQuery::default()
        };
        let log = self.client.log(query).await?;
        let mut changes = log.records.iter().flat_map(|record| &record.changes);
        let ours = changes.any(|change| change.ino == found.ino && change.parent == parent.0);
        Ok(ours.then_some(found))
    }

    /// Returns whether an earlier attempt of the same call, which began after the revision `after`,
    /// has removed or renamed a name. Another client may have used the name since, as for a lock
    /// file, and a repetition would take it from that client.
    async fn is_taken(&self, name: Name<'_>, after: Revision) -> Result<bool> {
        let mut records = self.client.log_all(LogQuery {
            request_id: Some(self.shared.request_id.clone()),
            since: Some(At::revision(after)),
            ..LogQuery::default()
        });
        while let Some(record) = records.next().await {
            let record = match record.and_then(Record::try_from) {
                Ok(record) => record,
                Err(error)
                    if error.kind() == Kind::Unavailable
                        || error.fact(RETRY_AFTER_MS).is_some() =>
                {
                    return Err(error.outcome_unknown());
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot read the log, so a change whose response was lost is repeated");
                    break;
                }
            };
            if let Some(ino) = taken_by(&record.changes, name) {
                self.found_done(ino.0, Some(record.revision)).await;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Accepts that an earlier attempt has made a change. Its response would have waited until the
    /// other mounts had dropped what it changed.
    async fn found_done(&self, ino: u64, revision: Option<Revision>) {
        self.inodes.note_change(ino, revision);
        sleep(RECALL_TIMEOUT).await;
    }

    async fn try_make(
        &self,
        at: Name<'_>,
        new: &NewInode,
        leases: bool,
        again: bool,
    ) -> Result<(Opened, Option<LeasedDirectory>)> {
        let is_file = new.kind == NewKind::File && SpecialFile::of_mode(new.mode).is_none();
        let new = convert::new_inode(new);
        let made = if leases {
            self.inodes.make_and_lease(at.0.0, at.1, new).await
        } else {
            let made = self.inodes.make(at.0.0, at.1, new, is_file).await;
            made.map(|opened| (opened, None))
        };
        let error = match made {
            Err(error) if again && error.kind() == Kind::AlreadyExists => error,
            made => return made,
        };
        let opened = Opened {
            stat: self.is_made(at).await?.ok_or(error)?,
            handle: None,
            head: Bytes::new(),
            size_max: None,
        };
        self.found_done(opened.stat.ino, Some(opened.stat.revision))
            .await;
        Ok((opened, None))
    }

    pub(super) async fn remove(&self, (parent, name): Name<'_>, directory: bool) -> Result<()> {
        let after = self.shared.unsynced.newest_revision();
        let remove = |again: bool| async move {
            if again && self.is_taken((parent, name), after).await? {
                return Ok(None);
            }
            let removed = self.inodes.remove_and_get_parent(parent.0, name, directory);
            match removed.await {
                // An earlier attempt of this call removed the entry.
                Err(error) if again && error.kind() == Kind::NotFound => {
                    self.found_done(parent.0, None).await;
                    Ok(None)
                }
                removed => removed,
            }
        };
        let call = self.cache().begin_change(&[(parent, name)], None);
        let stat = with_retries(self.shared.patience, remove).await?;
        call.removed((parent, name));
        if let Some(stat) = stat {
            call.told(&Stat::try_from(stat)?);
        }
        Ok(())
    }

    /// Renames an entry. Returns what the commit left in its inode, if that is known and the rename
    /// was no exchange.
    pub(crate) async fn rename_on_node(
        &self,
        from: Name<'_>,
        to: Name<'_>,
        replace: Replace,
    ) -> Result<Option<Stat>> {
        let after = self.shared.unsynced.newest_revision();
        let rename = |again: bool| self.try_rename(from, to, replace, again.then_some(after));
        if replace == Replace::Exchange {
            let _call = self.cache().begin_change(&[from, to], None);
            // An exchange is not retried, because a second one would undo the first.
            Retry::new(self.shared.patience).once(rename(false)).await?;
            return Ok(None);
        }
        self.flush_to_move(from).await?;
        let call = self.cache().begin_change(&[from, to], None);
        let moved = with_retries(self.shared.patience, rename).await?;
        let moved = moved.map(Stat::try_from).transpose()?;
        call.renamed(from, to, moved.as_ref());
        Ok(moved)
    }

    /// Flushes a file before it is renamed. A file that replaces another gets a later version that
    /// includes its writes, so no write may remain to be sent against the previous version.
    async fn flush_to_move(&self, name: Name<'_>) -> Result<()> {
        if !self.shared.open.holds_any() {
            return Ok(());
        }
        let cached = self.cache().coverage(name).and_then(|it| it.entry);
        let ino = match cached {
            Some(ino) => ino,
            None => self.lookup_on_node(name).await?.ino,
        };
        match self.shared.open.writer(ino.0) {
            Some(writer) => writer.flush().await,
            None => Ok(()),
        }
    }

    /// On a repetition, `began` is a revision from before the first attempt.
    async fn try_rename(
        &self,
        from: Name<'_>,
        to: Name<'_>,
        replace: Replace,
        began: Option<Revision>,
    ) -> Result<Option<nexus_client::Stat>> {
        if let Some(after) = began
            && self.is_taken(from, after).await?
        {
            return Ok(None);
        }
        let (from, to) = ((from.0.0, from.1), (to.0.0, to.1));
        let renamed = self.inodes.rename_and_get_attributes(from, to, replace);
        match renamed.await {
            // An earlier attempt of this call may have moved the entry.
            Err(error) if began.is_some() && error.kind() == Kind::NotFound => {
                let moved = self.inodes.lookup(to.0, to.1, &latest()).await;
                let ino = moved.map_err(|_| error)?.ino;
                self.found_done(ino, None).await;
                Ok(None)
            }
            renamed => renamed,
        }
    }

    pub(super) async fn link_on_node(
        &self,
        ino: Ino,
        (parent, name): Name<'_>,
    ) -> Result<nexus_client::Stat> {
        // The flag says whether the attributes are those that the commit left.
        let link = |again| async move {
            match self.inodes.link(ino.0, parent.0, name).await {
                Err(error) if again && error.kind() == Kind::AlreadyExists => {
                    let found = self.inodes.lookup(parent.0, name, &latest()).await?;
                    // If the inode matches, an earlier attempt of this call created the link.
                    if found.ino == ino.0 {
                        self.found_done(found.ino, Some(found.revision)).await;
                        Ok((found, false))
                    } else {
                        Err(error)
                    }
                }
                linked => linked.map(|stat| (stat, true)),
            }
        };
        let call = self.cache().begin_change(&[(parent, name)], Some(ino));
        let (linked, is_of_commit) = with_retries(self.shared.patience, link).await?;
        if is_of_commit {
            call.linked((parent, name), &Stat::try_from(linked.clone())?);
        }
        Ok(linked)
    }
}

/// Returns the inode from which one of the changes has taken a name.
fn taken_by(changes: &[Change], (directory, name): Name<'_>) -> Option<Ino> {
    changes.iter().find_map(|change| {
        let (parent, path) = match change.kind {
            ChangeKind::FileDelete | ChangeKind::DirDelete => (change.parent, &change.path),
            _ => (change.old_parent?, change.old_path.as_ref()?),
        };
        (parent == directory && path.rsplit('/').next() == Some(name)).then_some(change.ino)
    })
}
