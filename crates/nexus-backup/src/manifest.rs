//! What a backup consists of.

use nexus_api::{BackupInfo, Quota, ROOT_ZONE};
use nexus_archive::{BlobName, Header};
use nexus_kernel::{Error, Result, Timestamp};
use serde::{Deserialize, Serialize};

use crate::names::{blob_of, manifest_key};

/// The format that this build writes, and the only one that it reads.
pub(crate) const FORMAT: u32 = 1;

/// One backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Manifest {
    pub(crate) format: u32,
    /// Its number in the destination.
    pub id: u64,
    /// Identifies the node or cluster across restores: when its root zone was created.
    pub(crate) origin_ns: i64,
    pub(crate) created_ns: i64,
    pub(crate) added_bytes: u64,
    pub(crate) problems: Vec<String>,
    /// The root zone first.
    pub zones: Vec<ZoneBackup>,
}

/// A zone that is to be backed up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceZone {
    /// Its name.
    pub name: String,
    /// What it is for.
    pub description: String,
    /// Its limits.
    pub quota: Quota,
    /// Set if its contents are not copied, because the destination is the bucket that holds them: the id of the zone,
    /// which is empty for the root zone.
    pub id_in_bucket: Option<String>,
}

/// One zone of a backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ZoneBackup {
    /// Which zone.
    pub zone: SourceZone,
    /// The revision at which it was backed up.
    pub revision: u64,
    pub(crate) hash: i32,
    pub(crate) created_ns: i64,
    pub(crate) program: String,
    pub(crate) chunks: Vec<ChunkName>,
}

/// A chunk of rows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ChunkName {
    pub(crate) name: String,
    /// Whether any of its rows names a blob.
    pub(crate) names_blobs: bool,
}

impl ChunkName {
    pub(crate) fn blob(&self) -> Result<BlobName> {
        blob_of(&self.name).ok_or_else(damaged)
    }
}

impl SourceZone {
    /// The root zone, with its contents.
    #[must_use]
    pub fn root() -> Self {
        Self {
            name: ROOT_ZONE.into(),
            ..Self::default()
        }
    }

    /// The name and the id become parts of paths.
    fn is_plain(&self) -> bool {
        let id = self.id_in_bucket.as_deref();
        let mut bytes = self.name.bytes().chain(id.unwrap_or_default().bytes());
        bytes.all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
            && id.is_none_or(|id| id.is_empty() == (self.name == ROOT_ZONE))
    }
}

impl ZoneBackup {
    pub(crate) fn header(&self) -> Header {
        Header {
            zone: self.zone.name.clone(),
            revision_number: self.revision,
            hash: self.hash,
            created_ns: self.created_ns,
            secrets: true,
            program: self.program.clone(),
        }
    }
}

impl Manifest {
    pub(crate) fn decode(key: &str, bytes: &[u8]) -> Result<Self> {
        #[derive(Deserialize)]
        struct Versioned {
            format: u32,
        }
        let unreadable = |why| damaged().with("manifest", key).because(why);
        let Versioned { format } = serde_json::from_slice(bytes).map_err(unreadable)?;
        if format != FORMAT {
            let message =
                "this build does not read the format of the backup; use the version that wrote it";
            return Err(Error::unsupported(message)
                .with("manifest", key)
                .with("format", format));
        }
        let manifest: Self = serde_json::from_slice(bytes).map_err(unreadable)?;
        let first = manifest.zones.first();
        let is_sound = manifest_key(manifest.id, bytes) == key
            && first.is_some_and(|first| first.zone.name == ROOT_ZONE)
            && manifest.zones.iter().all(|one| one.zone.is_plain());
        match is_sound {
            true => Ok(manifest),
            false => Err(damaged().with("manifest", key)),
        }
    }

    /// One of its zones.
    ///
    /// # Errors
    ///
    /// `NotFound` if it has none of this name.
    pub fn zone(&self, name: &str) -> Result<&ZoneBackup> {
        let found = self.zones.iter().find(|one| one.zone.name == name);
        found.ok_or_else(|| {
            Error::not_found("this backup has no such zone; name an earlier backup with --backup")
                .with("zone", name.escape_debug())
                .with("backup", self.id)
        })
    }

    /// The ids of the zones whose contents it refers to instead of holding them.
    pub fn ids_in_bucket(&self) -> impl Iterator<Item = &str> {
        let zones = self.zones.iter();
        zones.filter_map(|one| one.zone.id_in_bucket.as_deref())
    }

    pub(crate) fn info(&self, destination: &str) -> BackupInfo {
        BackupInfo {
            id: self.id,
            destination: destination.to_owned(),
            created: Timestamp(self.created_ns),
            zones: self.zones.len() as u64,
            metadata_only: self.ids_in_bucket().next().is_some(),
            added_bytes: self.added_bytes,
            problems: self.problems.clone(),
        }
    }
}

fn damaged() -> Error {
    Error::corrupt("the manifest of a backup is damaged; use another backup, and remove this file")
}
