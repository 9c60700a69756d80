//! Protobuf conversions for maintenance jobs.

use super::{enumerations, messages, requests};

enumerations! {
    nexus_api::JobKind = JobKind { Verify, Gc, RebuildRecords, SyncStore };
    nexus_api::JobState = JobState { Running, Pausing, Paused, Succeeded, Failed, Cancelled };
}

messages! {
    Job = Job {
        id, kind, path, dry_run, background, state, started_by, started = started_ns,
        ended = ended_ns, progress, problems, error, task, zone, automatic, resumed,
    }
}

requests! {
    StartJob = StartJobRequest { kind, path, dry_run, }
    StartImport = StartImportRequest { name, destination, id, replace, foreign, }
    ListJobs = ListJobsRequest { }
    GetJob = GetJobRequest { id, wait_ms, }
    PauseJob = PauseJobRequest { id, }
    ResumeJob = ResumeJobRequest { id, }
    CancelJob = CancelJobRequest { id, }
}
