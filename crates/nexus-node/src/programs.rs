//! The other programs of Nexus that a node starts.

use std::path::PathBuf;

/// Beside this program, or on the PATH.
pub(crate) fn find(name: &str) -> Option<PathBuf> {
    let beside = std::env::current_exe()
        .ok()
        .map(|own| own.with_file_name(name));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).map(|folder| folder.join(name));
    std::path::absolute(beside.into_iter().chain(on_path).find(|it| it.is_file())?).ok()
}
