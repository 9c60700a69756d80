//! Cursors: named, durable positions of the change feed's consumers.
//!
//! A cursor belongs to the principal that created it. A consumer processes changes from a feed and
//! then acknowledges them, and after a restart it resumes at the cursor. It therefore sees every
//! change at least once. It achieves exactly-once processing if it stores its results and the
//! position atomically.

use bytes::Bytes;
use nexus_kernel::{
    Durability, Error, Freshness, Guard, KeyRange, Op, Result, Revision, Scan, Timestamp, Value,
};
use nexus_macros::compile_once;
use nexus_service_api::Action;
use prost::Message;

use super::FeedPosition;
use crate::coordination::locks::fence_guards;
use crate::keys;
use crate::path::shown;
use crate::records;
use crate::session::Session;
use crate::types::Ino;
use crate::view::next_key;

pub use nexus_api::{Cursor as FeedCursor, CursorOwner, CursorPage};

mod name;

pub use name::{CURSOR_NAME_BYTES_MAX, CursorName};

/// The maximum number of cursors that one principal may have.
pub const CURSORS_MAX: u32 = 256;
/// The maximum number of cursors in one page of a listing.
pub const CURSORS_LIMIT_MAX: usize = 1_000;
/// The maximum number of attempts to update a cursor that is being changed concurrently.
const ATTEMPTS_MAX: usize = 32;

/// A stored cursor.
#[derive(Clone, PartialEq, prost::Message)]
struct CursorRecord {
    #[prost(uint64, tag = "1")]
    revision: u64,
    #[prost(uint32, optional, tag = "2")]
    sequence: Option<u32>,
    #[prost(sfixed64, tag = "3")]
    created: i64,
    #[prost(sfixed64, tag = "4")]
    moved: i64,
    /// The zone that the position belongs to.
    #[prost(string, tag = "5")]
    zone: String,
}

/// The stored number of cursors that an owner has.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct OwnerRecord {
    #[prost(uint32, tag = "1")]
    cursors: u32,
}

/// Validates an archive's row for a cursor or a cursor owner. The error is the reason for refusal.
pub(crate) fn check_row(key: &[u8], value: &Bytes, end: Revision) -> Result<(), &'static str> {
    let unreadable = "the record cannot be decoded";
    let text = std::str::from_utf8(key).map_err(|_| "the name is not UTF-8")?;
    let (owner, name) = text[1..]
        .split_once('\0')
        .ok_or("the cursor's owner has no terminator")?;
    if owner.is_empty() || owner.contains(char::is_control) {
        return Err("the cursor's owner is invalid");
    }
    if name.is_empty() {
        let record = OwnerRecord::decode(value.clone()).map_err(|_| unreadable)?;
        return match record.cursors <= CURSORS_MAX {
            true => Ok(()),
            false => Err("the owner has too many cursors"),
        };
    }
    if !name::is_name(name) {
        return Err("the cursor's name is invalid");
    }
    let record = CursorRecord::decode(value.clone()).map_err(|_| unreadable)?;
    match record.revision <= end.0 {
        true => Ok(()),
        false => Err("the revision is newer than the archive"),
    }
}

/// The reason for moving a cursor.
#[derive(Clone, Copy)]
enum Move {
    Acknowledge,
    Rewind,
}

#[compile_once]
impl Session {
    /// Creates a cursor at the position `at`, or at the current end of the feed. It replaces a
    /// cursor of the same name that was created in another zone.
    ///
    /// # Errors
    ///
    /// `AlreadyExists` if the cursor exists. `LimitExceeded` if the owner already has
    /// [`CURSORS_MAX`] cursors. `PermissionDenied` for another principal's cursor without
    /// administrator rights. `InvalidArgument` for a position in the future, and `NotFound` for a
    /// position that retention has removed.
    pub async fn create_cursor(
        &self,
        name: &CursorName,
        at: Option<FeedPosition>,
    ) -> Result<FeedCursor> {
        let owner = self.cursor_owner(name).await?;
        let position = match at {
            None => self.zone.revision().await?.into(),
            Some(position) => position,
        };
        self.zone.check_position(position).await?;
        let now = self.now().0;
        let record = CursorRecord {
            revision: position.revision.0,
            sequence: position.sequence,
            created: now,
            moved: now,
            zone: self.caller.context.principal.zone.clone(),
        };
        let row = keys::cursor(&owner, &name.name);
        for _ in 0..ATTEMPTS_MAX {
            let (count, owned) = self.cursors_of(&owner).await?;
            let (guard, owns) = match self.row(&row).await? {
                None => (Guard::Absent(row.clone()), owned + 1),
                Some(found) if self.is_of_this_zone(&records::decode(found.bytes.clone())?) => {
                    return Err(Error::already_exists(
                        "a cursor with this name already exists; use it, or choose \
                         another name",
                    )
                    .with("cursor", name));
                }
                Some(found) => (Guard::RevisionIs(row.clone(), found.revision), owned),
            };
            if owns > CURSORS_MAX {
                return Err(
                    Error::limit("too many cursors; delete one that is no longer needed")
                        .with("cursors_max", CURSORS_MAX),
                );
            }
            let guards = vec![count, guard];
            let ops = vec![
                owner_row(&owner, owns),
                Op::Put(row.clone(), records::encode(&record)),
            ];
            if self.applied(guards, ops, Durability::Sync).await? {
                return Ok(cursor(owner, name.name.clone(), &record));
            }
        }
        Err(contended(name))
    }

