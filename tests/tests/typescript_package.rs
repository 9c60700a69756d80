//! Runs the linter, the compiler and the tests of the TypeScript package in `clients/typescript`.

use std::path::Path;
use std::process::Command;

use nexus_tests::{binary, run};

/// Returns a command that runs Node.js in the package's folder.
pub(crate) fn node_js() -> Command {
    let mut command = Command::new("node");
    command
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../clients/typescript"))
        .env("NEXUS_PROGRAMS", binary("nexus").with_file_name(""));
    command
}

#[test]
fn the_typescript_code_is_linted_and_formatted() {
    run(node_js().args([
        "node_modules/@biomejs/biome/bin/biome",
        "check",
        "--error-on-warnings",
    ]));
}

/// The package passes a strict type check, and works against a real node, also when it is installed
/// from the packed file. Scripts give the same output and tree as on just-bash's own filesystem.
#[test]
fn the_package_compiles_and_passes_its_tests() {
    run(node_js().arg("node_modules/typescript/bin/tsc"));
    for script in ["tests/main.js", "tests/package.js"] {
        run(node_js().args(["--test-reporter=spec", script]));
    }
}
