//! Protobuf conversions for the audit log of denied requests.

use super::{messages, requests};

messages! {
    Refusal = Refusal { time = time_ns, actor, key_id, request_id, operation, reason, }
}

requests! {
    ListRefusals = ListRefusalsRequest { actor, limit, }
}
