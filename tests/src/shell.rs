//! Runs programs and shell scripts to completion in end-to-end tests.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::process::Process;

/// How long a program may run, even on the slowest machine, before it is considered hung. This is
/// less than the test runner's timeout, so that the failure can show the program's output.
pub const WORK_MAX: Duration = Duration::from_secs(240);

/// Runs a program, asserts that it succeeds within [`WORK_MAX`], and returns its output.
#[track_caller]
pub fn run(command: &mut Command) -> String {
    Process::start(command).wait_for_success(WORK_MAX)
}

/// Runs a shell script in `directory` and returns its output. The script stops at the first command
/// that fails.
#[track_caller]
pub fn sh(directory: &Path, script: &str) -> String {
    let mut shell = Command::new("sh");
    // Inherited git variables would refer to the checkout that contains the tests.
    for name in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
        shell.env_remove(name);
    }
    shell.args(["-euc", script]).current_dir(directory);
    shell.env("GIT_CONFIG_GLOBAL", "/dev/null");
    run(&mut shell)
}
