//! Protobuf conversions for the review of a merge.

use nexus_api::SelectedEntry;
use nexus_kernel::Result;

use super::{Field, messages, requests};
use crate::v1;

messages! {
    MergeReview = MergeReview {
        fork, into, token, entries, total, hidden, unresolved, backups, next, copied_links,
        new_readers,
    }
    NewReaders = NewReaders { path, readers, }
    MergeEntry = MergeEntry {
        path, old_path, kind, digest, before, after, metadata, author, conflicts, needs, carries,
        carries_more, diff, notes, not_shown,
    }
    EntryState = EntryState { kind, size, etag, mode, uid, gid, links, link, }
    ChangedValue = ChangedValue { key, before, after, }
    SelectedEntry = SelectedEntry { path, digest, }
}

requests! {
    ReviewMerge = ReviewMergeRequest {
        fork, into, strategy, resolutions, paths, diffs, limit, cursor,
    }
}

/// The list has a message of its own, because an empty selection differs from none.
impl Field<v1::MergeSelection> for Vec<SelectedEntry> {
    fn give(self) -> v1::MergeSelection {
        v1::MergeSelection {
            entries: Field::<Vec<v1::SelectedEntry>>::give(self),
        }
    }

    fn take(field: v1::MergeSelection) -> Result<Self> {
        Field::<Vec<v1::SelectedEntry>>::take(field.entries)
    }
}
