//! Tools that change files.

use nexus_api::{Changed, EditFile, ask};
use nexus_kernel::{Error, Kind, Result};
use nexus_types::Etag;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Call;
use crate::answer::Answer;
use crate::files::{etag_after, etag_of};
use crate::text_file::TextFile;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Write {
    /// The file. Missing directories are made.
    path: String,
    /// The whole new text.
    content: String,
    /// The etag of the content that this was made from, as `read` showed it. Not needed for a new file.
    based_on: Option<String>,
    /// Store the line ends as they are in `content`. Otherwise a file with CRLF line ends keeps them.
    #[serde(default)]
    exact_line_ends: bool,
}

pub(crate) async fn write(call: &Call<'_>, ask: Write) -> Result<Answer> {
    let path = call.path(&ask.path)?;
    let current = TextFile::read_if_exists(&call.files, &path).await?;
    let (current, base) = match (current, base_of(call, &path, ask.based_on.as_deref())?) {
        (Some(current), Some(base)) => (current, base),
        (Some(_), None) => return Err(unread(call, &path)),
        (None, Some(_)) => return Err(deleted(call, &path)),
        (None, None) => return create(call, &path, ask.content).await,
    };
    let (bytes, notes) = current.replacement(&ask.content, !ask.exact_line_ends);
    let written = call.files.merge(&path, bytes, base).await;
    let written = written.map_err(|error| {
        call.seen.is(&path, None);
        match error.kind() {
            Kind::NotFound => deleted(call, &path),
            _ => error,
        }
    })?;
    let revision = written.changed.revision;
    if written.merged {
        // The session does not know what the others have written.
        call.seen.is(&path, None);
        return Ok(Answer::Text(format!(
            "Written as revision {revision}.{notes} Others had changed the file since it was read, and their lines \
             are in it too: read it again before you write it whole."
        )));
    }
    let next = record_own_write(call, &path, &written.changed);
    Ok(Answer::Text(format!(
        "Written as revision {revision}.{notes}{next}"
    )))
}

/// The content that a write stands on: the one whose etag it names, or else the one that the session has read.
pub(crate) fn base_of(call: &Call<'_>, path: &str, named: Option<&str>) -> Result<Option<Etag>> {
    let Some(named) = named else {
        return Ok(call.seen.of(path));
    };
    let named = named.parse()?;
    if call.seen.accepts(path, named) {
        return Ok(Some(named));
    }
    let error = Error::conflict(
        "this session has not been shown all of the content with that etag: read the file first, to its end, and \
         use the etag that `read` shows; for a new file, name no etag",
    );
    Err(error.with("path", path))
}

/// Writes a file that is not there yet.
async fn create(call: &Call<'_>, path: &str, text: String) -> Result<Answer> {
    let changed = call.files.create(path, text).await;
    let changed = changed.map_err(|error| match error.kind() {
        Kind::AlreadyExists => unread(call, path),
        _ => error,
    })?;
    let next = record_own_write(call, path, &changed);
    Ok(Answer::Text(format!(
        "Created as revision {}.{next}",
        changed.revision
    )))
}

/// The model knows a content that it wrote itself. Without a session, returns a sentence with the etag of that content.
fn record_own_write(call: &Call<'_>, path: &str, changed: &Changed) -> String {
    let etag = etag_after(changed);
    call.seen.is(path, etag);
    let etag = etag.filter(|_| !call.has_session);
    etag.map(|etag| format!(" To write it again, pass etag {etag} as `based_on`."))
        .unwrap_or_default()
}

pub(crate) fn unread(call: &Call<'_>, path: &str) -> Error {
    let message = match call.has_session {
        true => {
            "the file exists, and this session has not been shown all of it: read the file first, to its end, or \
             change a part of it with `edit`"
        }
        false => {
            "the file exists, and without a session the server cannot know what you have read: pass the etag from \
             the last line of your `read` as `based_on` (in a batch, `if_match`), or read the file now to get one"
        }
    };
    Error::conflict(message).with("path", path)
}

fn deleted(call: &Call<'_>, path: &str) -> Error {
    call.seen.is(path, None);
    // Its kind brings a hint if only the spelling of the name is wrong.
    Error::not_found(
        "the file is not there; others may have deleted it since it was read; write it again without `based_on` to \
         make it anew",
    )
    .with("path", path)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Edit {
    /// The file.
    path: String,
    /// The passage as it is in the file, without line numbers.
    old_string: String,
    /// What to put there.
    new_string: String,
    /// Replace it wherever it is.
    #[serde(default)]
    replace_all: bool,
}

pub(crate) async fn edit(call: &Call<'_>, ask: Edit) -> Result<Answer> {
    let path = call.path(&ask.path)?;
    // Refuses a document, of which the model has seen only a conversion.
    TextFile::read(&call.files, &path).await?;
    let edits = vec![nexus_api::Edit {
        old: ask.old_string,
        new: ask.new_string,
        all: ask.replace_all,
        hint_line: None,
    }];
    let known = call.seen.of(&path);
    let edit = |if_match: Option<Etag>| {
        call.files.call(ask!(EditFile {
            path: path.clone(),
            edits: edits.clone(),
            if_match: if_match.map(|etag| etag.to_string()),
        }))
    };
    let mut edited = edit(known).await;
    let mut is_known = known.is_some();
    if known.is_some() && matches!(&edited, Err(error) if error.kind() == Kind::Conflict) {
        // Others have changed the file since; the passage may still be there.
        edited = edit(None).await;
        is_known = false;
    }
    let edited = edited?;
    if !edited.applied {
        let problem = edited.problem.unwrap_or_default();
        return Err(Error::conflict(problem).with("path", &path));
    }
    let etag = etag_of(&edited.stat).filter(|_| is_known);
    call.seen.is(&path, etag);
    Ok(Answer::Text(match edited.revision {
        Some(revision) => format!("Edited as revision {revision}.\n{}", edited.diff),
        None => "The file says that already; nothing was changed.".to_owned(),
    }))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Move {
    /// The file or directory to move.
    from: String,
    /// Its new path. Missing directories are made.
    to: String,
}

pub(crate) async fn rename(call: &Call<'_>, ask: Move) -> Result<Answer> {
    let (from, to) = (call.path(&ask.from)?, call.path(&ask.to)?);
    let moved = call.files.rename(&from, &to, true).await?;
    call.seen.moved(&from, &to);
    let mut lines = vec![format!("Moved as revision {}.", moved.revision)];
    lines.extend(moved.warnings);
    Ok(Answer::Text(lines.join("\nWarning: ")))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Delete {
    /// The file or directory.
    path: String,
    /// Needed for a directory that is not empty.
    #[serde(default)]
    recursive: bool,
}

pub(crate) async fn delete(call: &Call<'_>, ask: Delete) -> Result<Answer> {
    let path = call.path(&ask.path)?;
    let revision = call.files.remove(&path, ask.recursive).await?;
    call.seen.is(&path, None);
    Ok(Answer::Text(format!(
        "Deleted as revision {revision}; undo with operation {revision} brings it back."
    )))
}
