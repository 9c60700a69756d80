//! Errors as JSON-RPC answers.

use std::collections::BTreeMap;

use nexus_kernel::{Error, Kind, Outcome};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const PARSE_ERROR: i32 = -32700;
const INVALID_REQUEST: i32 = -32600;
const NO_METHOD: i32 = -32601;
const BAD_PARAMS: i32 = -32602;
/// JSON-RPC: the path itself is at fault.
pub const JSON_RPC_INVALID_PATH: i32 = -32002;
/// JSON-RPC: something in the server is at fault.
pub const JSON_RPC_INTERNAL: i32 = -32603;

/// The code of a kind of error.
#[must_use]
pub const fn code_of(kind: Kind) -> i32 {
    match kind {
        Kind::NotFound => -32000,
        Kind::AlreadyExists => -32001,
        Kind::WrongType => JSON_RPC_INVALID_PATH,
        Kind::Unauthenticated | Kind::PermissionDenied => -32003,
        Kind::NotEmpty | Kind::InvalidArgument | Kind::LimitExceeded | Kind::Unsupported => -32005,
        Kind::Conflict => -32006,
        Kind::Unavailable | Kind::Corrupt => JSON_RPC_INTERNAL,
    }
}

/// What `error` is called in JSON-RPC, which tells a bad path from other bad arguments.
#[must_use]
pub fn json_rpc_code(error: &Error) -> i32 {
    match error.kind() {
        Kind::InvalidArgument if blames_path(error) => JSON_RPC_INVALID_PATH,
        kind => code_of(kind),
    }
}

/// Whether the path, or a name in it, is all that the error is about; a step of a batch only
/// says where it is.
fn blames_path(error: &Error) -> bool {
    let mut facts = error.context().iter().map(|(name, _)| *name);
    error.fact("path").is_some() && facts.all(|fact| matches!(fact, "path" | "name" | "step"))
}

/// What went wrong with a call.
#[derive(Debug, Serialize)]
pub struct RpcError {
    code: i32,
    message: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    data: BTreeMap<&'static str, Value>,
    /// The name of its kind, for the metrics.
    #[serde(skip)]
    pub kind: &'static str,
    /// The error that it was made from, for the log and the audit trail.
    #[serde(skip)]
    pub cause: Option<Error>,
}

impl RpcError {
    pub(crate) fn parse(message: String) -> Self {
        Self::of_call(PARSE_ERROR, message)
    }

    pub(crate) fn invalid_request(message: impl Into<String>) -> Self {
        Self::of_call(INVALID_REQUEST, message)
    }

    pub(crate) fn no_method(name: &str) -> Self {
        let name: String = name.chars().take(80).collect();
        let message = format!("there is no method {name:?}; GET /api/nfs/status lists them");
        Self {
            kind: Kind::Unsupported.as_str(),
            ..Self::of_call(NO_METHOD, message)
        }
    }

    pub(crate) fn bad_params(message: impl Into<String>) -> Self {
        Self::of_call(BAD_PARAMS, message)
    }

    /// The server failed, and the outcome is unknown.
    #[must_use]
    pub fn internal(kind: &'static str, message: &str) -> Self {
        Self {
            data: BTreeMap::from([("outcome", json!("unknown"))]),
            kind,
            ..Self::of_call(JSON_RPC_INTERNAL, message)
        }
    }

    /// A call that was not made well.
    fn of_call(code: i32, message: impl Into<String>) -> Self {
        let kind = Kind::InvalidArgument.as_str();
        Self {
            code,
            message: message.into(),
            data: BTreeMap::new(),
            kind,
            cause: None,
        }
    }

    /// Names the path that the call was about, where the error does not.
    pub(crate) fn about(mut self, params: &str) -> Self {
        #[derive(Deserialize)]
        struct Paths {
            path: Option<String>,
            old_path: Option<String>,
            src_path: Option<String>,
        }
        let of_a_path = (-32_006..=-32_000).contains(&self.code);
        if of_a_path && !self.data.contains_key("path") {
            let paths = serde_json::from_str::<Paths>(params).ok();
            let path = paths.and_then(|paths| paths.path.or(paths.old_path).or(paths.src_path));
            self.data.extend(path.map(|path| ("path", path.into())));
        }
        self
    }
}

impl From<Error> for RpcError {
    fn from(error: Error) -> Self {
        let mut data: BTreeMap<_, _> = error
            .context()
            .iter()
            .map(|(name, value)| (*name, value.as_str().into()))
            .collect();
        if error.kind() == Kind::Conflict {
            // Clients cut these to length without looking whether they are there.
            data.entry("expected_etag").or_insert_with(|| json!(""));
            data.entry("current_etag").or_insert_with(|| json!(""));
        }
        if error.outcome() == Outcome::Unknown {
            data.insert("outcome", json!("unknown"));
        }
        Self {
            code: json_rpc_code(&error),
            message: error.to_string(),
            data,
            kind: error.kind().as_str(),
            cause: Some(error),
        }
    }
}
