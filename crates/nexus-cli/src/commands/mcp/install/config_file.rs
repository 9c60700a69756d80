//! Reads and atomically replaces the configuration file of another program.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use nexus_client::{Error, Result};

use crate::io::io_error;
use crate::os;

/// Follows all symbolic links, even to a file that does not exist yet, so that no link is replaced.
pub(super) fn resolve(file: &Path) -> Result<PathBuf> {
    let found = std::path::absolute(file).and_then(|file| follow(&file));
    found.map_err(|why| unreadable(&why).with("file", file.display()))
}

/// Returns the text that `edit` makes of the file's text. A missing file counts as empty.
pub(super) fn edited(file: &Path, edit: &dyn Fn(&str) -> Result<String>) -> Result<String> {
    let text = read(file).and_then(|text| edit(&text));
    text.map_err(|error| error.with("file", file.display()))
}

/// Replaces the file with its edited text, and keeps its mode and owner.
pub(super) fn change(file: &Path, edit: &dyn Fn(&str) -> Result<String>) -> Result<()> {
    replace(file, &edited(file, edit)?).map_err(|why| {
        io_error("could not write the configuration file", &why).with("file", file.display())
    })
}

fn follow(path: &Path) -> io::Result<PathBuf> {
    match (path.canonicalize(), path.parent(), path.file_name()) {
        (Err(why), Some(parent), Some(name)) if why.kind() == ErrorKind::NotFound => {
            match path.read_link() {
                Ok(target) => follow(&parent.join(target)),
                Err(_) => Ok(follow(parent)?.join(name)),
            }
        }
        (found, ..) => found,
    }
}

pub(super) fn read(file: &Path) -> Result<String> {
    let problem = match fs::metadata(file) {
        Err(why) if why.kind() == ErrorKind::NotFound => return Ok(String::new()),
        Ok(found) if !found.is_file() => "this is not a regular file; name one with --file",
        Ok(found) if found.permissions().readonly() => {
            "the configuration file is read-only; make it writable, or name another with --file"
        }
        _ => match String::from_utf8(fs::read(file).map_err(|why| unreadable(&why))?) {
            Ok(text) => return Ok(text),
            Err(_) => "the configuration file is not UTF-8 text; save it as UTF-8",
        },
    };
    Err(Error::invalid(problem))
}

fn replace(file: &Path, text: &str) -> io::Result<()> {
    let folder = file.parent().unwrap_or(file);
    fs::create_dir_all(folder)?;
    let mut draft = os::draft_like(file, folder)?;
    draft.write_all(text.as_bytes())?;
    draft.as_file().sync_all()?;
    draft.persist(file)?;
    os::sync_folder(folder)
}

fn unreadable(why: &io::Error) -> Error {
    io_error("could not read the configuration file", why)
}
