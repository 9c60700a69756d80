//! Creates, updates and deletes snapshots, each in one commit.

use bytes::Bytes;
use nexus_kernel::{Error, Guard, Op, Result, Timestamp};
use nexus_service_api::Action;

use super::parts::PartChange;
use super::{
    Expiry, FILE_KIND, NewSnapshot, SNAPSHOT_DESCRIPTION_BYTES_MAX, SNAPSHOT_TAG_BYTES_MAX,
    SNAPSHOT_TAGS_MAX, SnapshotRecord, SnapshotUpdate,
};
use crate::history::log::ChangeKind;
use crate::keys;
use crate::path;
use crate::records::{self, Pin};
use crate::session::Session;
use crate::tx::Tx;
use crate::types::At;

pub(super) enum SnapshotChange<'c> {
    Create {
        path: &'c str,
        new: NewSnapshot,
        mounts: &'c [u64],
    },
    Part {
        name: &'c str,
        time: Timestamp,
        change: PartChange,
    },
    Update {
        name: &'c str,
        update: SnapshotUpdate,
    },
    Delete {
        name: &'c str,
    },
    /// Deletes the snapshot only if it has expired by `now`.
    Expire {
        name: &'c str,
        now: Timestamp,
    },
}

impl SnapshotChange<'_> {
    /// Validates the arguments, without reading the zone.
    pub(super) fn check(&self, now: Timestamp) -> Result<()> {
        match self {
            Self::Create { new, .. } => {
                new.name.as_deref().map_or(Ok(()), check_name)?;
                check_description(&new.description)?;
                check_tags(&new.tags)?;
                check_expiry(new.expires, now)
            }
            Self::Update { update, .. } => {
                update
                    .description
                    .as_deref()
                    .map_or(Ok(()), check_description)?;
                update.tags.as_deref().map_or(Ok(()), check_tags)?;
                match update.expires {
                    Some(Expiry::At(time)) => check_expiry(Some(time), now),
                    Some(Expiry::Never) | None => Ok(()),
                }
            }
            Self::Delete { .. } | Self::Expire { .. } | Self::Part { .. } => Ok(()),
        }
    }

    /// Applies the change to the transaction. Returns the snapshot as it will be or, after a
    /// deletion, as it was.
    pub(super) async fn apply(
        &self,
        session: &Session,
        tx: &mut Tx<'_>,
    ) -> Result<(String, SnapshotRecord)> {
        match self {
            Self::Create { path, new, mounts } => create(tx, path, new, mounts).await,
            Self::Part { name, time, change } => {
                Ok(((*name).to_owned(), change.apply(tx, name, *time).await?))
            }
            Self::Update { name, update } => {
                Ok(((*name).to_owned(), change(session, tx, name, update).await?))
            }
            Self::Delete { name } => {
                let record = writable(session, tx, name, true).await?;
                Ok(((*name).to_owned(), delete(tx, name, record)?))
            }
            Self::Expire { name, now } => {
                let (mut record, written) = session.seen_snapshot(name).await?;
                match record.part_of {
                    Some(_) => tx.add_guard(Guard::RevisionIs(keys::snapshot(name), written)),
                    None => record = writable(session, tx, name, true).await?,
                }
                if !record.has_expired(*now) {
                    return Err(Error::conflict(
                        "the snapshot has not expired, because its expiry was changed",
                    ));
                }
                Ok(((*name).to_owned(), delete(tx, name, record)?))
            }
        }
    }
}

