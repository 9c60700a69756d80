//! Tools that change files.

use nexus_fs::{
    At, EditOptions, Etag, MoveOptions, Precondition, RemoveOptions, Replace, WriteOptions, edit,
};
use nexus_kernel::{Error, Kind, Result};
use schemars::JsonSchema;
use serde::Deserialize;

use super::Call;
use crate::answer::Answer;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Write {
    /// Absolute path. Missing directories are made.
    path: String,
    /// The whole new text.
    content: String,
    /// The etag of the content that this was made from, as `read` shows it. What this session has read
    /// is known.
    based_on: Option<String>,
}

pub(crate) async fn write(call: &Call<'_>, ask: Write) -> Result<Answer> {
    let named: Option<Etag> = ask.based_on.as_deref().map(str::parse).transpose()?;
    let options = WriteOptions {
        parents: true,
        ..WriteOptions::default()
    };
    let text = ask.content.into();
    let Some(base) = named.or_else(|| call.seen.of(&ask.path)) else {
        return create(call, &ask.path, text, options).await;
    };
    let written = call
        .files
        .write_based_on(&ask.path, text, base, options)
        .await;
    let written = written.map_err(|error| {
        call.seen.is(&ask.path, None);
        match error.kind() {
            Kind::NotFound => Error::conflict(
                "others have deleted the file since it was read; write it again to make it anew",
            )
            .with("path", &ask.path),
            _ => error,
        }
    })?;
    let revision = written.changed.revision;
    if written.merged {
        // The session does not know what the others have written.
        call.seen.is(&ask.path, None);
        return Ok(Answer::Text(format!(
            "Written as revision {revision}. Others had changed the file since it was read, and their lines \
             are in it too: read it again before you write it whole."
        )));
    }
    call.seen
        .is(&ask.path, written.changed.stat.and_then(|stat| stat.etag));
    Ok(Answer::Text(format!("Written as revision {revision}.")))
}

/// Writes a file that is not there yet.
async fn create(
    call: &Call<'_>,
    path: &str,
    text: bytes::Bytes,
    options: WriteOptions,
) -> Result<Answer> {
    let options = WriteOptions {
        precondition: Precondition::Absent,
        ..options
    };
    match call.files.write(path, text, options).await {
        Ok(changed) => {
            call.seen.is(path, changed.stat.and_then(|stat| stat.etag));
            Ok(Answer::Text(format!(
                "Created as revision {}.",
                changed.revision
            )))
        }
        Err(error) if error.kind() == Kind::AlreadyExists => {
            let error = Error::conflict(
                "the file exists, and it is not known what this text was made from: read the file first, \
                 or name its etag as `based_on` to replace it",
            );
            let current = call.files.stat(path, At::Latest).await?.etag;
            let error = error.with("path", path);
            Err(match current {
                Some(current) => error.with("current_etag", current),
                None => error,
            })
        }
        Err(error) => Err(error),
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Edit {
    /// Absolute path.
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
    let edits = [edit::Edit {
        old: ask.old_string,
        new: ask.new_string,
        all: ask.replace_all,
        ..edit::Edit::default()
    }];
    let known = call.seen.of(&ask.path);
    let options = |if_match| EditOptions {
        if_match,
        ..EditOptions::default()
    };
    let mut edited = call.files.edit(&ask.path, &edits, options(known)).await;
    let mut is_known = known.is_some();
    if known.is_some() && matches!(&edited, Err(error) if error.kind() == Kind::Conflict) {
        // Others have changed the file since; the passage may still be there.
        edited = call.files.edit(&ask.path, &edits, options(None)).await;
        is_known = false;
    }
    let edited = edited?;
    if !edited.applied {
        let problem = edited.problem.unwrap_or_default();
        return Err(Error::conflict(problem).with("path", &ask.path));
    }
    call.seen
        .is(&ask.path, edited.stat.etag.filter(|_| is_known));
    Ok(Answer::Text(match edited.revision {
        Some(revision) => format!("Edited as revision {revision}.\n{}", edited.diff),
        None => "The file says that already; nothing was changed.".to_owned(),
    }))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Move {
    /// Absolute path of what is moved.
    from: String,
    /// Its new path. Missing directories are made.
    to: String,
}

pub(crate) async fn rename(call: &Call<'_>, ask: Move) -> Result<Answer> {
    let options = MoveOptions {
        replace: Replace::Refuse,
        parents: true,
        ..MoveOptions::default()
    };
    let moved = call.files.rename(&ask.from, &ask.to, options).await?;
    call.seen.moved(&ask.from, &ask.to);
    let mut lines = vec![format!("Moved as revision {}.", moved.revision)];
    lines.extend(moved.warnings);
    Ok(Answer::Text(lines.join("\nWarning: ")))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Delete {
    /// Absolute path.
    path: String,
    /// Needed for a directory that is not empty.
    #[serde(default)]
    recursive: bool,
}

pub(crate) async fn delete(call: &Call<'_>, ask: Delete) -> Result<Answer> {
    let options = RemoveOptions {
        recursive: ask.recursive,
        ..RemoveOptions::default()
    };
    let removed = match call.files.lstat(&ask.path, At::Latest).await?.is_dir() {
        true => call.files.rmdir(&ask.path, options).await?,
        false => call.files.remove(&ask.path, options).await?,
    };
    call.seen.is(&ask.path, None);
    let revision = removed.revision;
    Ok(Answer::Text(format!(
        "Deleted as revision {revision}; undo with operation {revision} brings it back."
    )))
}
