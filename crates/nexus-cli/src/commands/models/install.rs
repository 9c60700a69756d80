//! Assembles a model in a hidden folder, and renames that folder once every file is verified.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::path::Path;

use nexus_client::{Error, Result};

use super::catalog::{Model, Pinned, Source};
use super::download::{download, is_intact, local_error};
use crate::{os, report};

/// Installs a model as a subfolder of `all`. If that subfolder exists, it is only verified.
pub(super) async fn install(model: &Model, all: &Path) -> Result<()> {
    let failed = local_error(all);
    fs::create_dir_all(all).map_err(failed)?;
    let parent = os::open_folder_lock(all).map_err(failed)?;
    // Some filesystems cannot lock a folder. On those, a collision fails the check of the hashes.
    if let Err(TryLockError::WouldBlock) = parent.try_lock() {
        report::note("waiting for another installation into this folder");
        parent.lock().map_err(failed)?;
    }
    let folder = all.join(model.name);
    if fs::read_dir(&folder).is_ok_and(|mut entries| entries.next().is_some()) {
        return verify(model, &folder);
    }
    let draft = all.join(format!(".{}.part", model.name));
    fs::create_dir_all(&draft).map_err(failed)?;
    for (name, text) in model.written {
        store(text.as_bytes(), &draft.join(name)).map_err(failed)?;
    }
    match &model.source {
        Source::HuggingFace { repository, commit } => {
            let hub = std::env::var_os("HF_ENDPOINT").filter(|hub| !hub.is_empty());
            let hub = hub.unwrap_or_else(|| "https://huggingface.co".into());
            let hub = hub.to_string_lossy();
            let base = format!(
                "{}/{repository}/resolve/{commit}",
                hub.trim_end_matches('/')
            );
            for file in model.files {
                download(&format!("{base}/{}", file.from), file, &draft).await?;
            }
        }
        Source::Archive(archive) => {
            download(archive.from, archive, &draft).await?;
            unpack(archive, model.files, &draft).map_err(failed)?;
            verify(model, &draft)?;
        }
    }
    os::sync_folder(&draft)
        .and_then(|()| fs::rename(&draft, &folder))
        .and_then(|()| os::sync_folder(all))
        .map_err(local_error(&folder))
}

fn verify(model: &Model, folder: &Path) -> Result<()> {
    let differs = |name: &str| {
        Error::invalid(
            "the folder contains a damaged or different model; delete it, and install the model again",
        )
        .with("folder", folder.display())
        .with("file", name)
    };
    for file in model.files {
        if !is_intact(file, folder)? {
            return Err(differs(file.name));
        }
    }
    for (name, text) in model.written {
        if !fs::read(folder.join(name)).is_ok_and(|found| found == text.as_bytes()) {
            return Err(differs(name));
        }
    }
    Ok(())
}

/// Replaces a verified archive with the files that the model needs from it.
fn unpack(archive: &Pinned, files: &[Pinned], folder: &Path) -> io::Result<()> {
    let path = folder.join(archive.name);
    let mut archive = zip::ZipArchive::new(File::open(&path)?)?;
    for file in files {
        store(archive.by_name(file.from)?, &folder.join(file.name))?;
    }
    fs::remove_file(path)
}

fn store(mut content: impl Read, path: &Path) -> io::Result<()> {
    let mut file = File::create(path)?;
    io::copy(&mut content, &mut file)?;
    file.sync_all()
}
