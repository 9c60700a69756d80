//! Reads and writes the configuration files of `nexus` in `~/.config/nexus`. That folder is hidden
//! from commands inside a run.

use std::fs::File;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use nexus_client::{Error, Result};

use crate::io::io_error;
use crate::os;

pub(crate) const BYTES_MAX: u64 = 1 << 20;

/// Returns the path of a configuration file, or `None` if the user has no home folder.
pub(crate) fn path(name: &str) -> Option<PathBuf> {
    let named = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from);
    let named = named.filter(|folder| folder.is_absolute());
    let folder = named.or_else(|| Some(std::env::home_dir()?.join(".config")))?;
    Some(folder.join("nexus").join(name))
}

/// Expands `~` and variables in a path from an option or the environment, if no shell has done so.
pub(crate) fn expand(path: &Path) -> Result<PathBuf> {
    let Some(text) = path.to_str().filter(|text| nexus_text::is_unexpanded(text)) else {
        return Ok(path.to_owned());
    };
    let expanded = nexus_text::expand_path(text, os::variable);
    expanded
        .map(PathBuf::from)
        .map_err(|why| Error::invalid(why.to_string()).with("file", text))
}

/// Returns a file's text and whether it is private, or `None` if the file does not exist.
pub(crate) fn read(path: &Path) -> Result<Option<(String, bool)>> {
    let failed =
        |why| io_error("could not read a configuration file", &why).with("file", path.display());
    let file = match File::open(path) {
        // This also covers a service that inherited another user's `HOME` and cannot access it.
        Err(_) if !path.exists() => return Ok(None),
        file => file.map_err(failed)?,
    };
    let is_private = os::is_private(&file).map_err(failed)?;
    let mut bytes = Vec::new();
    file.take(BYTES_MAX)
        .read_to_end(&mut bytes)
        .map_err(failed)?;
    let text = nexus_text::decode(&bytes).ok_or_else(|| {
        Error::invalid("the file is binary or uses a legacy code page; save it as UTF-8")
            .with("file", path.display())
    })?;
    Ok(Some((text, is_private)))
}

/// Atomically replaces a file with the text that `new` returns. Only the owner can access the file.
/// A lock on the folder keeps other commands from changing it at the same time.
pub(crate) fn change(name: &str, new: impl FnOnce(&Path) -> Result<String>) -> Result<PathBuf> {
    let path =
        path(name).ok_or_else(|| Error::invalid("this user has no home folder; set HOME"))?;
    let failed = |why| {
        io_error(
            "could not write a configuration file; set XDG_CONFIG_HOME to use another \
             folder",
            &why,
        )
        .with("file", path.display())
    };
    let folder = path.parent().unwrap_or(&path);
    let made = os::create_private_folder(folder);
    let held = made
        .and_then(|()| os::open_folder_lock(folder))
        .map_err(failed)?;
    // Some filesystems cannot lock a folder. On those, the later of two concurrent writes wins.
    let _ = held.lock();
    let text = new(&path)?;
    let written = os::private_draft(&tempfile::Builder::new(), folder).and_then(|mut draft| {
        draft.write_all(text.as_bytes())?;
        draft.as_file().sync_all()?;
        draft.persist(&path)?;
        os::sync_folder(folder)
    });
    written.map_err(failed)?;
    Ok(path)
}