    /// Returns a cursor and its position.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is no such cursor. `PermissionDenied` for another principal's cursor
    /// without administrator rights, and for a cursor that was created in another zone.
    pub async fn cursor(&self, name: &CursorName) -> Result<FeedCursor> {
        let owner = self.cursor_owner(name).await?;
        let (_, record) = self.stored_cursor(&owner, name).await?;
        Ok(cursor(owner, name.name.clone(), &record))
    }

    /// Lists up to `limit` cursors. `after` is the `next` value of the previous page.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` for other principals' cursors without administrator rights,
    /// `LimitExceeded` if `limit` is out of range, and `InvalidArgument` if `after` is malformed.
    pub async fn cursors(
        &self,
        of: &CursorOwner,
        limit: usize,
        after: Option<&str>,
    ) -> Result<CursorPage> {
        if !(1..=CURSORS_LIMIT_MAX).contains(&limit) {
            return Err(
                Error::limit("the limit must be between 1 and 1000 cursors").with("limit", limit)
            );
        }
        let mut range = match of {
            CursorOwner::Caller => keys::cursors(&self.owner_of(None).await?),
            CursorOwner::Principal(owner) => keys::cursors(&self.owner_of(Some(owner)).await?),
            CursorOwner::Anyone => {
                self.caller.administer().await?;
                KeyRange::prefix(keys::all_cursors())
            }
        };
        if let Some(after) = after {
            range.start = next_key(&after_page(after)?).max(range.start);
            range.end = range.end.max(range.start.clone());
        }
        self.page_of_cursors(range, limit).await
    }

    /// Records that every change up to `until` has been processed. This only moves the cursor
    /// forwards; use [`rewind_cursor`](Self::rewind_cursor) to move it back.
    ///
    /// # Errors
    ///
    /// `Conflict`, with the cursor's position, if the cursor is already past `until`.
    /// `InvalidArgument` for a position in the future. Otherwise the same as
    /// [`cursor`](Self::cursor).
    pub async fn acknowledge(
        &self,
        name: &CursorName,
        until: FeedPosition,
        durability: Durability,
    ) -> Result<FeedCursor> {
        self.move_cursor(name, until, durability, Move::Acknowledge)
            .await
    }

    /// Moves a cursor backwards or forwards to any position that retention still keeps.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a position in the future, and `NotFound` for a position that retention
    /// has removed. Otherwise the same as [`cursor`](Self::cursor).
    pub async fn rewind_cursor(&self, name: &CursorName, to: FeedPosition) -> Result<FeedCursor> {
        self.move_cursor(name, to, Durability::Sync, Move::Rewind)
            .await
    }

    /// Deletes a cursor, even if it was created in another zone.
    ///
    /// # Errors
    ///
    /// The same as [`cursor`](Self::cursor), except that a cursor of another zone is accepted.
    pub async fn delete_cursor(&self, name: &CursorName) -> Result<()> {
        let owner = self.cursor_owner(name).await?;
        for _ in 0..ATTEMPTS_MAX {
            let (count, owned) = self.cursors_of(&owner).await?;
            let key = keys::cursor(&owner, &name.name);
            let row = self.row(&key).await?.ok_or_else(|| no_such_cursor(name))?;
            let guards = vec![count, Guard::RevisionIs(key.clone(), row.revision)];
            let ops = vec![owner_row(&owner, owned.saturating_sub(1)), Op::Delete(key)];
            if self.applied(guards, ops, Durability::Sync).await? {
                return Ok(());
            }
        }
        Err(contended(name))
    }

    async fn move_cursor(
        &self,
        name: &CursorName,
        to: FeedPosition,
        durability: Durability,
        why: Move,
    ) -> Result<FeedCursor> {
        let owner = self.cursor_owner(name).await?;
        match why {
            Move::Acknowledge => self.zone.check_reached(to.revision).await?,
            Move::Rewind => self.zone.check_position(to).await?,
        }
        for _ in 0..ATTEMPTS_MAX {
            let (row, mut record) = self.stored_cursor(&owner, name).await?;
            let is = position(&record);
            if matches!(why, Move::Acknowledge) && is > to {
                return Err(Error::conflict(
                    "the cursor is already past this position; rewind it to move it back",
                )
                .with("cursor", name)
                .with("position", is));
            }
            if is != to {
                record.revision = to.revision.0;
                record.sequence = to.sequence;
                record.moved = self.now().0;
            }
            let key = keys::cursor(&owner, &name.name);
            let guards = vec![Guard::RevisionIs(key.clone(), row.revision)];
            let ops = vec![Op::Put(key, records::encode(&record))];
            // An unchanged position is written again, because it may not be durable yet.
            if self.applied(guards, ops, durability).await? {
                return Ok(cursor(owner, name.name.clone(), &record));
            }
        }
        Err(contended(name))
    }

