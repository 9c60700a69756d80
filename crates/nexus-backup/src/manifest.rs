//! The manifest of a backup: a JSON object that lists the backup's zones and their chunks.

use nexus_api::{BackupInfo, Quota, ROOT_ZONE};
use nexus_archive::{BlobName, Header};
use nexus_kernel::{Error, Result, Timestamp};
use serde::{Deserialize, Serialize};

use crate::names::{blob_of, manifest_key};

/// The manifest format version that this build writes. It reads no other version.
pub(crate) const FORMAT: u32 = 1;

/// The description of one backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Manifest {
    pub(crate) format: u32,
    /// The backup's sequence number within its destination.
    pub id: u64,
    /// The creation time of the root zone, which identifies the node or cluster across restores.
    pub(crate) origin_ns: i64,
    pub(crate) created_ns: i64,
    pub(crate) added_bytes: u64,
    pub(crate) problems: Vec<String>,
    /// The zones in the backup, with the root zone first.
    pub zones: Vec<ZoneBackup>,
}

/// A zone to back up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceZone {
    /// The zone's name.
    pub name: String,
    /// The zone's description.
    pub description: String,
    /// The zone's quota.
    pub quota: Quota,
    /// The zone's storage quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_quota: Option<u64>,
    /// The zone's id, which is empty for the root zone. It is set only if file contents are not
    /// copied, because the destination is the bucket that already holds them.
    pub id_in_bucket: Option<String>,
}

/// The backup of one zone.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ZoneBackup {
    /// The zone that was backed up.
    pub zone: SourceZone,
    /// The zone's revision at the time of the backup.
    pub revision: u64,
    /// The id that a cut gave the zone. Only the process that made the backup knows it.
    #[serde(skip)]
    pub(crate) id: Option<String>,
    pub(crate) hash: i32,
    pub(crate) created_ns: i64,
    pub(crate) program: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) site: Option<String>,
    pub(crate) chunks: Vec<ChunkName>,
}

/// A reference to a chunk of metadata rows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ChunkName {
    pub(crate) name: String,
    /// Whether any row in the chunk refers to a blob.
    pub(crate) names_blobs: bool,
}

impl ChunkName {
    pub(crate) fn blob(&self) -> Result<BlobName> {
        blob_of(&self.name).ok_or_else(damaged)
    }
}

impl SourceZone {
    /// Returns the root zone, set to be backed up with its file contents.
    #[must_use]
    pub fn root() -> Self {
        Self {
            name: ROOT_ZONE.into(),
            ..Self::default()
        }
    }

    /// Returns whether the name and the id are safe to use in paths, and the id is empty only for
    /// the root zone.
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
            site: self.site.clone(),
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
            let message = "this build cannot read the backup's format; use the version of Nexus \
                 that wrote it";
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

    /// Returns the backup of the zone called `name`.
    ///
    /// # Errors
    ///
    /// `NotFound` if the backup has no zone of this name.
    pub fn zone(&self, name: &str) -> Result<&ZoneBackup> {
        let found = self.zones.iter().find(|one| one.zone.name == name);
        found.ok_or_else(|| {
            Error::not_found(
                "this backup does not contain the zone; choose an earlier backup with --backup",
            )
            .with("zone", name.escape_debug())
            .with("backup", self.id)
        })
    }

    /// Checks that the backup may replace a zone of the node or cluster with this origin.
    ///
    /// # Errors
    ///
    /// `Conflict` if another one created the backup.
    pub fn check_may_replace(&self, origin: Timestamp) -> Result<()> {
        if self.origin_ns == origin.0 {
            return Ok(());
        }
        Err(Error::conflict(
            "the zone was not replaced, because this backup is from another node or cluster; check \
             the source, or add --foreign if you mean to use this backup",
        )
        .with("backup", self.id))
    }

    /// Returns the ids of the zones whose file contents the backup refers to in the bucket instead
    /// of copying them.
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
    Error::corrupt(
        "a backup's manifest is damaged; use another backup, and remove the damaged manifest",
    )
}
