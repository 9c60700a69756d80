//! Reads the master keys, and keeps them for the buckets that are opened while the node runs.

use std::fmt;
use std::sync::Arc;

use nexus_kernel::{Error, Result};
use nexus_services::vault::MasterKeys;
use parking_lot::Mutex;

use super::{Config, StoreUri};

/// The master keys that were last read. The copies of a configuration share them.
#[derive(Clone, Default)]
pub(super) struct MasterKeyCache(Arc<Mutex<Option<MasterKeys>>>);

impl fmt::Debug for MasterKeyCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl Config {
    /// Reads the master keys from their source. Blocks while a command runs.
    pub fn read_master_keys(&self) -> Result<MasterKeys> {
        let keys = match &self.master_key {
            Some(source) => source.read()?.parse()?,
            None => MasterKeys::default(),
        };
        Ok(self.master_key_cache.0.lock().insert(keys).clone())
    }

    /// Returns the master keys, and reads them only if that has not been done.
    pub fn master_keys(&self) -> Result<MasterKeys> {
        let cached = self.master_key_cache.0.lock().clone();
        cached.map_or_else(|| self.read_master_keys(), Ok)
    }

    /// Checks the option `client_encryption`, and returns the URL without it, for the driver.
    pub fn check_encryption(&self, uri: &StoreUri) -> Result<StoreUri> {
        let message = match uri.split_encryption()? {
            (_, true) if !self.drivers.is_bucket(uri) => {
                "only a bucket can have the option client_encryption; remove the option, and \
                 encrypt the disk instead"
            }
            (_, true) if self.master_key.is_none() => {
                "the option client_encryption needs a master key; start the node with the setting \
                 `master_key`"
            }
            (plain, _) => return Ok(plain),
        };
        Err(Error::invalid(message).with("store", uri))
    }
}
