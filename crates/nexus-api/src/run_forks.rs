//! The names of run forks: the forks that Nexus makes for `nexus run --on`, for a sandbox, and for the `run` step
//! of a workflow.
//!
//! The name that a fork is created with is stored for good, and decides whether it is a run fork. So the forks of
//! earlier releases and of older clients are recognised too, and a rename changes nothing.

const MARK: &str = ".run-";
/// The run of a sandbox is named by this prefix and [`SANDBOX_DIGITS`] hexadecimal digits.
const SANDBOX: &str = "sb-";
const SANDBOX_DIGITS: usize = 16;

/// Whether a fork that is created with this name is a run fork.
#[must_use]
pub fn is_name(name: &str) -> bool {
    name.contains(MARK)
}

/// The paths for the fork of a run, in the order to try them: beside the directory, and inside it for a caller
/// who may not write to its parent.
#[must_use]
pub fn paths(directory: &str, run: &str) -> [String; 2] {
    [
        format!("{directory}{MARK}{run}"),
        format!("{}/{MARK}{run}", directory.trim_end_matches('/')),
    ]
}

/// The id of a new sandbox, which is also the name of its run.
#[must_use]
pub fn sandbox_id(random: u64) -> String {
    format!("{SANDBOX}{random:0SANDBOX_DIGITS$x}")
}

/// A glob pattern for the names of sandbox forks inside their directory.
#[must_use]
pub fn sandbox_pattern() -> String {
    format!("{MARK}{SANDBOX}{}", "[0-9a-f]".repeat(SANDBOX_DIGITS))
}

/// If a path is at or below a sandbox fork that lies inside its directory: the fork's path and the sandbox's id.
#[must_use]
pub fn sandbox_of(path: &str) -> Option<(&str, &str)> {
    let mut end = 0;
    path.split_inclusive('/').find_map(|piece| {
        let (start, name) = (end, piece.trim_end_matches('/'));
        end += piece.len();
        let id = name.strip_prefix(MARK)?;
        let digits = id.strip_prefix(SANDBOX)?;
        (digits.len() == SANDBOX_DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
            .then(|| (&path[..start + name.len()], id))
    })
}
