//! Protobuf conversions for memories.

use nexus_api::{MemoryScope, MemoryState, RememberOutcome};

use super::{enumerations, messages, requests};

messages! {
    MemoryRelation = MemoryRelation { subject, relation, object, }
    Memory = Memory {
        path, text, scope, kind, state, importance, weight, pinned, tags, entities, relations, sources,
        valid_from = valid_from_ns, valid_until = valid_until_ns, superseded_by, forget_after = forget_after_ns,
        score, periods, mount, etag,
    }
    MemoryPeriod = MemoryPeriod { start = start_ns, end = end_ns, }
    MemorySource = MemorySource { by, time = time_ns, source, wording, }
    Remembered = Remembered { memory, outcome, }
    Recollection = Recollection { memories, tokens, left_out, revision, missing, }
    Forgotten = Forgotten { path, revision, versions, related, }
    Consolidation = Consolidation { groups, revision, missing, }
    MemoryGroup = MemoryGroup { memories, changes, problem, }
    MemoryChange = MemoryChange { superseded, by, merged, revision, }
    MemoryGraph = MemoryGraph { entities, relations, truncated, }
    MemoryEntity = MemoryEntity { name, memories, }
    ToldRelation = ToldRelation { relation, memory, }
    MemoryDirectories = MemoryDirectories { directories, }
    MemoryDirectory = MemoryDirectory { path, name, description, }
}

requests! {
    Remember = RememberRequest {
        text, scope, directory, name, kind, importance, pinned, pending, tags, entities, relations, source,
        supersedes, valid_from = valid_from_ns, forget_after = forget_after_ns,
    }
    Recall = RecallRequest {
        query, scope, directory, kind, tags, entity, state, at = at_ns, limit, tokens, mode, wait_ms,
    }
    UpdateMemory = UpdateMemoryRequest { path, state, pinned, importance, if_match, }
    Forget = ForgetRequest { path, }
    ConsolidateMemories = ConsolidateMemoriesRequest {
        query, scope, directory, state, similarity, limit, wait_ms, paths, text, keep,
        unchanged_since, use_model, dry_run,
    }
    GetMemoryGraph = GetMemoryGraphRequest { entity, depth, scope, at = at_ns, }
    RegisterMemories = RegisterMemoriesRequest { path, name, description, }
    UnregisterMemories = UnregisterMemoriesRequest { path, }
    ListMemoryDirectories = ListMemoryDirectoriesRequest { }
}

enumerations! {
    MemoryScope = MemoryScope { Mine, Agent, User, Zone, Global, All } or Mine;
    MemoryState = MemoryState { Active, Pending } or Active;
    RememberOutcome = RememberOutcome { Stored, Merged, Recalled, Replaced } or Stored;
}