async fn create(
    tx: &mut Tx<'_>,
    path: &str,
    new: &NewSnapshot,
    mounts: &[u64],
) -> Result<(String, SnapshotRecord)> {
    if !mounts.is_empty() {
        tx.ignores_pause();
    }
    let (path, directory) = tx.writable_directory(path).await?;
    let number = next_number(tx, directory).await?;
    let name = match &new.name {
        Some(name) => name.clone(),
        None if mounts.is_empty() && tx.caller.context.principal.guest().is_none() => {
            made_name(directory, number)
        }
        // The name is used in several zones, whose inode numbers overlap.
        None => made_name(tx.now.0.unsigned_abs() / 1_000, number),
    };
    let key = keys::snapshot(&name);
    if tx.view().get(&key).await?.is_some() {
        return Err(taken(&name));
    }
    tx.add_guard(Guard::Absent(key));
    let record = SnapshotRecord {
        directory,
        number,
        path,
        description: new.description.clone(),
        tags: sorted(&new.tags),
        actor: tx.caller.actor(),
        time: tx.now.0,
        pinned: new.pinned,
        expires: new.expires.map(|time| time.0),
        mounts: mounts.to_vec(),
        ..SnapshotRecord::default()
    };
    insert(tx, &name, &record);
    Ok((name, record))
}

pub(super) fn insert(tx: &mut Tx<'_>, name: &str, record: &SnapshotRecord) {
    tx.also(Op::Put(keys::snapshot(name), records::encode(record)));
    let by_number = keys::numbered_snapshot(record.directory, record.number);
    tx.also(Op::Put(by_number, Bytes::copy_from_slice(name.as_bytes())));
    // The revision stamp alone completes the key, because a commit pins its own revision at most
    // once.
    tx.also(Op::PutStamped(
        keys::own_pin(),
        records::encode(&Pin::default()),
    ));
    note(tx, ChangeKind::SnapshotCreate, name, record);
}

/// Allocates the next snapshot number of a directory.
pub(super) async fn next_number(tx: &mut Tx<'_>, directory: u64) -> Result<u64> {
    let key = keys::numbered_snapshot(directory, 0);
    let last = tx.read_guarded(key.clone()).await?;
    let number = 1 + last.map_or(0, |last| keys::last_number(&last.bytes));
    let value = Bytes::copy_from_slice(&number.to_be_bytes());
    tx.also(Op::Put(key, value));
    Ok(number)
}

/// Returns the record of a snapshot that the caller may change, and guards the commit against
/// changes to it. `shortens` says whether the change can end the snapshot sooner.
async fn writable(
    session: &Session,
    tx: &mut Tx<'_>,
    name: &str,
    shortens: bool,
) -> Result<SnapshotRecord> {
    let (record, written) = session.listed_snapshot(name).await?;
    session.permit_snapshot(Action::Write, &record).await?;
    let then = tx.view().as_of(record.revision());
    session
        .permit_override(then, record.directory, ("snapshot", &record.actor))
        .await?;
    if session.is_agent_other_than(&record.actor) {
        if shortens {
            session.refuse_agent("delete, unpin or set the expiry of somebody else's snapshot")?;
        }
    } else if written != record.revision() {
        // Any change is refused, because it would hide who pinned or extended the snapshot.
        let last = session.zone.committer(written).await?.unwrap_or_default();
        if session.is_agent_other_than(&last) {
            session.refuse_agent("change a snapshot that somebody else may have changed")?;
        }
    }
    tx.add_guard(Guard::RevisionIs(keys::snapshot(name), written));
    Ok(record)
}

async fn change(
    session: &Session,
    tx: &mut Tx<'_>,
    name: &str,
    update: &SnapshotUpdate,
) -> Result<SnapshotRecord> {
    let shortens = update.pinned == Some(false) || matches!(update.expires, Some(Expiry::At(_)));
    let mut record = writable(session, tx, name, shortens).await?;
    if let Some(description) = &update.description {
        record.description.clone_from(description);
    }
    if let Some(tags) = &update.tags {
        record.tags = sorted(tags);
    }
    if let Some(pinned) = update.pinned {
        record.pinned = pinned;
    }
    match update.expires {
        Some(Expiry::Never) => record.expires = None,
        Some(Expiry::At(time)) => record.expires = Some(time.0),
        None => {}
    }
    tx.also(Op::Put(keys::snapshot(name), records::encode(&record)));
    note(tx, ChangeKind::SnapshotUpdate, name, &record);
    Ok(record)
}

