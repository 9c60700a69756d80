//! The naming rules for run forks, which are the forks that Nexus creates for `nexus run --on`, for
//! a sandbox, and for the `run` step of a workflow.
//!
//! The name with which a fork is created is stored permanently, and determines whether it is a run
//! fork. Forks from earlier releases and older clients are therefore recognised too, and renaming a
//! fork has no effect.

const MARK: &str = ".run-";
/// A sandbox id consists of this prefix and [`SANDBOX_DIGITS`] hexadecimal digits.
const SANDBOX: &str = "sb-";
const SANDBOX_DIGITS: usize = 16;

/// The start of the id of a subfork: the run fork of a subzone's root that a fork in its parent mounts.
#[doc(hidden)]
pub const SUBFORK: &str = "subfork-";

/// Returns the path of a subfork in its zone.
#[doc(hidden)]
#[must_use]
pub fn subfork_path(id: &str) -> String {
    format!("/{MARK}{id}")
}

/// Returns the id of the subfork that has this name, or that contains this path.
#[doc(hidden)]
#[must_use]
pub fn subfork_of(path: &str) -> Option<&str> {
    let rest = path.trim_start_matches('/').strip_prefix(MARK)?;
    rest.split('/')
        .next()
        .filter(|id| id.starts_with(SUBFORK) && id.len() == SUBFORK.len() + 32)
}

/// Returns whether a fork created with this name is a run fork.
#[must_use]
pub fn is_name(name: &str) -> bool {
    name.contains(MARK)
}

/// Returns the candidate paths for the fork of a run, in the order to try them. The first is next
/// to the directory. The second is inside it, for a caller who may not write to its parent.
#[must_use]
pub fn paths(directory: &str, run: &str) -> [String; 2] {
    [
        format!("{directory}{MARK}{run}"),
        format!("{}/{MARK}{run}", directory.trim_end_matches('/')),
    ]
}

/// Returns the id of a new sandbox, which also serves as the run name in its fork's path.
#[must_use]
pub fn sandbox_id(random: u64) -> String {
    format!("{SANDBOX}{random:0SANDBOX_DIGITS$x}")
}

/// Returns a glob that matches the names of sandbox forks inside their directory.
#[must_use]
pub fn sandbox_pattern() -> String {
    format!("{MARK}{SANDBOX}{}", "[0-9a-f]".repeat(SANDBOX_DIGITS))
}

/// Returns the fork's path and the sandbox's id, if `path` is at or below a sandbox fork that is
/// inside its directory.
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
