//! The filesystem profile's tools that list directories and report file metadata.

use std::cmp::Reverse;
use std::fmt::Write as _;

use futures::TryStreamExt;
use nexus_api::{DirEntry, FileKind, ListDirectory, ask};
use nexus_kernel::{Error, Result, Timestamp};
use rmcp::model::CallToolResult;
use serde::Deserialize;

use super::{OnePath, allowed_directories, as_nodejs_error, path, text_result};
use crate::tools::Call;

/// The maximum number of entries in one result.
pub(super) const ENTRIES_MAX: usize = 100_000;

/// The size of a small directory on disk. Directories are sorted among files as if they had this
/// size.
const DIRECTORY_BYTES: u64 = 4_096;

/// Lists a directory by name, and subtracts the number of entries from the remaining allowance,
/// `left`.
pub(super) async fn entries(
    call: &Call<'_>,
    path: &str,
    left: &mut usize,
) -> Result<Vec<DirEntry>> {
    let listing = ask!(ListDirectory {
        path: path.into(),
        details: true
    });
    let found = call.files.entries(listing);
    let mut found = found.map_err(|error| as_nodejs_error(error, "scandir", path));
    let mut entries = Vec::new();
    while let Some(entry) = found.try_next().await? {
        *left = left.checked_sub(1).ok_or_else(|| {
            Error::limit("the directory has too many entries for one result; choose a subdirectory")
                .with("path", path)
                .with("entries_max", ENTRIES_MAX)
        })?;
        entries.push(entry);
    }
    Ok(entries)
}

pub(super) async fn names(call: &Call<'_>, ask: OnePath) -> Result<CallToolResult> {
    let entries = entries(call, &path(call, &ask.path)?, &mut ENTRIES_MAX.clone()).await?;
    let lines = entries
        .iter()
        .map(|entry| format!("{} {}", mark(entry), entry.name()));
    Ok(text_result(lines.collect::<Vec<_>>().join("\n")))
}

fn mark(entry: &DirEntry) -> &'static str {
    match entry.kind {
        FileKind::Directory => "[DIR]",
        _ => "[FILE]",
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Sizes {
    path: String,
    #[serde(default)]
    sort_by: SortBy,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum SortBy {
    #[default]
    Name,
    Size,
}

pub(super) async fn sizes(call: &Call<'_>, ask: Sizes) -> Result<CallToolResult> {
    let found = entries(call, &path(call, &ask.path)?, &mut ENTRIES_MAX.clone()).await?;
    let mut entries = Vec::with_capacity(found.len());
    for entry in found {
        let size = match entry.kind {
            // A symbolic link is shown with the size of its target.
            FileKind::Symlink => call.files.stat(&entry.path).await.ok(),
            _ => entry.stat.clone(),
        };
        entries.push((size.map_or(0, |stat| stat.size), entry));
    }
    match ask.sort_by {
        SortBy::Name => entries.sort_by_cached_key(|(_, entry)| alphabetic(entry.name())),
        SortBy::Size => entries.sort_by_key(|(size, entry)| match entry.kind {
            FileKind::Directory => Reverse(DIRECTORY_BYTES),
            _ => Reverse(*size),
        }),
    }
    let (mut text, mut directories, mut sum) = (String::new(), 0, 0);
    for (size, entry) in &entries {
        let mut shown = String::new();
        if entry.kind == FileKind::Directory {
            directories += 1;
        } else {
            sum += size;
            shown = format!("{:>10}", readable(*size));
        }
        _ = writeln!(text, "{} {:<30} {shown}", mark(entry), entry.name());
    }
    let files = entries.len() - directories;
    _ = write!(text, "\nTotal: {files} files, {directories} directories");
    _ = write!(text, "\nCombined size: {}", readable(sum));
    Ok(text_result(text))
}

/// Returns a sort key for English collation: punctuation, then digits, then letters, with lower
/// case before upper case for the same letters.
fn alphabetic(name: &str) -> (Vec<u32>, Vec<bool>) {
    const FIRST: &str = " _-,;:!?.'\"()[]{}@*/\\&#%`^+<=>|~$0123456789";
    let rank = |c: char| match FIRST.chars().position(|first| first == c) {
        Some(position) => position as u32,
        None => 0x100 + u32::from(c.to_lowercase().next().unwrap_or(c)),
    };
    let ranks = name.chars().map(rank).collect();
    (ranks, name.chars().map(char::is_uppercase).collect())
}

fn readable(size: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KB", "MB", "GB", "TB"];
    let unit = (size.checked_ilog2().unwrap_or(0) / 10) as usize;
    let unit = unit.min(UNITS.len() - 1);
    let divisor = (1_u64 << (10 * unit)) as f64;
    match unit {
        0 => format!("{size} B"),
        _ => format!("{:.2} {}", size as f64 / divisor, UNITS[unit]),
    }
}

pub(super) async fn info(call: &Call<'_>, ask: OnePath) -> Result<CallToolResult> {
    let path = path(call, &ask.path)?;
    let stat = call.files.stat(&path).await;
    let stat = stat.map_err(|error| as_nodejs_error(error, "stat", &path))?;
    let is_directory = stat.is_dir();
    let lines = [
        ("size", stat.size.to_string()),
        ("created", date(stat.created)),
        ("modified", date(stat.modified)),
        ("accessed", date(stat.accessed)),
        ("isDirectory", is_directory.to_string()),
        ("isFile", (!is_directory).to_string()),
        ("permissions", format!("{:03o}", stat.mode & 0o777)),
    ];
    let lines = lines.map(|(name, value)| format!("{name}: {value}"));
    Ok(text_result(lines.join("\n")))
}

/// Formats a time as JavaScript prints a `Date`.
fn date(time: Timestamp) -> String {
    let time = jiff::Timestamp::from_nanosecond(i128::from(time.0)).unwrap_or_default();
    let format = "%a %b %d %Y %H:%M:%S GMT+0000 (Coordinated Universal Time)";
    time.strftime(format).to_string()
}

#[derive(Deserialize)]
pub(super) struct Allowed {}

pub(super) async fn allowed(call: &Call<'_>, _: Allowed) -> Result<CallToolResult> {
    let all = allowed_directories(call).join("\n");
    Ok(text_result(format!("Allowed directories:\n{all}")))
}
