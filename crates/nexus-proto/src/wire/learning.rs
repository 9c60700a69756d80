//! Protobuf conversions for trajectories and playbooks.

use nexus_api::{DeltaKind, TrajectoryEventKind};

use super::{enumerations, messages, requests};

messages! {
    TrajectoryEvent = TrajectoryEvent { kind, label, text, score, data = data_json, by, time = time_ns, }
    Trajectory = Trajectory { id, path, task, kind, by, status, score, needs_relearning, events, }
    Trajectories = Trajectories { trajectories, }
    Lessons = Lessons { memories, }
    PlaybookDelta = PlaybookDelta { kind, ids, text, section, }
    Playbook = Playbook { name, path, description, version, entries, }
    PlaybookEntry = PlaybookEntry { id, section, text, helpful, harmful, }
    Playbooks = Playbooks { playbooks, }
}

requests! {
    StartTrajectory = StartTrajectoryRequest { task, kind, }
    AddToTrajectory = AddToTrajectoryRequest { id, event, }
    GetTrajectory = GetTrajectoryRequest { id, }
    ListTrajectories = ListTrajectoriesRequest { status, kind, by, needs_relearning, limit, }
    Reflect = ReflectRequest { id, }
    UpdatePlaybook = UpdatePlaybookRequest { name, description, deltas, }
    GetPlaybook = GetPlaybookRequest { name, }
    ListPlaybooks = ListPlaybooksRequest { }
}

enumerations! {
    TrajectoryEventKind = TrajectoryEventKind { Step, Start, End, Feedback, Relearn, Reflected } or Step;
    DeltaKind = DeltaKind { Add, Update, Merge, Delete, Helpful, Harmful } or Add;
}
