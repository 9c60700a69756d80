//! Protobuf conversions for the lists of saves and of deleted files.

use super::{messages, requests};

messages! {
    Save = Save { version, etag, size, revision, created = created_ns, author, current, path, program, merged_by, }
    Deletion = Deletion { path, kind, revision, before, time = time_ns, actor, session, }
    DeletionPage = DeletionPage { deletions, next, }
}

requests! {
    ListSaves = ListSavesRequest { path, limit, before, }
    ListDeleted = ListDeletedRequest { path, limit, cursor, }
}
