//! Creates and reads the data key of a prefix, which is stored there, encrypted with a master key.
//!
//! No error here is `Corrupt` or `NotFound`, because callers repair or skip what fails that way.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use nexus_kernel::{Durability, Error, Kind, ObjectKey, ObjectStore, PutMode, PutOptions, Result};
use nexus_service_api::helpers::{none_if, read_body};
use nexus_service_api::{Entropy, SystemEntropy};
use serde_json::{Value, json};

use super::cipher::{Key, random};
use crate::master_keys::MasterKeys;

const FORMAT: u64 = 1;
const MARK: &str = "nexus-store";
/// Earlier versions take this mark for that of another cluster, and refuse the prefix.
const MARK_TEXT: &str = "Nexus shared bucket 1: encrypted";
/// The folder that holds the data key and all encrypted objects.
pub const ENCRYPTED_ROOT: &str = "nexus-encrypted/";
pub(super) const KEY: &str = "nexus-encrypted/key";
const DATA: &str = "nexus-encrypted/data-";
const LOCKS: &str = "nexus-encrypted/locks/";
const LABEL: &str = "data key";
const KEY_OBJECT_BYTES_MAX: usize = 64 << 10;
/// A lock of this age, by the bucket's clock, is taken to belong to a dead process.
const LOCK_EXPIRES_AFTER_MS: i64 = 120_000;
const CHECK_EVERY: Duration = Duration::from_secs(60);
const PAGE: usize = 1_000;

/// The keys and dependencies of an encrypted store.
pub struct EncryptionConfig {
    /// The master keys, each with its fingerprint. All of them decrypt, and the first one encrypts.
    pub masters: Vec<(String, [u8; 32])>,
    /// Whether the data key may be created, or encrypted with a new master key. Without this, the
    /// store must only be read, because an unused prefix gets a key that is not stored.
    pub may_write: bool,
    /// The source of the data key and the salts.
    pub entropy: Arc<dyn Entropy>,
}

impl EncryptionConfig {
    /// Returns the configuration that all buckets and folders use.
    #[must_use]
    pub fn new(masters: &MasterKeys, may_write: bool) -> Self {
        Self {
            masters: masters.derive("nexus bucket encryption"),
            may_write,
            entropy: Arc::new(SystemEntropy),
        }
    }
}

/// Fails with `Conflict` if the prefix is encrypted.
#[nexus_macros::compile_once]
pub async fn check_not_encrypted(bucket: &dyn ObjectStore) -> Result<()> {
    match bucket
        .list(ENCRYPTED_ROOT, None, 1)
        .await?
        .objects
        .is_empty()
    {
        true => Ok(()),
        false => Err(Error::conflict(
            "this bucket prefix is encrypted; add the option client_encryption=true to its URL, \
             and set `master_key`",
        )),
    }
}

/// Returns the folder of the objects that `key` encrypts. Its name identifies the key.
pub(super) fn folder_of(key: &Key) -> String {
    format!("{DATA}{}/", hex::encode(&key.mac("key id", "")[..6]))
}

pub(super) async fn open(bucket: &dyn ObjectStore, config: &EncryptionConfig) -> Result<Key> {
    let data = bucket.list(DATA, None, 1).await?.objects.pop();
    let stored = match read(bucket).await? {
        None if data.is_some() => return Err(unusable("is missing")),
        None => create(bucket, config).await?,
        Some(stored) => stored,
    };
    let (key, is_current) = unseal(&stored, config)?;
    if data.is_some_and(|data| !data.key.as_str().starts_with(&folder_of(&key))) {
        return Err(unusable("belongs to another prefix"));
    }
    if !config.may_write {
        return Ok(key);
    }
    if !is_current {
        write(bucket, KEY, seal(&key, config)?, PutMode::Overwrite).await?;
        tracing::info!("the bucket's data key is now encrypted with the first master key");
    }
    if none_if(Kind::NotFound, bucket.head(&ObjectKey::new(MARK)?).await)?.is_none() {
        write(bucket, MARK, MARK_TEXT.into(), PutMode::IfAbsent).await?;
    }
    Ok(key)
}

/// Stores the data key again if its object is deleted, when the only copy is in this process.
pub(super) struct KeyMonitor {
    bucket: Arc<dyn ObjectStore>,
    key: Key,
    config: EncryptionConfig,
}

impl KeyMonitor {
    /// Checks the key object regularly, until the monitor is dropped.
    pub(super) fn start(
        bucket: Arc<dyn ObjectStore>,
        key: Key,
        config: EncryptionConfig,
    ) -> Arc<Self> {
        let monitor = Arc::new(Self {
            bucket,
            key,
            config,
        });
        let weak = Arc::downgrade(&monitor);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(CHECK_EVERY).await;
                let Some(monitor) = weak.upgrade() else {
                    return;
                };
                if let Err(error) = monitor.check().await {
                    tracing::error!(%error, "the check of the bucket's data key failed");
                }
            }
        });
        monitor
    }

    /// Fails if the key object has been overwritten with something else.
    pub(super) async fn check(&self) -> Result<()> {
        let (bucket, folder) = (&*self.bucket, folder_of(&self.key));
        if let Some(stored) = read(bucket).await? {
            return match unseal(&stored, &self.config) {
                Ok((key, _)) if folder_of(&key) != folder => {
                    Err(unusable("belongs to another prefix"))
                }
                // Another node has a newer master key.
                Err(error) if error.fact("sealed_by").is_some() => Ok(()),
                unsealed => unsealed.map(drop),
            };
        }
        if !bucket.list(&folder, None, 1).await?.objects.is_empty() {
            write(
                bucket,
                KEY,
                seal(&self.key, &self.config)?,
                PutMode::IfAbsent,
            )
            .await?;
            tracing::error!(
                object = KEY,
                "the bucket's data key was deleted, and has been stored again; check the bucket's lifecycle rules"
            );
        }
        Ok(())
    }
}

