//! The memory tool that models of Anthropic are trained on, with the answers that its documentation gives:
//! <https://platform.claude.com/docs/en/agents-and-tools/tool-use/memory-tool>.
//!
//! `/memories` is the directory of that name where the caller's key is for, so agents with directories of their
//! own have memories of their own.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use nexus_api::path::is_within;
use nexus_api::{FileKind, ListDirectory, ask};
use nexus_kernel::{Error, Kind, Result};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::answer::{Answer, Lines};
use crate::rewrite::{rewrite, whole};
use crate::text_file::BYTE_ORDER_MARK;
use crate::tools::read::image;
use crate::tools::{Call, tools};
use crate::{line_ends, place};

tools! { TOOLS:
    memory, Replaces, memory, Ask:
        "Keep notes that outlast this conversation, as files below /memories. Look what is there before \
         you begin a task, and write down what you will need again.";
}

const ROOT: &str = "/memories";
/// Levels that a listing shows.
const LEVELS: usize = 2;
const LINES_MAX: usize = 999_999;
/// Most entries that are looked at for the sizes of directories.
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

/// One object for all commands, as not every program takes a choice of several.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct Ask {
    command: Command,
    /// The file or directory, for all commands but `rename`: /memories or below it.
    path: Option<String>,
    /// For `view` of a file: the first and last line to show; -1 is the end.
    view_range: Option<[i64; 2]>,
    /// For `create`: the whole text.
    file_text: Option<String>,
    /// For `str_replace`: the passage, which must be there once.
    old_str: Option<String>,
    /// For `str_replace`: what to put there; nothing if not given.
    new_str: Option<String>,
    /// For `insert`: the line after which the text comes; 0 is the beginning.
    insert_line: Option<usize>,
    /// For `insert`.
    insert_text: Option<String>,
    /// For `rename`.
    old_path: Option<String>,
    /// For `rename`.
    new_path: Option<String>,
}

