//! The names of the objects in a destination.

use nexus_archive::BlobName;

pub(crate) const ROOT: &str = "backups";
pub(crate) const MANIFESTS: &str = "backups/manifests";
pub(crate) const DATA: &str = "backups/data";
pub(crate) const LOCKS: &str = "backups/locks";
/// The lock of a folder. It stays there, and means nothing once the folder is copied into a bucket.
pub(crate) const FOLDER_LOCK: &str = "folder";
/// The extension of a file that is still being written.
pub(crate) const PARTIAL: &str = "part";

/// The first byte of a blob's name, by the prefix of its text.
const HASHES: [(&str, u8); 2] = [("b3-", 1), ("sha256-", 2)];

/// The key of a blob below a folder. A zone's object store has the same layout below `b`.
pub(crate) fn blob_key(folder: &str, name: BlobName) -> String {
    format!("{folder}/{:02x}/{name}", name.as_bytes()[1])
}

/// The blob that a key names by its last segment.
pub(crate) fn blob_of(key: &str) -> Option<BlobName> {
    let text = key.rsplit('/').next()?;
    HASHES.iter().find_map(|(prefix, first)| {
        let hash = hex::decode(text.strip_prefix(prefix)?).ok()?;
        BlobName::new(&[&[*first][..], &hash].concat()).ok()
    })
}

pub(crate) fn name_of(bytes: &[u8]) -> BlobName {
    let name = [&[HASHES[0].1][..], blake3::hash(bytes).as_bytes()].concat();
    BlobName::new(&name).expect("a hash has the length of a name")
}

/// It has the number of the backup, and the hash of the manifest.
pub(crate) fn manifest_key(id: u64, bytes: &[u8]) -> String {
    let hash = blake3::hash(bytes).to_hex();
    format!("{MANIFESTS}/{id:010}-{}.json", &hash[..32])
}

pub(crate) fn manifest_id(key: &str) -> Option<u64> {
    let name = key.rsplit('/').next()?.strip_suffix(".json")?;
    name.split_once('-')?.0.parse().ok()
}
