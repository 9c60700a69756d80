//! Protobuf conversions for reviewing sessions and resolving merge conflicts.

use nexus_api::{ChangedFileKind, MergeChoice};

use super::{enumerations, messages, requests};

enumerations! {
    ChangedFileKind = ChangedFileKind { Added, Modified, Removed, Renamed };
    MergeChoice = MergeChoice { Into, Fork, Content };
}

messages! {
    ActivityPage = ActivityPage { sessions, revision, next, }
    SessionSummary = SessionSummary {
        session, actor, other_actors, on_behalf_of, program, operation, first_revision,
        last_revision, started = started_ns, ended = ended_ns, operations, undone, added, modified,
        removed, renamed, bytes, directory, paths, truncated,
    }
    SessionReview = SessionReview { summary, files, }
    ChangedFile = ChangedFile {
        path, old_path, kind, file_kind, size, before, after, interleaved,
    }
    SessionDiff = SessionDiff { diffs, incomplete, }
    LastChange = LastChange { path, revision, time = time_ns, actor, on_behalf_of, session, }
    MergeResolution = MergeResolution { path, take, content, if_match, }
    MergedText = MergedText { text, conflicts, marker_length, }
}

requests! {
    ListActivity = ListActivityRequest { limit, cursor, since, actor, path_prefix, }
    ReviewSession = ReviewSessionRequest { session, actor, from, to, path_prefix, }
    DiffSession = DiffSessionRequest { session, actor, path, old_path, kind, before, after, mode, }
    ListLastChanges = ListLastChangesRequest { paths, at, }
    MergeTexts = MergeTextsRequest { base, ours, theirs, }
}
