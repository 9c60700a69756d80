//! The OpenAPI description of the headers that any request may carry.

use serde_json::{Value, json};

/// The common request headers other than `Authorization`, with their descriptions.
const HEADERS: [(&str, &str); 7] = [
    (
        "x-nexus-session",
        "The session that the request belongs to, usually one task of an agent. The \
         operation log records it, and an undo can revert all changes of the session. Up \
         to 128 ASCII characters.",
    ),
    (
        "x-nexus-program",
        "The name of the calling program, recorded in the operation log.",
    ),
    (
        "x-request-id",
        "The id of the request, recorded in the log and returned in the response. The \
         node generates one if it is omitted.",
    ),
    (
        "x-nexus-on-behalf-of",
        "The principal for whom an administrator acts, as user:ID or agent:ID, recorded \
         in the operation log. It grants no rights, and is rejected unless the key is an \
         administrator's.",
    ),
    (
        "x-nexus-fence",
        "`TOKEN RESOURCE`, percent-encoded. A change is committed only while that lease \
         is held. The header may be repeated up to 8 times.",
    ),
    (
        crate::auth::IDEMPOTENCY_KEY,
        "Identifies a file change or a batch, so that it is applied only once even if it \
         is sent repeatedly. Up to 128 ASCII characters.",
    ),
    (
        nexus_api::STALE_HEADER,
        "In a cluster, how stale a file read may be, in milliseconds. Values above 10000 \
         are treated as 10000.",
    ),
];

/// Adds the headers to every path of the OpenAPI document.
pub(super) fn describe(api: &mut Value) {
    for (name, description) in HEADERS {
        api["components"]["parameters"][name] = json!({
            "name": name, "in": "header", "description": description, "schema": { "type": "string" },
        });
    }
    let references =
        HEADERS.map(|(name, _)| json!({ "$ref": format!("#/components/parameters/{name}") }));
    let paths = api["paths"].as_object_mut().into_iter().flatten();
    for (_, path) in paths {
        path["parameters"] = json!(references);
    }
}
