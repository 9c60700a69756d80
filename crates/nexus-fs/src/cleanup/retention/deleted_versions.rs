//! Collects the [ranges of deleted S3 versions](crate::history::hidden_versions) that no longer hide anything.
//!
//! The decision rests on the history rows that are stored, not on the policies, so a range outlives
//! whatever a pin keeps. Live rows are read first, so a state that ends meanwhile is found in history.

use std::ops::RangeInclusive;

use nexus_kernel::{Kind, Page, Result, Revision};
use nexus_service_api::helpers::none_if;

use super::inodes::NEARBY;
use super::rows::Row;
use super::step::{Pass, Step};
use crate::history::hidden_versions::HiddenVersions;
use crate::keys;
use crate::records::{self, DentryRecord, Ended};
use crate::types::At;
use crate::view::View;

impl Pass<'_> {
    pub(super) async fn deleted_versions(&mut self, page: Page, step: &mut Step) -> Result<()> {
        let view = self.zone.view(At::Latest).await?;
        let until = *self.hidden_until.get_or_insert(page.revision);
        for entry in page.entries {
            if entry.value.revision > until {
                continue;
            }
            let mut hidden = HiddenVersions::decode(entry)?;
            let (directory, name) = &hidden.place;
            let mut needed = Vec::new();
            for &(first, last) in &hidden.ranges {
                if may_hide(view, *directory, name, first..=last).await? {
                    needed.push((first, last));
                }
            }
            if needed.len() < hidden.ranges.len() {
                hidden.ranges = needed;
                step.guards.push(hidden.guard());
                step.ops.push(hidden.write());
            }
        }
        Ok(())
    }
}

/// Returns whether a version or delete marker of a name has, or may come to have, one of these ids.
async fn may_hide(
    view: View<'_>,
    directory: u64,
    name: &str,
    ids: RangeInclusive<u64>,
) -> Result<bool> {
    // `View::dentry` would call an attached store. `NotFound` means a deleted and collected fork.
    let mut named = match view.get(&keys::dentry(directory, name)).await? {
        Some(row) => Some((records::decode::<DentryRecord>(row.bytes)?, row.revision)),
        None => none_if(Kind::NotFound, view.shown_dentry(directory, name).await)?.flatten(),
    };
    let before = Revision(ids.start().saturating_sub(1));
    let history = keys::dentry_history_after(directory, name, before);
    if let Some(row) = view.tree.first_row(history).await? {
        if ids.contains(&keys::last_number(&row.key)) {
            return Ok(true);
        }
        let ended: Ended = records::decode(row.value.bytes)?;
        let since = Revision(ended.since);
        named = Some((records::decode(ended.into_known())?, since));
    }
    // No entry for the name ended within the range, so only this one can overlap it.
    let Some((DentryRecord { ino, .. }, named_at)) = named else {
        return Ok(false);
    };
    let id_of = |since: Revision| since.max(named_at).0;
    let live = none_if(Kind::NotFound, view.inode(ino).await)?.flatten();
    if live.is_some_and(|live| ids.contains(&id_of(live.revision))) {
        return Ok(true);
    }
    let mut states = view.scanner(keys::inode_history_after(ino, before.max(named_at)), NEARBY);
    while let Some(entry) = states.next_row().await? {
        let state = Row::plain(entry)?;
        if id_of(state.since) > *ids.end() {
            break;
        }
        if !state.is_marker && ids.contains(&id_of(state.since)) {
            return Ok(true);
        }
    }
    Ok(false)
}
