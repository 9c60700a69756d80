//! The steps that change attributes and custom metadata.

use bytes::Bytes;
use nexus_kernel::{Error, Result};
use nexus_service_api::Action;
pub use nexus_types::FACT_KEYS;

use crate::log::ChangeKind;
pub use crate::metadata::KEYS_MAX;
use crate::path::shown;
use crate::records::InodeRecord;
use crate::resolve::ResolvedPath;
use crate::tx::Tx;
use crate::types::SetAttributes;

/// The maximum length of a custom metadata key in bytes.
pub const KEY_BYTES_MAX: usize = 255;
/// The maximum length of a custom metadata value in bytes.
pub const VALUE_BYTES_MAX: usize = 64 << 10;

pub(super) async fn set_attributes(
    tx: &mut Tx<'_>,
    path: &str,
    set: &SetAttributes,
) -> Result<u64> {
    let place = tx.resolve(path, true).await?;
    set_attributes_of(tx, &place, set).await
}

#[nexus_macros::declare_send]
pub async fn set_attributes_of(
    tx: &mut Tx<'_>,
    place: &ResolvedPath<'_>,
    set: &SetAttributes,
) -> Result<u64> {
    tx.permit(Action::Write, place).await?;
    let ino = place.found()?.ino;
    let now = tx.now.0;
    let record = tx.inode_mut(ino).await?;
    apply_attributes(record, set);
    record.changed = now;
    let parent = record.parent;
    if record.is_dir() && set.modified.is_some() {
        tx.set_directory_time(ino);
    }
    tx.note(ChangeKind::AttributeChange, &place.path, ino, parent);
    Ok(ino)
}

/// Sets the mode, owner and times that `set` has.
pub fn apply_attributes(record: &mut InodeRecord, set: &SetAttributes) {
    record.mode = set.mode.map_or(record.mode, |mode| mode & 0o7777);
    record.uid = set.uid.unwrap_or(record.uid);
    record.gid = set.gid.unwrap_or(record.gid);
    record.accessed = set.accessed.map_or(record.accessed, |time| time.0);
    record.modified = set.modified.map_or(record.modified, |time| time.0);
}

pub(super) async fn set_metadata(
    tx: &mut Tx<'_>,
    path: &str,
    set: &[(String, Option<Bytes>)],
) -> Result<u64> {
    let place = tx.resolve(path, true).await?;
    set_metadata_of(tx, &place, set).await
}

#[nexus_macros::declare_send]
pub async fn set_metadata_of(
    tx: &mut Tx<'_>,
    place: &ResolvedPath<'_>,
    set: &[(String, Option<Bytes>)],
) -> Result<u64> {
    tx.permit(Action::Write, place).await?;
    let ino = place.found()?.ino;
    for (key, value) in set {
        put_metadata(tx, ino, key, value.clone()).await?;
    }
    let now = tx.now.0;
    let record = tx.inode_mut(ino).await?;
    record.changed = now;
    let parent = record.parent;
    tx.note(ChangeKind::MetadataChange, &place.path, ino, parent);
    Ok(ino)
}

/// Checks the form of a custom metadata key, and the size of its value.
pub fn check_metadata(key: &str, value: Option<&[u8]>) -> Result<()> {
    if key.is_empty() || key.contains('\0') {
        return Err(
            Error::invalid("a metadata key must not be empty or contain NUL")
                .with("key", shown(key)),
        );
    }
    if key.len() > KEY_BYTES_MAX {
        return Err(
            Error::limit("a metadata key can have at most 255 bytes").with("bytes", key.len())
        );
    }
    if let Some(value) = value
        && value.len() > VALUE_BYTES_MAX
    {
        return Err(Error::limit(
            "a metadata value can have at most 64 KiB; put larger data into a file",
        )
        .with("bytes", value.len()));
    }
    Ok(())
}

#[nexus_macros::declare_send]
pub async fn put_metadata(
    tx: &mut Tx<'_>,
    ino: u64,
    key: &str,
    value: Option<Bytes>,
) -> Result<()> {
    if key.starts_with(FACT_KEYS) && value.is_some() {
        return Err(Error::invalid(
            "metadata keys that begin with \"nexus.\" are reserved; choose another key",
        )
        .with("key", shown(key)));
    }
    check_metadata(key, value.as_deref())?;
    let adds = value.is_some();
    tx.set_metadata(ino, key, value).await?;
    if adds && tx.metadata_keys(ino).await?.len() > KEYS_MAX {
        return Err(Error::limit(
            "a file can have at most 1000 metadata keys; remove some, or combine several \
             into one value",
        ));
    }
    Ok(())
}
