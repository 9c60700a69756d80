//! The profile that implements the memory tool on which Anthropic's models are trained. Its results
//! follow that tool's documentation:
//! <https://platform.claude.com/docs/en/agents-and-tools/tool-use/memory-tool>.
//!
//! `/memories` maps to `memories` in the directory that the caller's key is restricted to, so
//! agents with separate directories have separate memories.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use nexus_api::path::is_within;
use nexus_api::{FileKind, ListDirectory, ask};
use nexus_fs::compute_on_text;
use nexus_kernel::{Error, Kind, Result};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::answer::{Answer, Lines};
use crate::rewrite::{rewrite, whole};
use crate::text_file::{BYTE_ORDER_MARK, TextFile};
use crate::tools::read::image;
use crate::tools::{Call, tools};
use crate::{line_endings, paths};

tools! { TOOLS:
    memory, Replaces, memory, Ask:
        "Keep notes across conversations, as files below /memories. Check them before you \
         begin a task, and write down what you will need again.";
}

const ROOT: &str = "/memories";
/// The depth of a directory listing.
const LEVELS: usize = 2;
const LINES_MAX: usize = 999_999;
/// The maximum number of entries that are scanned to compute directory sizes.
const ENTRIES_MAX: usize = 100_000;

#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
enum Command {
    View,
    Create,
    StrReplace,
    Insert,
    Delete,
    Rename,
}

/// The arguments of all commands, in one object because some clients do not support union schemas.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct Ask {
    command: Command,
    /// For all commands except `rename`: the file or directory, at or below /memories.
    path: Option<String>,
    /// For `view` of a file: the first and last line to show; -1 means the last line.
    view_range: Option<[i64; 2]>,
    /// For `create`: the whole text.
    file_text: Option<String>,
    /// For `str_replace`: the text to replace, which must occur exactly once.
    old_str: Option<String>,
    /// For `str_replace`: the replacement; empty by default.
    new_str: Option<String>,
    /// For `insert`: the line to insert after; 0 inserts at the start.
    insert_line: Option<usize>,
    /// For `insert`: the text to insert.
    insert_text: Option<String>,
    /// For `rename`: the current path.
    old_path: Option<String>,
    /// For `rename`: the new path.
    new_path: Option<String>,
}

pub(crate) async fn memory(call: &Call<'_>, ask: Ask) -> Result<Answer> {
    if let Command::Rename = ask.command {
        let old = MemoryPath::new(call, given(ask.old_path, "old_path")?)?;
        let new = MemoryPath::new(call, given(ask.new_path, "new_path")?)?;
        return rename(call, &old, &new).await;
    }
    let place = MemoryPath::new(call, given(ask.path, "path")?)?;
    let text = match ask.command {
        Command::View => return view(call, &place, ask.view_range).await,
        Command::Create => create(call, &place, given(ask.file_text, "file_text")?).await,
        Command::StrReplace => {
            let old = given(ask.old_str, "old_str")?;
            replace(call, &place, &old, &ask.new_str.unwrap_or_default()).await
        }
        Command::Insert => {
            let line = given(ask.insert_line, "insert_line")?;
            insert(call, &place, line, &given(ask.insert_text, "insert_text")?).await
        }
        Command::Delete | Command::Rename => delete(call, &place).await,
    };
    text.map(Answer::Text)
}

fn given<T>(argument: Option<T>, name: &str) -> Result<T> {
    argument.ok_or_else(|| Error::invalid(format!("this command needs `{name}`")))
}

/// A path as the model wrote it, and the path in the zone that it maps to.
struct MemoryPath {
    requested: String,
    path: String,
}

impl MemoryPath {
    fn new(call: &Call<'_>, requested: String) -> Result<Self> {
        let below = paths::absolute(&requested, "/");
        if !requested.starts_with('/') || !is_within(&below, ROOT) {
            return Err(Error::denied(format!(
                "Path must start with {ROOT}, got: {requested}"
            )));
        }
        let home = paths::home(&call.files).trim_end_matches('/');
        let path = call.path(&format!("{home}{below}"))?;
        Ok(Self { requested, path })
    }

    fn is_root(&self) -> bool {
        paths::absolute(&self.requested, "/") == ROOT
    }

    /// Replaces a `NotFound` or `WrongType` error with the memory tool's message for a missing
    /// path.
    fn missing(&self, error: Error, message: impl Fn(&str) -> String) -> Error {
        match error.kind() {
            Kind::NotFound | Kind::WrongType => Error::not_found(message(&self.requested)),
            _ => error,
        }
    }
}

fn no_such_path(path: &str) -> String {
    format!("Error: The path {path} does not exist")
}

fn no_valid_path(path: &str) -> String {
    format!("The path {path} does not exist. Please provide a valid path.")
}

