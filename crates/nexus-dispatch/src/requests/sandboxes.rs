//! Sandboxes. A key sees only those that it created.

use std::time::Duration;

use nexus_kernel::Timestamp;

use super::requests;

requests! {
    ListSandboxes => Vec<SandboxInfo>: "list_sandboxes", Read [Zone];
    CreateSandbox => SandboxInfo: "create_sandbox", Change [Zone];
    ControlSandbox => SandboxInfo: "control_sandbox", Change [Zone];
    RunInSandbox => Ran: "run_in_sandbox", Change [Zone];
}

/// Lists the caller's sandboxes. Like the other requests, it fails if the caller may not have any.
pub struct ListSandboxes;

/// Forks a directory for a new sandbox.
pub struct CreateSandbox(pub NewSandbox, pub Bearer);

/// Acts on the sandbox with this id.
pub struct ControlSandbox(pub String, pub SandboxAction);

/// Runs a program in the sandbox with this id, and waits for its end.
pub struct RunInSandbox(pub String, pub Bearer, pub Code);

/// What a [`ControlSandbox`] does.
pub enum SandboxAction {
    /// Nothing.
    Inspect,
    /// Restarts its time to live.
    Touch,
    /// Refuses programs until it is resumed.
    Pause,
    /// Ends a pause, and restarts its time to live.
    Resume,
    /// Ends its program, and removes it with its fork.
    Stop,
}

/// The settings of a sandbox.
#[derive(Clone)]
pub struct NewSandbox {
    /// Unique among the sandboxes of a key.
    pub name: String,
    /// The directory that is forked.
    pub directory: String,
    /// How long it may be idle.
    pub ttl: Duration,
}

/// The state of a sandbox.
pub struct SandboxInfo {
    /// Names it in requests.
    pub id: String,
    /// What it was created with.
    pub settings: NewSandbox,
    /// The path of its fork, once that exists.
    pub fork: Option<String>,
    /// When it was created.
    pub created: Timestamp,
    /// When it was last used.
    pub last_active: Timestamp,
    /// When it was paused, if it is.
    pub paused: Option<Timestamp>,
    /// Whether it has been stopped.
    pub stopped: bool,
}

/// The caller's key. It goes to one child process, and is not stored.
pub struct Bearer(pub String);

/// A program to be run.
pub struct Code {
    /// The command that reads the text from standard input.
    pub interpreter: &'static [&'static str],
    /// The source code.
    pub text: String,
    /// After this time it is killed.
    pub timeout: Duration,
}

/// The result of a program.
pub struct Ran {
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
    /// Whether either was cut short.
    pub truncated: bool,
    /// Whether it was killed for its timeout.
    pub timed_out: bool,
    /// Its exit status.
    pub status: i32,
    /// How long it ran.
    pub took: Duration,
}
