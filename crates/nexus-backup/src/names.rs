//! The object keys of manifests, data and locks in a backup destination.

use nexus_archive::BlobName;

pub(crate) const ROOT: &str = "backups";
pub(crate) const MANIFESTS: &str = "backups/manifests";
/// The folder of a destination that holds the contents and the chunks of metadata.
pub const DATA: &str = "backups/data";
pub(crate) const LOCKS: &str = "backups/locks";
/// The name of the lock file in a folder destination. The file is never deleted, and is ignored if
/// the folder is later copied into a bucket.
pub(crate) const FOLDER_LOCK: &str = "folder";
/// The extension of a file that is still being written.
pub(crate) const PARTIAL: &str = "part";

/// Maps the prefix of a blob name in text form to the first byte of its binary form.
const HASHES: [(&str, u8); 2] = [("b3-", 1), ("sha256-", 2)];

/// Returns the object key of a blob under the prefix `folder`. A zone's object store uses the same
/// layout under `b`.
pub(crate) fn blob_key(folder: &str, name: BlobName) -> String {
    format!("{folder}/{:02x}/{name}", name.as_bytes()[1])
}

/// Parses the last segment of an object key as a blob name.
pub(crate) fn blob_of(key: &str) -> Option<BlobName> {
    let text = key.rsplit('/').next()?;
    HASHES.iter().find_map(|(prefix, first)| {
        let hash = hex::decode(text.strip_prefix(prefix)?).ok()?;
        BlobName::new(&[&[*first][..], &hash].concat()).ok()
    })
}

pub(crate) fn name_of(bytes: &[u8]) -> BlobName {
    let name = [&[HASHES[0].1][..], blake3::hash(bytes).as_bytes()].concat();
    BlobName::new(&name).expect("a hash has a valid length for a blob name")
}

/// Returns the object key of a manifest, which contains the backup's number and the manifest's
/// hash.
pub(crate) fn manifest_key(id: u64, bytes: &[u8]) -> String {
    let hash = blake3::hash(bytes).to_hex();
    format!("{MANIFESTS}/{id:010}-{}.json", &hash[..32])
}

pub(crate) fn manifest_id(key: &str) -> Option<u64> {
    let name = key.rsplit('/').next()?.strip_suffix(".json")?;
    name.split_once('-')?.0.parse().ok()
}