pub(crate) async fn memory(call: &Call<'_>, ask: Ask) -> Result<Answer> {
    if let Command::Rename = ask.command {
        let old = Place::new(call, given(ask.old_path, "old_path")?)?;
        let new = Place::new(call, given(ask.new_path, "new_path")?)?;
        return rename(call, &old, &new).await;
    }
    let place = Place::new(call, given(ask.path, "path")?)?;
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

/// A path as the model writes it, and where that is.
struct Place {
    told: String,
    path: String,
}

impl Place {
    fn new(call: &Call<'_>, told: String) -> Result<Self> {
        let below = place::absolute(&told, "/");
        if !told.starts_with('/') || !is_within(&below, ROOT) {
            return Err(Error::denied(format!(
                "Path must start with {ROOT}, got: {told}"
            )));
        }
        let home = place::home(&call.files).trim_end_matches('/');
        let path = call.path(&format!("{home}{below}"))?;
        Ok(Self { told, path })
    }

    fn is_root(&self) -> bool {
        place::absolute(&self.told, "/") == ROOT
    }

    /// What is said where nothing is, or a directory where a file is meant.
    fn missing(&self, error: Error, message: impl Fn(&str) -> String) -> Error {
        match error.kind() {
            Kind::NotFound | Kind::WrongType => Error::not_found(message(&self.told)),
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

async fn view(call: &Call<'_>, place: &Place, range: Option<[i64; 2]>) -> Result<Answer> {
    match call.files.stat(&place.path).await {
        Ok(stat) if stat.is_dir() => return directory(call, place).await,
        // Nothing was written down yet.
        Err(error) if error.kind() == Kind::NotFound && place.is_root() => {
            return Ok(Answer::Text(listing(&place.told, &BTreeMap::new())));
        }
        Err(error) => return Err(place.missing(error, no_valid_path)),
        Ok(_) => {}
    }
    let (bytes, _) = whole(call, &place.path).await?;
    if let Some(mime) = image(&bytes) {
        return Ok(Answer::Image { mime, bytes });
    }
    let text = String::from_utf8_lossy(&bytes);
    let all: Vec<&str> = text.split('\n').collect();
    if all.len() > LINES_MAX {
        return Err(Error::limit(format!(
            "File {} exceeds maximum line limit of 999,999 lines.",
            place.told
        )));
    }
    let [first, last] = range.unwrap_or([1, -1]);
    let first = usize::try_from(first).unwrap_or(1).max(1);
    let last = usize::try_from(last).unwrap_or(all.len()).min(all.len());
    let mut lines = Lines::default();
    lines.add(&format!(
        "Here's the content of {} with line numbers:",
        place.told
    ));
    for number in first..=last {
        if !lines.add(&numbered(number, all[number - 1])) {
            let note = format!("[the file goes on; view it with view_range [{number}, -1]]");
            return Ok(lines.and(&note));
        }
    }
    Ok(lines.and(""))
}

fn numbered(number: usize, line: &str) -> String {
    format!("{number:>6}\t{line}")
}

async fn directory(call: &Call<'_>, place: &Place) -> Result<Answer> {
    let (mut sizes, mut seen) = (BTreeMap::new(), 0);
    let mut entries = call.files.entries(ask!(ListDirectory {
        path: place.path.clone(),
        recursive: true,
        details: true,
    }));
    while let Some(entry) = entries.try_next().await? {
        seen += 1;
        if seen > ENTRIES_MAX {
            let message = "too much is in there to list; view a directory below it";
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
        // What is deeper counts for the directories above it.
        for level in 0..=names.len().min(LEVELS) {
            let is_above = level < names.len() || is_directory;
            let end = if is_above && level > 0 { "/" } else { "" };
            *sizes.entry(names[..level].join("/") + end).or_default() += size;
        }
    }
    Ok(Answer::Text(listing(&place.told, &sizes)))
}

/// Sizes by the path below a directory, whose own is empty.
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

async fn create(call: &Call<'_>, place: &Place, text: String) -> Result<String> {
    let written = call.files.create(&place.path, text).await;
    written.map_err(|error| match error.kind() {
        Kind::AlreadyExists => {
            Error::already_exists(format!("Error: File {} already exists", place.told))
        }
        _ => error,
    })?;
    Ok(format!("File created successfully at: {}", place.told))
}

async fn replace(call: &Call<'_>, place: &Place, old: &str, new: &str) -> Result<String> {
    let path = &place.told;
    let change = |stored: &str| {
        // A passage that is quoted with carriage returns is looked for with them.
        let is_verbatim = old.contains('\r');
        let text = match is_verbatim {
            true => stored.to_owned(),
            false => stored.replace("\r\n", "\n"),
        };
        let found: Vec<usize> = text.match_indices(old).map(|(at, _)| at).collect();
        let line = |at: &usize| text[..*at].matches('\n').count() + 1;
        let [at] = found[..] else {
            let lines: Vec<String> = found.iter().map(|at| line(at).to_string()).collect();
            let problem = match lines.is_empty() {
                true => format!("old_str `{old}` did not appear verbatim in {path}."),
                false => format!(
                    "Multiple occurrences of old_str `{old}` in lines: {}. Please ensure it is unique",
                    lines.join(", ")
                ),
            };
            // The one sentence goes on after a comma, the other is by itself.
            let joint = if lines.is_empty() { ", " } else { ". " };
            let problem = format!("No replacement was performed{joint}{problem}");
            return Err(Error::conflict(problem));
        };
        let changed = match is_verbatim {
            true => text.replacen(old, new, 1).replace("\r\n", "\n"),
            false => text.replacen(old, &new.replace("\r\n", "\n"), 1),
        };
        let snippet = around(&changed, line(&at));
        Ok((line_ends::restore(stored, &changed), snippet))
    };
    let snippet = rewrite(call, &place.path, change).await;
    let snippet = snippet
        .map_err(|error| place.missing(error, |path| format!("Error: {}", no_valid_path(path))))?;
    Ok(format!(
        "The memory file has been edited. Here is the snippet showing the change (with line numbers):\n{snippet}"
    ))
}

/// A line with two before and after it.
fn around(text: &str, line: usize) -> String {
    let lines = text.split('\n').enumerate();
    let near = lines
        .skip(line.saturating_sub(3))
        .take_while(|(index, _)| *index < line + 2);
    let near = near.map(|(index, text)| numbered(index + 1, text));
    near.collect::<Vec<_>>().join("\n")
}

async fn insert(call: &Call<'_>, place: &Place, line: usize, text: &str) -> Result<String> {
    let text = text.replace("\r\n", "\n");
    let change = |stored: &str| {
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
        let new = line_ends::restore(body, &(lines.join("\n") + "\n"));
        Ok((format!("{mark}{new}"), ()))
    };
    let inserted = rewrite(call, &place.path, change).await;
    inserted.map_err(|error| place.missing(error, no_such_path))?;
    Ok(format!("The file {} has been edited.", place.told))
}

async fn delete(call: &Call<'_>, place: &Place) -> Result<String> {
    if place.is_root() {
        return Err(Error::denied(format!(
            "Error: {ROOT} itself cannot be deleted; delete what is in it"
        )));
    }
    let removed = call.files.remove(&place.path, true).await;
    removed.map_err(|error| place.missing(error, no_such_path))?;
    Ok(format!("Successfully deleted {}", place.told))
}

async fn rename(call: &Call<'_>, old: &Place, new: &Place) -> Result<Answer> {
    if old.is_root() {
        return Err(Error::denied(format!(
            "Error: {ROOT} itself cannot be renamed"
        )));
    }
    let renamed = call.files.rename(&old.path, &new.path, true).await;
    renamed.map_err(|error| match error.kind() {
        Kind::AlreadyExists => Error::already_exists(format!(
            "Error: The destination {} already exists",
            new.told
        )),
        _ => old.missing(error, no_such_path),
    })?;
    Ok(Answer::Text(format!(
        "Successfully renamed {} to {}",
        old.told, new.told
    )))
}
