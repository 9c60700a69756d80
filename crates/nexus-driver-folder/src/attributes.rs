//! Preservation of a file's owner, permissions and extended attributes when it is replaced.

use std::fs::File;

use rustix::fs::{Gid, Mode, Uid};
use rustix::io::{Errno, Result};

/// Attributes that describe the old content and are therefore not copied. An ordinary write
/// invalidates them too.
const CONTENT_ATTRIBUTES: [&[u8]; 3] = [b"security.capability", b"security.ima", b"security.evm"];

/// The mode bits that are copied to the new file. Setuid and setgid are not, because an ordinary
/// write clears them too.
pub(crate) const PERMISSIONS: Mode = Mode::from_raw_mode(0o777);

/// Copies the owner, the extended attributes (including the ACL) and the permissions from `old` to
/// `new`.
pub(crate) fn keep(old: &File, new: &File) -> Result<()> {
    let (was, is) = (rustix::fs::fstat(old)?, rustix::fs::fstat(new)?);
    if (was.st_uid, was.st_gid) != (is.st_uid, is.st_gid) {
        let (owner, group) = (Uid::from_raw(was.st_uid), Gid::from_raw(was.st_gid));
        rustix::fs::fchown(new, Some(owner), Some(group))?;
    }
    for name in names(old)?.split(|byte| *byte == 0) {
        if name.is_empty() || CONTENT_ATTRIBUTES.contains(&name) {
            continue;
        }
        let value = value(old, name)?;
        // The system may already have set the same security label, and may forbid setting it
        // explicitly.
        if self::value(new, name).ok() != Some(value.clone()) {
            rustix::fs::fsetxattr(new, name, &value, rustix::fs::XattrFlags::empty())?;
        }
    }
    crate::os::copy_acl(old, new)?;
    // The mode is set last, because changing the owner or the ACL changes it.
    rustix::fs::fchmod(new, Mode::from_raw_mode(was.st_mode) & PERMISSIONS)
}

/// Returns the names of all extended attributes, each followed by a zero byte.
fn names(file: &File) -> Result<Vec<u8>> {
    match grown(|buffer| rustix::fs::flistxattr(file, buffer)) {
        Err(Errno::NOTSUP) => Ok(Vec::new()),
        names => names,
    }
}

fn value(file: &File, name: &[u8]) -> Result<Vec<u8>> {
    grown(|buffer| rustix::fs::fgetxattr(file, name, buffer))
}

/// Calls `read` with a large enough buffer and returns the bytes. Linux limits the list of names
/// and each value to 64 KiB (`XATTR_LIST_MAX` and `XATTR_SIZE_MAX`).
fn grown(read: impl Fn(&mut [u8]) -> Result<usize>) -> Result<Vec<u8>> {
    let mut buffer = vec![0; 1 << 10];
    let length = match read(&mut buffer) {
        Err(Errno::RANGE) => {
            buffer = vec![0; 64 << 10];
            read(&mut buffer)?
        }
        length => length?,
    };
    buffer.truncate(length);
    Ok(buffer)
}
