//! Tests the mapping from errors to `errno` values.

use fuser::Errno;
use nexus_kernel::Error;

use super::errno;

#[test]
fn facts_tell_errors_of_one_kind_apart() {
    let limit = || Error::limit("");
    let table = [
        (
            Error::wrong_type("").with("expected", "file"),
            Errno::EISDIR,
        ),
        (
            Error::wrong_type("").with("expected", "directory"),
            Errno::ENOTDIR,
        ),
        (Error::not_found("").with("key", "k"), Errno::ENODATA),
        (Error::not_found("").with("ino", 7), Errno::ESTALE),
        (Error::not_found("").with("path", "/a"), Errno::ENOENT),
        (Error::conflict("").with("locked", true), Errno::EAGAIN),
        (Error::conflict("").with("deadlock", true), Errno::EDEADLK),
        (limit().with("locks_max", 65_536), Errno::ENOLCK),
        (limit().with("loop", true), Errno::ELOOP),
        (limit().with("names_max", 65_000), Errno::EMLINK),
        (limit().with("size", 1), Errno::EFBIG),
        (limit().with("bytes", 256), Errno::ENAMETOOLONG),
        (crate::volume::read_only(), Errno::EROFS),
        (limit().with("bytes kept free", 1), Errno::ENOSPC),
    ];
    for (error, expected) in table {
        assert_eq!(errno(&error).code(), expected.code(), "{error:?}");
    }
}
