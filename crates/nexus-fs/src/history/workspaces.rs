//! Workspaces, which are directories registered with a name, description, tags and metadata. This
//! module also lists the forks of a directory.
//!
//! A registration belongs to the directory's inode, so it follows the directory when it moves. It
//! neither grants nor removes any permission.

use nexus_api::convert;
pub use nexus_api::page::Page as WorkspacePage;
use nexus_api::time::nanos;
use nexus_macros::compile_once;
use nexus_service_api::helpers::{Scanner, is_permitted};
use nexus_tree::Compiled;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{Durability, Entry, Error, Guard, KeyRange, Op, Result, Revision, Timestamp};
use nexus_service_api::{Action, Target};
use prost::Message;

use crate::history::fork::PartRecord;
use crate::history::log::ChangeKind;
use crate::keys;
use crate::path;
use crate::records;
use crate::session::Session;
use crate::steps::{ATTEMPTS_MAX, TORN_MAX};
use crate::tx::Tx;
use crate::types::{At, Ino};
use crate::view::{View, next_key};

pub use nexus_api::NewWorkspace;

/// The maximum length of a workspace's name, in bytes.
pub const WORKSPACE_NAME_BYTES_MAX: usize = 255;
/// The maximum length of a workspace's description, in bytes.
pub const WORKSPACE_DESCRIPTION_BYTES_MAX: usize = 4_096;
/// The maximum number of tags on a workspace.
pub const WORKSPACE_TAGS_MAX: usize = 64;
/// The maximum combined size of a workspace's tags and metadata, in bytes.
pub const WORKSPACE_FACTS_BYTES_MAX: usize = 64 << 10;
/// The maximum number of workspaces or forks in one page.
pub const WORKSPACES_LIMIT_MAX: usize = 10_000;
/// The maximum time to live of a registration.
const TTL_MAX: Duration = Duration::from_secs(366 * 24 * 60 * 60);
/// The number of rows read at a time.
const PAGE: usize = 500;
/// The maximum number of rows examined for one page. After that, the page is returned as it is,
/// with a cursor.
const LOOK_MAX: usize = 10_000;
const CURSOR: &str = "w:";

/// A registered directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workspace {
    /// The current path of the directory.
    pub path: String,
    /// The inode of the directory.
    pub directory: Ino,
    /// The name of the workspace, if any.
    pub name: Option<String>,
    /// A description of the workspace's purpose.
    pub description: Option<String>,
    /// Tags for finding the workspace.
    pub tags: Vec<String>,
    /// Arbitrary key-value metadata.
    pub metadata: BTreeMap<String, String>,
    /// The agent session that the workspace is for.
    pub session: Option<String>,
    /// The actor who registered the workspace, as `kind:id`.
    pub created_by: String,
    /// The time of the registration.
    pub created: Timestamp,
    /// The time at which the registration expires, if any.
    pub expires: Option<Timestamp>,
}

/// A fork that currently exists in the tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fork {
    /// The current path of the fork.
    pub path: String,
    /// The inode of the fork's root directory.
    pub directory: Ino,
    /// The inode of the directory that was forked.
    pub origin: Ino,
    /// The current path of the origin, or `None` if it was deleted or is hidden from the caller.
    pub origin_path: Option<String>,
    /// The revision of the origin that was forked.
    pub base: Revision,
    /// The revision of the commit that created the fork.
    pub revision: Revision,
    /// The actor who created the fork, as `kind:id`.
    pub created_by: String,
    /// The time at which the fork was created.
    pub created: Timestamp,
}

#[derive(Clone, PartialEq, Message)]
struct WorkspaceRecord {
    #[prost(string, optional, tag = "1")]
    name: Option<String>,
    #[prost(string, optional, tag = "2")]
    description: Option<String>,
    #[prost(string, repeated, tag = "3")]
    tags: Vec<String>,
    #[prost(btree_map = "string, string", tag = "4")]
    metadata: BTreeMap<String, String>,
    #[prost(string, optional, tag = "5")]
    session: Option<String>,
    #[prost(string, tag = "6")]
    actor: String,
    #[prost(sfixed64, tag = "7")]
    time: i64,
    #[prost(sfixed64, optional, tag = "8")]
    expires: Option<i64>,
}

