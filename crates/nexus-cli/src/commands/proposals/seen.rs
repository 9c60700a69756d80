//! Remembers what `nexus proposals show` has printed, so that a later command decides nothing else.

use std::collections::HashSet;
use std::path::Path;

use nexus_client::Result;

use crate::user_files;

const FILE: &str = "reviewed";
/// The number of marks that are kept. They must fit into a configuration file.
pub(super) const MARKS_MAX: usize = 30_000;

/// Returns the mark for the digest of a change or, without a path, for a version or a warning.
pub(super) fn mark(proposal: &str, path: &str, digest: &str) -> String {
    let hash = blake3::hash([proposal, path, digest].join("\0").as_bytes());
    hex::encode(&hash.as_bytes()[..16])
}

fn read(file: &Path) -> Result<String> {
    let text = user_files::read(file)?.map(|(text, _)| text);
    Ok(text.unwrap_or_default())
}

pub(super) fn marks() -> Result<HashSet<String>> {
    let text = user_files::path(FILE).map(|it| read(&it)).transpose()?;
    let text = text.unwrap_or_default();
    Ok(text.lines().map(str::to_owned).collect())
}

/// Stores new marks, and forgets the oldest ones if there are too many.
pub(super) fn remember(new: &[String]) -> Result<()> {
    let changed = user_files::change(FILE, |file| {
        let (old, mut known) = (read(file)?, HashSet::new());
        let all = new.iter().map(String::as_str).chain(old.lines());
        let kept: Vec<&str> = all.filter(|it| known.insert(*it)).take(MARKS_MAX).collect();
        Ok(kept.join("\n"))
    });
    changed.map(drop)
}
