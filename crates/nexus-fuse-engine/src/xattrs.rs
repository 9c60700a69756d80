//! Exposes custom metadata as extended attributes in the `user` namespace.

use std::ffi::OsStr;

use bytes::Bytes;
use fuser::{Errno, INodeNo};
use nexus_types::{Ino, KeyPresence};
use rustix::fs::XattrFlags;

use crate::bridge::FuseResult;
use crate::facts;
use crate::mounted::Core;

const NAMESPACE: &str = "user.";
const NAME_BYTES_MAX: usize = 255;
/// The prefix of metadata keys that store tags. Tags have their own interface and are hidden here.
const TAG: &str = "tag:";

impl Core {
    pub(crate) async fn getxattr(&self, ino: INodeNo, name: &OsStr) -> FuseResult<Bytes> {
        let (ino, key) = (Ino(ino.0), key(name)?);
        if let Some(fact) = key.strip_prefix(facts::PREFIX) {
            return self.fact(ino, fact).await;
        }
        Ok(self.volume.metadata_value(ino, key).await?)
    }

    /// Returns the attribute names, each terminated by a NUL.
    pub(crate) async fn listxattr(&self, ino: INodeNo) -> FuseResult<Bytes> {
        let keys = self.volume.metadata_keys(Ino(ino.0)).await?;
        let names = keys
            .iter()
            .filter(|key| !key.starts_with(TAG) && !key.starts_with(facts::PREFIX))
            .filter(|key| NAMESPACE.len() + key.len() <= NAME_BYTES_MAX);
        let list: String = names.map(|key| format!("{NAMESPACE}{key}\0")).collect();
        Ok(list.into())
    }

    pub(crate) async fn setxattr(
        &self,
        ino: INodeNo,
        name: &OsStr,
        value: Bytes,
        flags: i32,
    ) -> FuseResult<()> {
        let flags = XattrFlags::from_bits_retain(flags.cast_unsigned());
        let must = if flags.contains(XattrFlags::CREATE) {
            KeyPresence::Absent
        } else if flags.contains(XattrFlags::REPLACE) {
            KeyPresence::Present
        } else {
            KeyPresence::Any
        };
        self.change_xattr(ino, name, Some(value), must).await
    }

    pub(crate) async fn removexattr(&self, ino: INodeNo, name: &OsStr) -> FuseResult<()> {
        self.change_xattr(ino, name, None, KeyPresence::Present)
            .await
    }

    async fn change_xattr(
        &self,
        ino: INodeNo,
        name: &OsStr,
        value: Option<Bytes>,
        must: KeyPresence,
    ) -> FuseResult<()> {
        self.check_writable()?;
        let (ino, key) = (Ino(ino.0), key(name)?);
        if key.starts_with(facts::PREFIX) {
            return Err(Errno::EPERM.into());
        }
        let set = self.volume.set_metadata_value(ino, key, value, must);
        Ok(set.await?)
    }
}

/// Returns the metadata key for an attribute name.
fn key(name: &OsStr) -> FuseResult<&str> {
    let key = name.to_str().and_then(|name| name.strip_prefix(NAMESPACE));
    match key {
        Some(key) if !key.is_empty() && !key.starts_with(TAG) => Ok(key),
        // Access control lists, capabilities and security labels are not stored.
        _ => Err(Errno::EOPNOTSUPP.into()),
    }
}