/// Stores a new data key, unless another node does so first. Returns the key object.
async fn create(bucket: &dyn ObjectStore, config: &EncryptionConfig) -> Result<Bytes> {
    let new = seal(&Key(random(&*config.entropy)), config)?;
    let lock = ObjectKey::new(format!("{LOCKS}{:032x}", config.entropy.id()))?;
    loop {
        // List first, because another node stores its key before anything else.
        let mut objects = bucket.list("", None, PAGE).await?.objects;
        if let Some(stored) = read(bucket).await? {
            return Ok(stored);
        }
        objects.retain(|object| !object.key.as_str().starts_with(LOCKS));
        if let Some(plain) = objects.first() {
            let message = "this prefix or folder holds unencrypted data, and cannot be encrypted in \
                 place; choose an empty one, or remove the option client_encryption=true";
            return Err(Error::conflict(message).with("object", &plain.key));
        }
        if !config.may_write {
            return Ok(new);
        }
        let was_alone = store_if_alone(bucket, &lock, new.clone()).await;
        bucket.delete(&lock).await?;
        if !was_alone? {
            tracing::info!("waiting for another node to create the bucket's data key");
            let pause_ms = (config.entropy.id() % 2_000) as u64;
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
    }
}

/// Stores the key under a lock, because `IfAbsent` is not atomic on a server without conditional
/// writes. Each contender writes a lock and then lists all, so of two at least one sees the other.
async fn store_if_alone(bucket: &dyn ObjectStore, lock: &ObjectKey, new: Bytes) -> Result<bool> {
    write(bucket, lock.as_str(), Bytes::new(), PutMode::Overwrite).await?;
    let expiry = bucket.head(lock).await?.modified.as_millis() - LOCK_EXPIRES_AFTER_MS;
    let mut others = bucket.list(LOCKS, None, PAGE).await?.objects;
    others.retain(|other| other.key != *lock && other.modified.as_millis() > expiry);
    if others.is_empty() {
        write(bucket, KEY, new, PutMode::IfAbsent).await?;
    }
    Ok(others.is_empty())
}

fn seal(key: &Key, config: &EncryptionConfig) -> Result<Bytes> {
    let missing = || Error::invalid("an encrypted bucket needs a master key; set `master_key`");
    let (fingerprint, master) = config.masters.first().ok_or_else(missing)?;
    let sealed = Key(*master).seal(LABEL, random(&*config.entropy), &key.0);
    let object = json!({"format": FORMAT, "master": fingerprint, "key": sealed});
    Ok(object.to_string().into())
}

/// Returns the data key, and whether the first master key encrypts it.
fn unseal(stored: &[u8], config: &EncryptionConfig) -> Result<(Key, bool)> {
    let object: Value = serde_json::from_slice(stored).unwrap_or_default();
    if object["format"].as_u64() > Some(FORMAT) {
        return Err(Error::unsupported(
            "a newer version of Nexus encrypted this prefix or folder; upgrade this program",
        ));
    }
    let fields = object["master"].as_str().zip(object["key"].as_str());
    let (fingerprint, sealed) = fields.ok_or_else(|| unusable("is damaged"))?;
    let Some(at) = config.masters.iter().position(|it| it.0 == fingerprint) else {
        let message = "this program lacks the master key that the prefix or folder is encrypted with; \
             add that key to `master_key` or NEXUS_MASTER_KEY";
        return Err(Error::conflict(message).with("sealed_by", fingerprint.escape_debug()));
    };
    let key = Key(config.masters[at].1).open(LABEL, sealed);
    let key = key.and_then(|key| <[u8; 32]>::try_from(&key[..]).ok());
    Ok((Key(key.ok_or_else(|| unusable("is damaged"))?), at == 0))
}

async fn read(bucket: &dyn ObjectStore) -> Result<Option<Bytes>> {
    let opened = bucket.get(&ObjectKey::new(KEY)?, None).await;
    let Some(blob) = none_if(Kind::NotFound, opened)? else {
        return Ok(None);
    };
    let stored = read_body(blob.body, KEY_OBJECT_BYTES_MAX).await?;
    stored.map(Some).ok_or_else(|| unusable("is damaged"))
}

async fn write(bucket: &dyn ObjectStore, name: &str, bytes: Bytes, mode: PutMode) -> Result<()> {
    let (body, durability) = (stream::iter([Ok(bytes)]).boxed(), Durability::Sync);
    let (name, options) = (ObjectKey::new(name)?, PutOptions { mode, durability });
    bucket.put(&name, body, options).await.map(drop)
}

fn unusable(problem: &str) -> Error {
    Error::conflict(format!(
        "the data key of this encrypted prefix or folder {problem}; restore the object {KEY} from a \
         copy or an earlier object version"
    ))
}
