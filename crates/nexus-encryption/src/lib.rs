//! Master keys, and the encryption of buckets and backup folders. This crate is internal to Nexus.
#![deny(missing_docs)]

mod key_source;
mod master_keys;
mod store;

pub use key_source::KeySource;
pub use master_keys::{MasterKeys, fingerprint};
pub use store::{ENCRYPTED_ROOT, EncryptedStore, EncryptionConfig, check_not_encrypted};