/// Checks that the value of a row is a valid workspace, and returns the reason if it is not.
pub(crate) fn check_row(value: &Bytes) -> Result<(), &'static str> {
    let record = WorkspaceRecord::decode(value.clone());
    record.map(drop).map_err(|_| "a record that cannot be read")
}

impl WorkspaceRecord {
    fn has_expired(&self, now: Timestamp) -> bool {
        self.expires.is_some_and(|expires| expires <= now.0)
    }

    fn workspace(self, path: String, directory: u64) -> Workspace {
        convert!(Workspace {
            path,
            directory: Ino(directory),
            created_by: self.actor,
            created: Timestamp(self.time),
            expires: self.expires.map(Timestamp),
            ..self.{name, description, tags, metadata, session}
        })
    }
}

#[compile_once]
impl Session {
    /// Registers a directory as a workspace, durably.
    ///
    /// # Errors
    ///
    /// Returns `AlreadyExists` if the directory is already registered, `LimitExceeded` if the name,
    /// description, tags or metadata are too large, and `InvalidArgument` for a time to live of
    /// zero or more than 366 days. Returns `WrongType` for a file, `NotFound` for a missing path,
    /// and `PermissionDenied` if the caller may not write to the directory.
    pub async fn register_workspace(&self, path: &str, new: NewWorkspace) -> Result<Workspace> {
        check(&new)?;
        self.change_workspace(Some(&new), path).await
    }

    /// Removes the registration of a workspace and returns it. The directory is not deleted.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the directory is not registered. Returns `PermissionDenied` unless the
    /// caller registered it, owns it or is an administrator. Otherwise fails as
    /// [`register_workspace`](Self::register_workspace) does.
    pub async fn unregister_workspace(&self, path: &str) -> Result<Workspace> {
        self.change_workspace(None, path).await
    }

