//! Reads the current or historical custom metadata of an inode.

use std::collections::BTreeMap;

use bytes::Bytes;
use nexus_kernel::{Result, Revision};

use crate::keys;
use crate::records::{self, Ended, unreadable};
use crate::view::View;

/// The maximum number of custom metadata keys on one file.
pub const KEYS_MAX: usize = 1_000;
/// The prefix of the metadata keys that represent tags.
pub const TAG: &str = "tag:";
/// The number of history rows to read at a time.
const PAGE: usize = 500;

#[nexus_macros::declare_send]
impl View<'_> {
    /// Returns the custom metadata of an inode, including its tags.
    pub async fn metadata_of(&self, ino: u64) -> Result<BTreeMap<String, Bytes>> {
        if let Some(shown) = self.shown_metadata(ino).await? {
            return Ok(shown);
        }
        let mut all = BTreeMap::new();
        let page = self.scan(keys::all_metadata(ino), KEYS_MAX).await?;
        for entry in page.entries {
            if self.at.is_none_or(|at| entry.value.revision <= at) {
                all.insert(text(&entry.key[9..])?.to_owned(), entry.value.bytes);
            }
        }
        if let Some(at) = self.at {
            add_ended(self, ino, at, &mut all).await?;
            self.tree.check_not_collected(at).await?;
        }
        Ok(all)
    }

    /// Returns one custom metadata value of an inode.
    pub async fn metadata_value(&self, ino: u64, key: &str) -> Result<Option<Bytes>> {
        if let Some(mut shown) = self.shown_metadata(ino).await? {
            return Ok(shown.remove(key));
        }
        let live = self.get(&keys::metadata(ino, key)).await?;
        let Some(at) = self.at else {
            return Ok(live.map(|live| live.bytes));
        };
        let ended = keys::metadata_history_after(ino, key, at);
        let past = self.state_at(at, live, ended).await?;
        Ok(past.map(|past| past.record))
    }
}

/// Adds the values that were current at `at` and have since been superseded.
async fn add_ended(
    view: &View<'_>,
    ino: u64,
    at: Revision,
    all: &mut BTreeMap<String, Bytes>,
) -> Result<()> {
    let mut rows = view.scanner(keys::all_metadata_history(ino), PAGE);
    while let Some(entry) = rows.next_row().await? {
        let end = keys::last_number(&entry.key);
        let ended: Ended = records::decode(entry.value.bytes.clone())?;
        if end > at.0 && ended.since <= at.0 {
            let key = text(&entry.key[9..entry.key.len() - 9])?;
            all.insert(key.to_owned(), ended.into_state(Revision(end))?);
        }
    }
    Ok(())
}

fn text(bytes: &[u8]) -> Result<&str> {
    std::str::from_utf8(bytes).map_err(|_| unreadable("metadata key"))
}
