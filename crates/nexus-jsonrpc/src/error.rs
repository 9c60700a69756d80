//! JSON-RPC error objects, and the mapping from Nexus error kinds to JSON-RPC codes.

use std::collections::BTreeMap;

use nexus_kernel::{Error, Kind, Outcome};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const PARSE_ERROR: i32 = -32700;
const INVALID_REQUEST: i32 = -32600;
const NO_METHOD: i32 = -32601;
const BAD_PARAMS: i32 = -32602;
/// The JSON-RPC code for an invalid path.
pub const JSON_RPC_INVALID_PATH: i32 = -32002;
/// The JSON-RPC code for an internal server error.
pub const JSON_RPC_INTERNAL: i32 = -32603;

/// Returns the JSON-RPC code for an error kind.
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

/// Returns the JSON-RPC code for `error`. An invalid path has a different code from other invalid
/// arguments.
#[must_use]
pub fn json_rpc_code(error: &Error) -> i32 {
    match error.kind() {
        Kind::InvalidArgument if blames_path(error) => JSON_RPC_INVALID_PATH,
        kind => code_of(kind),
    }
}

/// Returns whether the error concerns only the path or a name in it. The fact `step` is ignored,
/// because it only locates the error in a batch.
fn blames_path(error: &Error) -> bool {
    let mut facts = error.context().iter().map(|(name, _)| *name);
    error.fact("path").is_some() && facts.all(|fact| matches!(fact, "path" | "name" | "step"))
}

/// The error object of a failed call.
#[derive(Debug, Serialize)]
pub struct RpcError {
    code: i32,
    message: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    data: BTreeMap<&'static str, Value>,
    /// The name of the error's kind, for the metrics.
    #[serde(skip)]
    pub kind: &'static str,
    /// The original error, for the log and the audit trail.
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
        let message = format!("there is no method {name:?}; GET /api/nfs/status lists the methods");
        Self {
            kind: Kind::Unsupported.as_str(),
            ..Self::of_call(NO_METHOD, message)
        }
    }

    pub(crate) fn bad_params(message: impl Into<String>) -> Self {
        Self::of_call(BAD_PARAMS, message)
    }

    /// Returns an internal server error whose outcome is unknown.
    #[must_use]
    pub fn internal(kind: &'static str, message: &str) -> Self {
        Self {
            data: BTreeMap::from([("outcome", json!("unknown"))]),
            kind,
            ..Self::of_call(JSON_RPC_INTERNAL, message)
        }
    }

    /// Returns the error for a malformed call.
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

    /// Adds the path from the call's parameters, if the error does not already name a path.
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
            // Python clients truncate these two fields without checking that they are present.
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