fn delete(tx: &mut Tx<'_>, name: &str, record: SnapshotRecord) -> Result<SnapshotRecord> {
    if record.pinned {
        return Err(
            Error::conflict("the snapshot is pinned; unpin it before you delete it")
                .with("snapshot", name),
        );
    }
    remove(tx, name, &record);
    Ok(record)
}

pub(super) fn remove(tx: &mut Tx<'_>, name: &str, record: &SnapshotRecord) {
    tx.also(Op::Delete(keys::snapshot(name)));
    tx.also(Op::Delete(keys::numbered_snapshot(
        record.directory,
        record.number,
    )));
    tx.also(Op::Delete(keys::pin(record.revision(), "")));
    note(tx, ChangeKind::SnapshotDelete, name, record);
}

fn note(tx: &mut Tx<'_>, kind: ChangeKind, name: &str, record: &SnapshotRecord) {
    if record.part_of.is_some() {
        return;
    }
    let change = tx.note(kind, &record.path, record.directory, 0);
    change.file_kind = FILE_KIND;
    change.subject = Some(name.to_owned());
}

fn check_name(name: &str) -> Result<()> {
    if !At::is_snapshot_name(name) {
        return Err(Error::invalid(
            "invalid snapshot name; it must have 1 to 128 bytes, start with a letter, not \
             look like another point in time, and contain no control characters or any of \
             / : ^ { }",
        )
        .with("snapshot", path::shown(name)));
    }
    if is_made_name(name) {
        return Err(Error::invalid(
            "names of this form are reserved for snapshots that are created without a \
             name; choose another name, or omit it",
        )
        .with("snapshot", name));
    }
    Ok(())
}

/// Returns the generated name of an unnamed snapshot. Users may not choose names of this form,
/// because a collision would block the directory's next snapshot.
fn made_name(directory: u64, number: u64) -> String {
    format!("s{directory}.{number}")
}

fn is_made_name(name: &str) -> bool {
    let numbers = name.strip_prefix('s').and_then(|name| name.split_once('.'));
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    numbers.is_some_and(|(directory, number)| is_number(directory) && is_number(number))
}

fn check_description(description: &str) -> Result<()> {
    if description.len() <= SNAPSHOT_DESCRIPTION_BYTES_MAX {
        return Ok(());
    }
    Err(Error::limit(
        "the snapshot's description is too long; put the text in a file in the directory",
    )
    .with("bytes", description.len())
    .with("bytes_max", SNAPSHOT_DESCRIPTION_BYTES_MAX))
}

fn check_tags(tags: &[String]) -> Result<()> {
    if tags.len() > SNAPSHOT_TAGS_MAX {
        return Err(Error::limit("the snapshot has too many tags; use fewer")
            .with("tags", tags.len())
            .with("tags_max", SNAPSHOT_TAGS_MAX));
    }
    let is_tag = |tag: &String| {
        (1..=SNAPSHOT_TAG_BYTES_MAX).contains(&tag.len()) && !tag.contains(char::is_control)
    };
    match tags.iter().find(|tag| !is_tag(tag)) {
        Some(tag) => Err(Error::invalid(
            "a snapshot tag must have 1 to 128 bytes and no control characters",
        )
        .with("tag", path::shown(tag))),
        None => Ok(()),
    }
}

fn check_expiry(expires: Option<Timestamp>, now: Timestamp) -> Result<()> {
    match expires {
        Some(time) if time <= now => Err(Error::invalid(
            "the snapshot's expiry time has already passed; give a time in the future",
        )
        .with("expires", crate::time::format_rfc3339(time))),
        _ => Ok(()),
    }
}

pub(super) fn taken(name: &str) -> Error {
    Error::already_exists("a snapshot with this name already exists; choose another name")
        .with("snapshot", name)
}

fn sorted(tags: &[String]) -> Vec<String> {
    let mut tags = tags.to_vec();
    tags.sort_unstable();
    tags.dedup();
    tags
}
