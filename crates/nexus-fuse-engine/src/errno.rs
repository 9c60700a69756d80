//! Maps Nexus errors to Linux error numbers. All FUSE replies use this table.

use fuser::Errno;
use nexus_kernel::{Error, Kind};

/// Returns the error number for `error`. Where Linux has several numbers for one error kind, the
/// error's facts select the number.
pub(crate) fn errno(error: &Error) -> Errno {
    let has = |fact| error.fact(fact).is_some();
    match error.kind() {
        Kind::NotFound if has("key") => Errno::ENODATA,
        // The inode is gone, but the name may exist. `ESTALE` makes the kernel resolve the path
        // again (`retry_estale` in `fs/namei.c`) and find the replacement.
        Kind::NotFound if has("ino") => Errno::ESTALE,
        Kind::NotFound => Errno::ENOENT,
        Kind::AlreadyExists => Errno::EEXIST,
        Kind::WrongType if error.fact("expected") == Some("file") => Errno::EISDIR,
        Kind::WrongType => Errno::ENOTDIR,
        Kind::NotEmpty => Errno::ENOTEMPTY,
        Kind::InvalidArgument => Errno::EINVAL,
        Kind::PermissionDenied if has("read_only") => Errno::EROFS,
        Kind::Unauthenticated | Kind::PermissionDenied => Errno::EACCES,
        Kind::Conflict if has("locked") => Errno::EAGAIN,
        Kind::Conflict if has("deadlock") => Errno::EDEADLK,
        Kind::Conflict if has("busy") => Errno::EBUSY,
        Kind::Conflict => Errno::ESTALE,
        Kind::LimitExceeded if has("needed_memory") => Errno::ENOMEM,
        Kind::LimitExceeded if has("loop") => Errno::ELOOP,
        Kind::LimitExceeded if has("locks_max") => Errno::ENOLCK,
        Kind::LimitExceeded if has("names_max") => Errno::EMLINK,
        Kind::LimitExceeded if has("size") || has("bytes_max") => Errno::EFBIG,
        Kind::LimitExceeded if has("bytes") || has("levels") => Errno::ENAMETOOLONG,
        Kind::LimitExceeded
            if ["quota_files", "quota_bytes", "quota_size_max"]
                .into_iter()
                .any(has) =>
        {
            Errno::EDQUOT
        }
        Kind::LimitExceeded => Errno::ENOSPC,
        Kind::Unsupported if has("read_only") => Errno::EROFS,
        // On `EXDEV`, tools such as `mv` copy the file and remove the original.
        Kind::Unsupported if has("store") || has("zone_mount") => Errno::EXDEV,
        Kind::Unsupported => Errno::EOPNOTSUPP,
        Kind::Unavailable | Kind::Corrupt => Errno::EIO,
    }
}

#[cfg(test)]
mod tests;
