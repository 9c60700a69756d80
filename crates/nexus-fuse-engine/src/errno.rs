//! What an error is called here: the one table.

use fuser::Errno;
use nexus_kernel::{Error, Kind};

/// The number for `error`. Kinds that Linux tells apart further go by the facts of the error.
pub(crate) fn errno(error: &Error) -> Errno {
    let has = |fact| error.fact(fact).is_some();
    match error.kind() {
        Kind::NotFound if has("key") => Errno::ENODATA,
        // An inode, not a name. The kernel walks the path once more then (`retry_estale` in
        // `fs/namei.c`), and finds what has taken the name.
        Kind::NotFound if has("ino") => Errno::ESTALE,
        Kind::NotFound => Errno::ENOENT,
        Kind::AlreadyExists => Errno::EEXIST,
        Kind::WrongType if error.fact("expected") == Some("file") => Errno::EISDIR,
        Kind::WrongType => Errno::ENOTDIR,
        Kind::NotEmpty => Errno::ENOTEMPTY,
        Kind::InvalidArgument => Errno::EINVAL,
        Kind::Unauthenticated | Kind::PermissionDenied => Errno::EACCES,
        Kind::Conflict if has("locked") => Errno::EAGAIN,
        Kind::Conflict if has("deadlock") => Errno::EDEADLK,
        Kind::Conflict => Errno::ESTALE,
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
        // Who moves something copies it then, and removes the original.
        Kind::Unsupported if has("store") => Errno::EXDEV,
        Kind::Unsupported => Errno::EOPNOTSUPP,
        Kind::Unavailable | Kind::Corrupt => Errno::EIO,
    }
}

#[cfg(test)]
mod tests;