    fn change_workspace<'a>(
        &'a self,
        new: Option<&'a NewWorkspace>,
        path: &'a str,
    ) -> Compiled<'a, Workspace> {
        Box::pin(async move {
            for attempt in 0..ATTEMPTS_MAX {
                let mut tx = Tx::begin(&self.caller, attempt);
                let changed = match new {
                    Some(new) => register(self, &mut tx, path, new).await,
                    None => unregister(self, &mut tx, path).await,
                };
                let workspace = match changed {
                    Err(_) if tx.is_torn() && attempt < TORN_MAX => continue,
                    changed => changed?,
                };
                if tx.commit(Durability::Sync).await?.is_some() {
                    return Ok(workspace);
                }
                tokio::task::yield_now().await;
            }
            Err(Error::conflict(
                "the directory kept being changed by other writers; try again",
            ))
        })
    }

    /// Returns the workspace registration of a directory.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the directory is not registered. Otherwise fails as
    /// [`stat`](Self::stat) does.
    pub async fn workspace(&self, path: &str) -> Result<Workspace> {
        let view = self.zone.view(At::Latest).await?;
        let place = self.caller.resolve(&view, path, true).await?;
        self.caller.permit_at(Action::Stat, &place).await?;
        let directory = place.found()?.ino;
        let (record, _) = self.registered(&view, directory).await?;
        let record = record.ok_or_else(|| not_registered(&place.path))?;
        Ok(record.workspace(place.path.into_owned(), directory))
    }

    /// Returns a page of the workspaces that the caller may see, omitting expired ones.
    ///
    /// # Errors
    ///
    /// Returns `LimitExceeded` if `limit` is out of range, and `InvalidArgument` for an unknown
    /// cursor.
    pub async fn workspaces(
        &self,
        limit: usize,
        cursor: Option<&str>,
    ) -> Result<WorkspacePage<Workspace>> {
        let now = self.zone.config.clock.now();
        let view = self.zone.view(At::Latest).await?;
        let mut rows = Rows::new(view, keys::all_workspaces(), limit, cursor)?;
        let mut items = Vec::new();
        while let Some(row) = rows.next(self, items.len()).await? {
            let record: WorkspaceRecord = records::decode(row.value.bytes)?;
            let directory = keys::last_number(&row.key);
            if record.has_expired(now) {
                continue;
            }
            if let Some(path) = self.visible_path(&view, directory).await? {
                items.push(record.workspace(path, directory));
            }
        }
        Ok(rows.page(items))
    }

    /// Returns a page of the forks that the caller may see. If `of` is given, returns only the
    /// forks of that directory.
    ///
    /// # Errors
    ///
    /// Fails as [`workspaces`](Self::workspaces) does, or as [`stat`](Self::stat) does for `of`.
    pub async fn forks(
        &self,
        of: Option<&str>,
        limit: usize,
        cursor: Option<&str>,
    ) -> Result<WorkspacePage<Fork>> {
        let origin = match of {
            Some(of) => Some(self.stat(of, At::Latest).await?.ino.0),
            None => None,
        };
        let view = self.zone.view(At::Latest).await?;
        let mut rows = Rows::new(view, keys::all_parts(), limit, cursor)?;
        let mut items = Vec::new();
        while let Some(row) = rows.next(self, items.len()).await? {
            let number = keys::last_number(&row.key);
            let record: PartRecord = records::decode(row.value.bytes)?;
            // A fork has a row for each of its parts. Only the first represents the fork itself.
            let first = record.pairs.first().map(|pair| pair.part);
            if first == Some(number) && origin.is_none_or(|origin| origin == record.origin) {
                items.extend(self.fork_of(&view, record, row.value.revision).await?);
            }
        }
        Ok(rows.page(items))
    }

    async fn fork_of(
        &self,
        view: &View<'_>,
        record: PartRecord,
        revision: Revision,
    ) -> Result<Option<Fork>> {
        let root = record.root();
        let Some(path) = self.visible_path(view, root).await? else {
            return Ok(None);
        };
        let base = match view.part(root).await? {
            Some(part) => view.epoch(&part).await?.base,
            None => Revision(record.base),
        };
        Ok(Some(Fork {
            path,
            directory: Ino(root),
            origin: Ino(record.origin),
            origin_path: self.visible_path(view, record.origin).await?,
            base,
            revision,
            created_by: record.owner,
            created: Timestamp(record.time),
        }))
    }

    /// Returns the path of a directory, if it is in the tree and visible to the caller.
    async fn visible_path(&self, view: &View<'_>, directory: u64) -> Result<Option<String>> {
        let Some((path, chain)) = view.path_of(directory).await? else {
            return Ok(None);
        };
        let target = Target {
            path: &path,
            inodes: &chain,
        };
        let authorizer = &self.zone.authorizer;
        let visible = authorizer.visible(&self.caller.context, &[target]).await?;
        if !visible[0] {
            return Ok(None);
        }
        let checked = self.caller.permit(Action::Stat, &path, &chain).await;
        Ok(is_permitted(checked)?.then_some(path))
    }

    /// Returns the registration of a directory unless it has expired, and a guard that its row is
    /// unchanged.
    async fn registered(
        &self,
        view: &View<'_>,
        directory: u64,
    ) -> Result<(Option<WorkspaceRecord>, Guard)> {
        let key = keys::workspace(directory);
        let Some(row) = view.get(&key).await? else {
            return Ok((None, Guard::Absent(key)));
        };
        let record: WorkspaceRecord = records::decode(row.bytes)?;
        let now = self.zone.config.clock.now();
        let standing = Some(record).filter(|record| !record.has_expired(now));
        Ok((standing, Guard::RevisionIs(key, row.revision)))
    }
}

/// Reads the rows for one page of a listing, starting at a cursor.
struct Rows<'v> {
    rows: Scanner<'v>,
    limit: usize,
    looked: usize,
    last: Option<u64>,
}

impl<'v> Rows<'v> {
    fn new(
        view: View<'v>,
        mut range: KeyRange,
        limit: usize,
        cursor: Option<&str>,
    ) -> Result<Self> {
        if !(1..=WORKSPACES_LIMIT_MAX).contains(&limit) {
            return Err(
                Error::limit("the page limit must be between 1 and 10000").with("limit", limit)
            );
        }
        if let Some(cursor) = cursor {
            let mut after = range.start.to_vec();
            after.extend(parse_cursor(cursor)?.to_be_bytes());
            range.start = next_key(&after);
        }
        Ok(Self {
            rows: view.scanner(range, PAGE),
            limit,
            looked: 0,
            last: None,
        })
    }

