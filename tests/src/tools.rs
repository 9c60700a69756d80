//! Locates the programs that the tests start.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The `PATH` for programs that are started with a cleared environment.
pub(crate) const SYSTEM_PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";

/// Returns the path of a workspace binary that was built with the same profile as the tests.
/// `NEXUS_TEST_PROGRAM` names another build of the node.
#[track_caller]
#[must_use]
pub fn binary(name: &str) -> PathBuf {
    if let Some(node) = std::env::var_os("NEXUS_TEST_PROGRAM").filter(|_| name == "nexus-node") {
        return node.into();
    }
    let test =
        std::env::current_exe().expect("the path of the test executable should be available");
    let profile = test
        .ancestors()
        .nth(2)
        .expect("the test executable is in target/<profile>/deps");
    let binary = profile.join(name);
    assert!(
        binary.exists(),
        "{} is missing: run the test with `cargo xtask test FILTER`, which builds it",
        binary.display()
    );
    binary
}

/// Returns the path of a Python interpreter that can import `nexus_client`.
#[track_caller]
#[must_use]
pub fn python_with_client() -> PathBuf {
    let python = installed_tools().join("python/bin/python");
    assert!(
        python.exists(),
        "the Python client is missing: run `cargo xtask setup` first"
    );
    python
}

/// Returns a command for a program of the Python environment `.tools/clients`. Its only variable is
/// `PATH`, so it finds none of the developer's credentials or proxies there.
#[track_caller]
#[must_use]
pub fn client_tool(name: &str) -> Command {
    let program = installed_tools().join("clients/bin").join(name);
    assert!(
        program.exists(),
        "{name} is missing: run `cargo xtask setup` first"
    );
    let mut command = Command::new(program);
    command.env_clear().env("PATH", SYSTEM_PATH);
    command
}

/// Returns the name of ripgrep's program, after checking that it starts.
#[track_caller]
#[must_use]
pub fn ripgrep() -> PathBuf {
    let program = Some(PathBuf::from("rg")).filter(|program| starts(program));
    program.expect("ripgrep is missing: run `cargo xtask setup` first")
}

/// Returns the path of a program that `cargo xtask setup` installs with cargo.
#[track_caller]
#[must_use]
pub fn suite(name: &str) -> PathBuf {
    let program = installed_tools().join(name).join("bin").join(name);
    assert!(
        program.exists(),
        "{name} is missing: run `cargo xtask setup` first"
    );
    program
}

/// Returns the `.tools` folder, into which `cargo xtask setup` installs.
#[must_use]
pub fn installed_tools() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name(".tools")
}

fn starts(program: &Path) -> bool {
    let mut command = Command::new(program);
    command
        .arg("--version")
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}
