//! The request with which the automation of one zone asks that of a mounted zone.

use nexus_api::At;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::requests;

requests! {
    Inspect => Finding: "inspect", Read [Path(path); Crosses, at(at)];
}

/// Asks a question about a path. It has no gRPC method, so it is never exchanged with a peer.
#[derive(Clone, Serialize, Deserialize)]
pub struct Inspect {
    /// The path, which also selects the zone that answers.
    pub path: String,
    /// The state that the question is about.
    pub at: At,
    /// The question, in a form that only `nexus-automation` knows.
    pub question: Value,
}

impl Inspect {
    /// Returns the question that fails unless the caller may write a path.
    #[must_use]
    pub fn may_write(path: &str) -> Self {
        Self {
            path: path.to_owned(),
            at: At::latest(),
            question: "MayWrite".into(),
        }
    }
}

/// The response to [`Inspect`]. It contains no absolute paths.
#[derive(Serialize, Deserialize)]
pub struct Finding(pub Value);

nexus_api::outward! { Finding {} }
