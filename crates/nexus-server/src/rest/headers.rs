//! Headers that every request may carry, in the description.

use serde_json::{Value, json};

/// What is read of a request besides its key.
const HEADERS: [(&str, &str); 7] = [
    (
        "x-nexus-session",
        "The run of an agent that the request belongs to: the log names it, and an undo can take \
         back all that it did. Up to 128 ASCII characters.",
    ),
    ("x-nexus-program", "The program that asks, for the log."),
    (
        "x-request-id",
        "Names the request, for the log and the answer; made up where it is left out.",
    ),
    (
        "x-nexus-on-behalf-of",
        "For whom an administrator acts, as user:ID or agent:ID, for the log. It grants nothing, and \
         is refused with other keys.",
    ),
    (
        "x-nexus-fence",
        "`TOKEN RESOURCE`, percent-encoded: a change is committed only while that lease is held. Up \
         to 8 times.",
    ),
    (
        crate::auth::IDEMPOTENCY_KEY,
        "Names a change of files or a batch, so that it is made once however often it is sent. Up to \
         128 ASCII characters.",
    ),
    (
        nexus_api::STALE_HEADER,
        "In a cluster, by how many milliseconds a read of files may be behind; 10000 counts for more.",
    ),
];

/// Adds the headers to the description of every address.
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