    /// Returns the owner of the named cursor, if the caller may use that owner's cursors.
    async fn cursor_owner(&self, name: &CursorName) -> Result<String> {
        self.owner_of(name.owner.as_deref()).await
    }

    async fn owner_of(&self, owner: Option<&str>) -> Result<String> {
        self.caller
            .permit(Action::Stat, "/", &[Ino::ROOT.0])
            .await?;
        let caller = self.caller.actor();
        let owner = owner.unwrap_or(&caller);
        if owner != caller {
            self.caller.administer().await?;
        }
        Ok(owner.to_owned())
    }

    async fn stored_cursor(&self, owner: &str, name: &CursorName) -> Result<(Value, CursorRecord)> {
        let row = self.row(&keys::cursor(owner, &name.name)).await?;
        let row = row.ok_or_else(|| no_such_cursor(name))?;
        let record: CursorRecord = records::decode(row.bytes.clone())?;
        if !self.is_of_this_zone(&record) {
            return Err(Error::denied(
                "the cursor was created in another zone, so its position may be \
                 meaningless here; create it again in this zone",
            )
            .with("cursor", name));
        }
        Ok((row, record))
    }

    fn is_of_this_zone(&self, record: &CursorRecord) -> bool {
        record.zone == self.caller.context.principal.zone
    }

    /// Returns a guard on an owner's number of cursors, and that number.
    async fn cursors_of(&self, owner: &str) -> Result<(Guard, u32)> {
        let key = keys::cursor_owner(owner);
        let Some(row) = self.row(&key).await? else {
            return Ok((Guard::Absent(key), 0));
        };
        let record: OwnerRecord = records::decode(row.bytes)?;
        Ok((Guard::RevisionIs(key, row.revision), record.cursors))
    }

    async fn page_of_cursors(&self, range: KeyRange, limit: usize) -> Result<CursorPage> {
        let mut page = CursorPage {
            cursors: Vec::new(),
            next: None,
        };
        let mut rows = self.zone.scanner(Scan::forward(range, limit + 1));
        while let Some(row) = rows.next_row().await? {
            let Some((owner, name)) = keys::parse_cursor(&row.key) else {
                continue;
            };
            if page.cursors.len() == limit {
                let last = page.cursors.last().expect("a page is not empty");
                page.next = Some(format!("{}/{}", last.owner, last.name));
                return Ok(page);
            }
            let record = records::decode(row.value.bytes.clone())?;
            page.cursors
                .push(cursor(owner.to_owned(), name.to_owned(), &record));
        }
        Ok(page)
    }

    async fn row(&self, key: &[u8]) -> Result<Option<Value>> {
        self.zone.metastore.get(key, Freshness::Linearizable).await
    }

    /// Commits `ops` and returns whether the guards held. A request that has lost its lease must
    /// not move a cursor, because the lease's next holder would never see the skipped changes.
    async fn applied(
        &self,
        mut guards: Vec<Guard>,
        ops: Vec<Op>,
        durability: Durability,
    ) -> Result<bool> {
        guards.extend(fence_guards(&self.caller, self.zone.now()).await?);
        let committed = self.zone.commit_rows(guards, ops, durability);
        Ok(committed.await?.is_some())
    }
}

fn no_such_cursor(name: &CursorName) -> Error {
    Error::not_found("there is no such cursor; create it first").with("cursor", name)
}

fn owner_row(owner: &str, cursors: u32) -> Op {
    Op::Put(
        keys::cursor_owner(owner),
        records::encode(&OwnerRecord { cursors }),
    )
}

fn position(record: &CursorRecord) -> FeedPosition {
    FeedPosition {
        revision: Revision(record.revision),
        sequence: record.sequence,
    }
}

fn cursor(owner: String, name: String, record: &CursorRecord) -> FeedCursor {
    FeedCursor {
        name,
        owner,
        position: position(record),
        created: Timestamp(record.created),
        moved: Timestamp(record.moved),
    }
}

/// Converts a page token to the row key of the last cursor on the previous page.
fn after_page(after: &str) -> Result<bytes::Bytes> {
    let last = after
        .rsplit_once('/')
        .filter(|(_, name)| name::is_name(name));
    let (owner, name) = last.ok_or_else(|| {
        Error::invalid("invalid page token; pass the `next` value of the previous page of cursors")
            .with("cursor", shown(after))
    })?;
    Ok(keys::cursor(owner, name))
}

fn contended(name: &CursorName) -> Error {
    Error::conflict("too many concurrent updates of this cursor; try again").with("cursor", name)
}
