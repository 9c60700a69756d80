//! Remembers what `nexus proposals show` has printed, so that a later command decides nothing else.
//!
//! The file has one line for each proposal, the latest first: its id, a space and a JSON object.

use std::collections::BTreeSet;
use std::path::Path;

use nexus_api::path::is_within;
use nexus_client::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::location::RemotePath;
use crate::user_files::{self, BYTES_MAX};

const FILE: &str = "reviewed";

/// The path and the digest of a change.
pub(super) type Change = (String, String);

/// Returns whether a path is at or below one of `chosen`. Without any, all paths are chosen.
pub(super) fn is_chosen(chosen: &[RemotePath], path: &str) -> bool {
    chosen.is_empty() || chosen.iter().any(|top| is_within(path, top.as_str()))
}

/// What was last shown of each path of a proposal. An earlier state does not count, because the
/// reviewer may have objected to it.
#[derive(Default, Deserialize, Serialize)]
pub(super) struct Seen {
    /// The version of the proposal when all of it was last shown.
    pub version: Option<String>,
    pub warnings: Vec<String>,
    pub changes: BTreeSet<Change>,
}

fn read(file: &Path) -> Result<String> {
    let text = user_files::read(file)?.map(|(text, _)| text);
    Ok(text.unwrap_or_default())
}

fn after_id<'a>(line: &'a str, id: &str) -> Option<&'a str> {
    line.strip_prefix(id)?.strip_prefix(' ')
}

impl Seen {
    /// A line that cannot be parsed counts as nothing seen.
    pub(super) fn of(id: &str) -> Result<Self> {
        let text = user_files::path(FILE).map(|it| read(&it)).transpose()?;
        let text = text.unwrap_or_default();
        let own = text.lines().find_map(|line| after_id(line, id));
        let seen = own.and_then(|json| serde_json::from_str::<Self>(json).ok());
        Ok(seen.unwrap_or_default())
    }

    /// Replaces what was seen at or below the chosen paths.
    pub(super) fn remember(mut self, id: &str, chosen: &[RemotePath]) -> Result<()> {
        let mut earlier = Self::of(id)?;
        // A move is also shown under its old path.
        let shown: BTreeSet<&str> = self.changes.iter().map(|it| it.0.as_str()).collect();
        earlier
            .changes
            .retain(|it| !is_chosen(chosen, &it.0) && !shown.contains(it.0.as_str()));
        self.changes.append(&mut earlier.changes);
        self.version = self.version.take().or(earlier.version);
        self.store(id)
    }

    /// Forgets the changes at or below the chosen paths, which have been decided.
    pub(super) fn forget(id: &str, chosen: &[RemotePath]) -> Result<()> {
        let mut seen = Self::of(id)?;
        if seen.changes.is_empty() {
            return Ok(());
        }
        seen.version = None;
        seen.changes.retain(|it| !is_chosen(chosen, &it.0));
        seen.store(id)
    }

    /// Leaves out the oldest proposals if the file would become too large.
    fn store(&self, id: &str) -> Result<()> {
        let own = format!("{id} {}\n", serde_json::json!(self));
        user_files::change(FILE, |file| {
            let (old, mut text) = (read(file)?, String::new());
            let lines = old.split_inclusive('\n');
            let others = lines.filter(|line| after_id(line, id).is_none());
            let first = (!self.changes.is_empty()).then_some(own.as_str());
            for line in first.into_iter().chain(others) {
                if (text.len() + line.len()) as u64 <= BYTES_MAX {
                    text.push_str(line);
                }
            }
            Ok(text)
        })?;
        if own.len() as u64 > BYTES_MAX {
            return Err(Error::limit("the review has too many changes to store"));
        }
        Ok(())
    }
}
