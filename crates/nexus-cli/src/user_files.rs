//! The command's own files, in `~/.config/nexus`. Commands in a run do not see that folder.

use std::fs::{DirBuilder, File};
use std::io::{Read, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nexus_client::{Error, Result};

use crate::io::io_error;

const BYTES_MAX: u64 = 1 << 20;

/// Where one is; nowhere for a user without a home.
pub(crate) fn path(name: &str) -> Option<PathBuf> {
    let named = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from);
    let named = named.filter(|folder| folder.is_absolute());
    let folder = named.or_else(|| Some(std::env::home_dir()?.join(".config")))?;
    Some(folder.join("nexus").join(name))
}

/// Expands the path of a flag or variable, if no shell has done so.
pub(crate) fn expand(path: &Path) -> Result<PathBuf> {
    let Some(text) = path.to_str().filter(|text| nexus_text::is_unexpanded(text)) else {
        return Ok(path.to_owned());
    };
    let expanded = nexus_text::expand_path(text, |name| std::env::var_os(name));
    expanded
        .map(PathBuf::from)
        .map_err(|why| Error::invalid(why.to_string()).with("file", text))
}

/// Its text and permission bits, if it is there.
pub(crate) fn read(path: &Path) -> Result<Option<(String, u32)>> {
    let failed =
        |why| io_error("could not read a file of settings", &why).with("file", path.display());
    let file = match File::open(path) {
        // Also for a service that was left with the home of who started it.
        Err(_) if !path.exists() => return Ok(None),
        file => file.map_err(failed)?,
    };
    let mode = file.metadata().map_err(failed)?.permissions().mode();
    let mut bytes = Vec::new();
    file.take(BYTES_MAX)
        .read_to_end(&mut bytes)
        .map_err(failed)?;
    let text = nexus_text::decode(&bytes).ok_or_else(|| {
        Error::invalid("the file is in a code page, or no text; save it as UTF-8")
            .with("file", path.display())
    })?;
    Ok(Some((text, mode)))
}

/// Gives a file the text that `new` makes, whole or not at all, for its owner alone. No other
/// command changes it meanwhile.
pub(crate) fn change(name: &str, new: impl FnOnce(&Path) -> Result<String>) -> Result<PathBuf> {
    let path =
        path(name).ok_or_else(|| Error::invalid("this user has no home folder; set HOME"))?;
    let failed = |why| {
        io_error(
            "could not write a file of settings; XDG_CONFIG_HOME names another place",
            &why,
        )
        .with("file", path.display())
    };
    let folder = path.parent().unwrap_or(&path);
    let made = DirBuilder::new().recursive(true).mode(0o700).create(folder);
    let held = made.and_then(|()| File::open(folder)).map_err(failed)?;
    // Not every filesystem locks a folder; then the later of two at once counts.
    let _ = held.lock();
    let text = new(&path)?;
    let written = tempfile::NamedTempFile::new_in(folder).and_then(|mut draft| {
        draft.write_all(text.as_bytes())?;
        draft.as_file().sync_all()?;
        draft.persist(&path)?;
        held.sync_all()
    });
    written.map_err(failed)?;
    Ok(path)
}