async fn view(call: &Call<'_>, place: &MemoryPath, range: Option<[i64; 2]>) -> Result<Answer> {
    match call.files.stat(&place.path).await {
        Ok(stat) if stat.is_dir() => return directory(call, place).await,
        // No memory has been written yet.
        Err(error) if error.kind() == Kind::NotFound && place.is_root() => {
            return Ok(Answer::Text(listing(&place.requested, &BTreeMap::new())));
        }
        Err(error) => return Err(place.missing(error, no_valid_path)),
        Ok(_) => {}
    }
    let (bytes, _) = whole(call, &place.path).await?;
    if let Some(mime) = image(&bytes) {
        return Ok(Answer::Image { mime, bytes });
    }
    let file = TextFile::decode(&call.files, &place.path, &bytes, None).await?;
    let doubt = file.as_ref().and_then(TextFile::note);
    let requested = place.requested.clone();
    let show = compute_on_text(bytes.len(), move || {
        let text = file.map_or_else(|| nexus_text::decode_lossy(&bytes).into(), |it| it.text);
        numbered_range(&text, &requested, range, doubt)
    });
    show.await?
}

/// Shows a range of a file's lines. `doubt` is a note about its encoding.
fn numbered_range(
    text: &str,
    path: &str,
    range: Option<[i64; 2]>,
    doubt: Option<String>,
) -> Result<Answer> {
    let all: Vec<&str> = text.split('\n').collect();
    if all.len() > LINES_MAX {
        return Err(Error::limit(format!(
            "File {path} exceeds maximum line limit of 999,999 lines."
        )));
    }
    let [first, last] = range.unwrap_or([1, -1]);
    let first = usize::try_from(first).unwrap_or(1).max(1);
    let last = usize::try_from(last).unwrap_or(all.len()).min(all.len());
    let mut lines = Lines::default();
    lines.add(&format!("Here's the content of {path} with line numbers:"));
    for number in first..=last {
        if !lines.add(&numbered(number, all[number - 1])) {
            let note =
                format!("[the file continues; view the rest with view_range [{number}, -1]]");
            return Ok(lines.and(&note));
        }
    }
    Ok(lines.and(&doubt.map(|it| format!("[{it}]")).unwrap_or_default()))
}

fn numbered(number: usize, line: &str) -> String {
    format!("{number:>6}\t{line}")
}

async fn directory(call: &Call<'_>, place: &MemoryPath) -> Result<Answer> {
    let (mut sizes, mut seen) = (BTreeMap::new(), 0);
    let mut entries = call.files.entries(ask!(ListDirectory {
        path: place.path.clone(),
        recursive: true,
        details: true,
    }));
    while let Some(entry) = entries.try_next().await? {
        seen += 1;
        if seen > ENTRIES_MAX {
            let message = "the directory has too many entries to list; view a subdirectory";
            return Err(Error::limit(message));
        }
        let below = entry.path[place.path.len()..].trim_start_matches('/');
        let names: Vec<&str> = below.split('/').collect();
        let is_hidden = |name: &&str| name.starts_with('.') || *name == "node_modules";
        if names.iter().any(is_hidden) {
            continue;
        }
        let is_directory = entry.kind == FileKind::Directory;
        let size = entry.stat.as_ref().map_or(0, |stat| stat.size);
        // Deeper entries add to the sizes of the listed directories above them.
        for level in 0..=names.len().min(LEVELS) {
            let is_above = level < names.len() || is_directory;
            let end = if is_above && level > 0 { "/" } else { "" };
            *sizes.entry(names[..level].join("/") + end).or_default() += size;
        }
    }
    Ok(Answer::Text(listing(&place.requested, &sizes)))
}

/// Formats a listing. `sizes` is keyed by relative path, and the empty path is the directory
/// itself.
fn listing(directory: &str, sizes: &BTreeMap<String, u64>) -> String {
    let own = sizes.get("").copied().unwrap_or_default();
    let mut text = format!(
        "Here're the files and directories up to 2 levels deep in {directory}, excluding hidden items and \
         node_modules:\n{}\t{directory}",
        readable(own)
    );
    let directory = directory.trim_end_matches('/');
    for (below, size) in sizes.iter().filter(|(below, _)| !below.is_empty()) {
        text.push_str(&format!("\n{}\t{directory}/{below}", readable(*size)));
    }
    text
}

fn readable(size: u64) -> String {
    match size {
        0..1_024 => format!("{size}B"),
        1_024..1_048_576 => format!("{:.1}K", size as f64 / 1_024.0),
        1_048_576..1_073_741_824 => format!("{:.1}M", size as f64 / 1_048_576.0),
        _ => format!("{:.1}G", size as f64 / 1_073_741_824.0),
    }
}

async fn create(call: &Call<'_>, place: &MemoryPath, text: String) -> Result<String> {
    let written = call.files.create(&place.path, text).await;
    written.map_err(|error| match error.kind() {
        Kind::AlreadyExists => {
            Error::already_exists(format!("Error: File {} already exists", place.requested))
        }
        _ => error,
    })?;
    Ok(format!("File created successfully at: {}", place.requested))
}

