//! Protobuf conversions for the conflicts between sites.

use super::{messages, requests};

messages! {
    ConflictPage = ListConflictsResponse { conflicts, next, }
    SiteConflict = SiteConflict {
        path, etag, size, version, time = time_ns, author, site, winner_author, winner_site,
        winner_is_directory,
    }
}

requests! {
    ListConflicts = ListConflictsRequest { path, limit, cursor, }
    ResolveConflict = ResolveConflictRequest { path, etag, restore_to, }
}
