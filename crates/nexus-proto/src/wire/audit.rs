//! Protobuf conversions for denied requests and recorded reads.

use super::{messages, requests};

messages! {
    Refusal = Refusal { time = time_ns, actor, key_id, request_id, operation, reason, }
    ReadAudit = ReadAudit { path, keep_ms, bytes, max_bytes, stopped, inherited, }
    ReadPage = ListReadsResponse { reads, next, }
    RecordedRead = RecordedRead {
        time = time_ns, action, path, other_path, version, actor, on_behalf_of, key_id, session, program,
    }
}

requests! {
    ListRefusals = ListRefusalsRequest { actor, limit, }
    SetReadAudit = SetReadAuditRequest { path, keep_ms, max_bytes, stop, }
    ListReadAudits = ListReadAuditsRequest { path, }
    ListReads = ListReadsRequest { path, actor, session, limit, cursor, }
}