async fn replace(call: &Call<'_>, place: &MemoryPath, old: &str, new: &str) -> Result<String> {
    let (path, old, new) = (place.requested.clone(), old.to_owned(), new.to_owned());
    let change = move |stored: &str| {
        // If the old text contains carriage returns, match it without normalising line endings.
        let is_verbatim = old.contains('\r');
        let text = match is_verbatim {
            true => stored.to_owned(),
            false => stored.replace("\r\n", "\n"),
        };
        let found = lines_of_matches(&text, &old);
        let [line] = found[..] else {
            let lines: Vec<String> = found.iter().map(usize::to_string).collect();
            let problem = match lines.is_empty() {
                true => format!("old_str `{old}` did not appear verbatim in {path}."),
                false => format!(
                    "Multiple occurrences of old_str `{old}` in lines: {}. Please ensure it is unique",
                    lines.join(", ")
                ),
            };
            // The first message continues the sentence after a comma, and the second is a sentence
            // of its own.
            let joint = if lines.is_empty() { ", " } else { ". " };
            let problem = format!("No replacement was performed{joint}{problem}");
            return Err(Error::conflict(problem));
        };
        let changed = match is_verbatim {
            true => text.replacen(&old, &new, 1).replace("\r\n", "\n"),
            false => text.replacen(&old, &new.replace("\r\n", "\n"), 1),
        };
        let snippet = around(&changed, line);
        Ok((line_endings::restore(stored, &changed), snippet))
    };
    let snippet = rewrite(call, &place.path, change).await;
    let snippet = snippet
        .map_err(|error| place.missing(error, |path| format!("Error: {}", no_valid_path(path))))?;
    Ok(format!(
        "The memory file has been edited. Here is the snippet showing the change (with line numbers):\n{snippet}"
    ))
}

/// Returns the number of the line on which each occurrence of `wanted` begins.
fn lines_of_matches(text: &str, wanted: &str) -> Vec<usize> {
    let (mut counted, mut line) = (0, 1);
    let lines = text.match_indices(wanted).map(|(at, _)| {
        line += text[counted..at].matches('\n').count();
        counted = at;
        line
    });
    lines.collect()
}

/// Returns a line with two lines of context on each side, all numbered.
fn around(text: &str, line: usize) -> String {
    let lines = text.split('\n').enumerate();
    let near = lines
        .skip(line.saturating_sub(3))
        .take_while(|(index, _)| *index < line + 2);
    let near = near.map(|(index, text)| numbered(index + 1, text));
    near.collect::<Vec<_>>().join("\n")
}

async fn insert(call: &Call<'_>, place: &MemoryPath, line: usize, text: &str) -> Result<String> {
    let (path, text) = (place.requested.clone(), text.replace("\r\n", "\n"));
    let change = move |stored: &str| {
        // A byte order mark stays at the beginning.
        let body = stored.trim_start_matches(BYTE_ORDER_MARK);
        let mark = &stored[..stored.len() - body.len()];
        let old = body.replace("\r\n", "\n");
        let mut lines: Vec<&str> = old.split_terminator('\n').collect();
        if line > lines.len() {
            return Err(Error::invalid(format!(
                "Error: Invalid `insert_line` parameter: {line}. It should be within the range of lines of the \
                 file: [0, {}]",
                lines.len()
            )));
        }
        lines.insert(line, text.trim_end_matches('\n'));
        let new = line_endings::restore(body, &(lines.join("\n") + "\n"));
        let said = format!("The file {path} has been edited.");
        Ok((format!("{mark}{new}"), said))
    };
    let inserted = rewrite(call, &place.path, change).await;
    inserted.map_err(|error| place.missing(error, no_such_path))
}

async fn delete(call: &Call<'_>, place: &MemoryPath) -> Result<String> {
    if place.is_root() {
        return Err(Error::denied(format!(
            "Error: {ROOT} itself cannot be deleted; delete its contents instead"
        )));
    }
    let removed = call.files.remove(&place.path, true).await;
    removed.map_err(|error| place.missing(error, no_such_path))?;
    Ok(format!("Successfully deleted {}", place.requested))
}

async fn rename(call: &Call<'_>, old: &MemoryPath, new: &MemoryPath) -> Result<Answer> {
    if old.is_root() {
        return Err(Error::denied(format!(
            "Error: {ROOT} itself cannot be renamed"
        )));
    }
    let renamed = call.files.rename(&old.path, &new.path, true).await;
    renamed.map_err(|error| match error.kind() {
        Kind::AlreadyExists => Error::already_exists(format!(
            "Error: The destination {} already exists",
            new.requested
        )),
        _ => old.missing(error, no_such_path),
    })?;
    Ok(Answer::Text(format!(
        "Successfully renamed {} to {}",
        old.requested, new.requested
    )))
}
