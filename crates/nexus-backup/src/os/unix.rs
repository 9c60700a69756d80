//! Private files and durable folders on Unix. The command line uses these functions too.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// Creates a folder and its missing ancestors, which only their owner can access.
pub fn create_private_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Opens a file with `options`. If it is missing, it is created so that only its owner can access it.
pub fn open_private(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    options.create(true).mode(0o600).open(path)
}

/// Takes all access to the file at `path`, which is open as `file`, from other users.
pub fn make_private(file: &File, _path: &Path) -> io::Result<()> {
    file.set_permissions(PermissionsExt::from_mode(0o600))
}

/// Returns whether no other user can access the file.
pub fn is_private(file: &File) -> io::Result<bool> {
    Ok(file.metadata()?.permissions().mode() & 0o077 == 0)
}

/// Makes the entries of a folder durable.
pub fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