    /// Returns the next row, or `None` at the end or when the page is full. `found` is the number
    /// of items in the page so far.
    async fn next(&mut self, session: &Session, found: usize) -> Result<Option<Entry>> {
        if found == self.limit || self.looked == LOOK_MAX {
            return Ok(None);
        }
        session.caller.check_may_continue()?;
        let row = self.rows.next_row().await?;
        self.looked += 1;
        self.last = row.as_ref().map(|row| keys::last_number(&row.key));
        Ok(row)
    }

    fn page<T>(self, items: Vec<T>) -> WorkspacePage<T> {
        let next = self.last.map(|last| format!("{CURSOR}{last}"));
        WorkspacePage { items, next }
    }
}

async fn register(
    session: &Session,
    tx: &mut Tx<'_>,
    path: &str,
    new: &NewWorkspace,
) -> Result<Workspace> {
    let (path, directory) = tx.writable_directory(path).await?;
    let (standing, guard) = session.registered(&tx.view(), directory).await?;
    tx.add_guard(guard);
    if standing.is_some() {
        return Err(Error::already_exists(
            "the directory is already a workspace; unregister it first",
        )
        .with("path", path));
    }
    let record = WorkspaceRecord {
        name: new.name.clone(),
        description: new.description.clone(),
        tags: new.tags.clone(),
        metadata: new.metadata.clone(),
        session: new.session.clone(),
        actor: tx.caller.actor(),
        time: tx.now.0,
        expires: new.ttl.map(|ttl| tx.now.0.saturating_add(nanos(ttl))),
    };
    tx.also(Op::Put(
        keys::workspace(directory),
        records::encode(&record),
    ));
    let change = tx.note(ChangeKind::WorkspaceRegister, &path, directory, 0);
    change.subject.clone_from(&record.name);
    Ok(record.workspace(path, directory))
}

async fn unregister(session: &Session, tx: &mut Tx<'_>, path: &str) -> Result<Workspace> {
    let (path, directory) = tx.writable_directory(path).await?;
    let (standing, guard) = session.registered(&tx.view(), directory).await?;
    tx.add_guard(guard);
    let record = standing.ok_or_else(|| not_registered(&path))?;
    session
        .permit_override(tx.view(), directory, ("workspace", &record.actor))
        .await?;
    tx.also(Op::Delete(keys::workspace(directory)));
    let change = tx.note(ChangeKind::WorkspaceUnregister, &path, directory, 0);
    change.subject.clone_from(&record.name);
    Ok(record.workspace(path, directory))
}

fn not_registered(path: &str) -> Error {
    Error::not_found("the directory is not a workspace; register it first").with("path", path)
}

fn check(new: &NewWorkspace) -> Result<()> {
    let bytes = |text: &Option<String>| text.as_deref().map_or(0, str::len);
    if bytes(&new.name) > WORKSPACE_NAME_BYTES_MAX {
        return Err(Error::limit(
            "the name of a workspace is limited to 255 bytes",
        ));
    }
    if bytes(&new.description) > WORKSPACE_DESCRIPTION_BYTES_MAX {
        return Err(Error::limit(
            "the description of a workspace is limited to 4096 bytes",
        ));
    }
    let tags: usize = new.tags.iter().map(String::len).sum();
    let facts = new.metadata.iter();
    let metadata: usize = facts.map(|(key, value)| key.len() + value.len()).sum();
    let facts = tags + metadata + bytes(&new.session);
    if new.tags.len() > WORKSPACE_TAGS_MAX || facts > WORKSPACE_FACTS_BYTES_MAX {
        return Err(Error::limit(
            "a workspace is limited to 64 tags, and to 64 KiB of tags and metadata \
             together; put larger data in a file",
        ));
    }
    match new.ttl {
        Some(ttl) if ttl.is_zero() || ttl > TTL_MAX => Err(Error::invalid(
            "the time to live of a workspace must be more than zero and at most 366 days; \
             omit it to register the workspace for ever",
        )),
        _ => Ok(()),
    }
}

fn parse_cursor(cursor: &str) -> Result<u64> {
    let number = cursor
        .strip_prefix(CURSOR)
        .and_then(|digits| digits.parse().ok());
    number.ok_or_else(|| {
        Error::invalid("unknown cursor; use one returned by a previous page of this list")
            .with("cursor", path::shown(cursor))
    })
}
