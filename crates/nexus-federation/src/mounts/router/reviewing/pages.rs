//! Merges the ordered pages of several zones into one sequence of pages.

use std::collections::BTreeMap;

use nexus_kernel::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::transport::sent::{from_base64, to_base64};

/// Distinguishes a merged cursor from that of one zone.
const PREFIX: &str = "zones.";

/// What items are ordered by: a negated time, or the names of a path.
pub(super) type Key = (i64, Vec<String>);

/// Where a listing continues in one zone.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Position {
    cursor: Option<String>,
    /// The items of that page up to this key have been returned.
    after: Option<Key>,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Cursor {
    /// The zones that have more, by the inodes of their mount points. `None` before the first page.
    zones: Option<BTreeMap<u64, Position>>,
    /// What the first page of a comparison has fixed for the later ones.
    pub compared: Option<Compared>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Compared {
    pub revisions: [u64; 2],
    pub times: [i64; 2],
    pub total: u64,
}

/// One zone's page: its id, its items and its next cursor.
pub(super) type Page<T> = (u64, Vec<T>, Option<String>);

impl Cursor {
    pub(super) fn is_of_one_zone(text: &str) -> bool {
        !text.starts_with(PREFIX)
    }

    pub(super) fn parse(text: Option<&str>) -> Result<Self> {
        let Some(text) = text else {
            return Ok(Self::default());
        };
        let cursor = text.strip_prefix(PREFIX).and_then(from_base64);
        cursor.ok_or_else(|| {
            Error::invalid("unknown cursor; use the `next` value of the previous page")
        })
    }

    /// Sets `cursor` to that of a zone's next page. Returns `false` if the zone has no more.
    pub(super) fn resume(&self, zone: u64, cursor: &mut Option<String>) -> bool {
        let position = self.zones.as_ref().and_then(|zones| zones.get(&zone));
        *cursor = position.and_then(|it| it.cursor.clone());
        position.is_some() || self.zones.is_none()
    }

    /// Returns the items that no later page of a zone can precede, and the next cursor. Items with equal
    /// keys stay together, even beyond the limit.
    pub(super) fn merge<T>(
        mut self,
        mut pages: Vec<Page<T>>,
        limit: usize,
        key: fn(&T) -> Key,
    ) -> (Vec<T>, Option<String>) {
        let (mut before, mut zones) = (self.zones.take().unwrap_or_default(), BTreeMap::new());
        let (mut keys, mut ends) = (Vec::new(), Vec::new());
        for (zone, items, next) in &mut pages {
            let after = &before.entry(*zone).or_default().after;
            items.retain(|item| Some(key(item)) > *after);
            keys.extend(items.iter().map(key));
            if next.is_some() {
                ends.push(items.iter().map(key).max());
            }
        }
        keys.sort();
        keys.truncate(limit);
        let end = ends.into_iter().fold(keys.pop(), Ord::min);
        let mut merged = Vec::new();
        for (zone, mut items, cursor) in pages {
            let count = items.len();
            items.retain(|item| Some(key(item)) <= end);
            if items.len() < count {
                let mut position = before.remove(&zone).unwrap_or_default();
                position.after = items.iter().map(key).max().or(position.after);
                zones.insert(zone, position);
            } else if cursor.is_some() {
                zones.insert(
                    zone,
                    Position {
                        cursor,
                        after: None,
                    },
                );
            }
            merged.extend(items);
        }
        merged.sort_by_cached_key(key);
        let has_more = !zones.is_empty();
        self.zones = Some(zones);
        (
            merged,
            has_more.then(|| [PREFIX, &to_base64(&self)].concat()),
        )
    }
}
