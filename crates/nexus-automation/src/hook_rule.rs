//! The rule of a hook, which an administrator's request or a plugin's manifest gives.

use std::time::Duration;

use nexus_api::{HookFailure, HookTime};
use serde::{Deserialize, Serialize};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

/// Specifies when a hook is called, and its order, timeout and failure policy.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Rule {
    pub when: HookTime,
    pub actions: Vec<String>,
    pub paths: Vec<String>,
    pub order: i32,
    pub timeout: Duration,
    pub on_failure: HookFailure,
}
