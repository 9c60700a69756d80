//! Decides whether a pending memory may be approved, and which text the approval is about.

use nexus_api::{MemoryState, UpdateMemory};
use nexus_documents::Format;
use nexus_fs::Session;
use nexus_kernel::{Error, Result};

use super::living;
use crate::files::{self, BYTES_MAX, if_accessible};
use crate::note::{Facts, Note};

/// The number of versions that are searched for a change of a pending memory's text.
const VERSIONS_MAX: usize = 100;

pub(super) fn is_pending(note: &Note) -> bool {
    Facts::of(&note.front).is_ok_and(|it| it.state == MemoryState::Pending)
}

pub(super) fn changed_since_review() -> Error {
    Error::conflict("the memory has changed since it was reviewed; read it again")
}

/// Returns the only text to which an approval or a conditional update applies. The history is
/// checked after the read, so it includes whoever wrote that text.
pub(super) async fn reviewed_text(files: &Session, ask: &UpdateMemory) -> Result<String> {
    let (text, stat) = files::read(files, &ask.path).await?;
    if ask.if_match.is_some() && ask.if_match != stat.etag.map(|etag| etag.to_string()) {
        return Err(changed_since_review().with("path", &ask.path));
    }
    let note = living(Some(&text), files.now())?;
    if is_pending(&note) && ask.state == Some(MemoryState::Active) {
        files.check_may_approve_file(&ask.path).await?;
        if ask.if_match.is_none() && may_be_unseen(files, &ask.path, &note.body).await? {
            return Err(Error::conflict(
                "the memory has changed since it became pending; review it, and approve it with \
                 its etag, as `nexus memories approve --if-match` does",
            )
            .with("path", &ask.path));
        }
    }
    Ok(text)
}

/// Returns whether somebody other than the caller replaced a pending text by `body`.
async fn may_be_unseen(files: &Session, path: &str, body: &str) -> Result<bool> {
    let versions = files.versions(path, VERSIONS_MAX, None).await?;
    let caller = files.context().principal.actor();
    let mut is_own = false;
    for version in &versions {
        // A program that saves a file may empty it first.
        if version.size == 0 || version.size > BYTES_MAX {
            continue;
        }
        let Some(read) = if_accessible(files.read_version(path, version.version).await)? else {
            return Ok(false);
        };
        let note = nexus_documents::text(Format::Plain, &read.bytes)
            .ok()
            .and_then(|text| Note::parse(&text).ok());
        match note.filter(is_pending) {
            None => return Ok(false),
            Some(note) if note.body.trim() != body.trim() => return Ok(!is_own),
            Some(_) => is_own = version.author == caller,
        }
    }
    Ok(versions.len() == VERSIONS_MAX)
}
