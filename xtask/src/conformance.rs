//! The `conformance` command, which runs the Model Context Protocol (MCP) conformance suite against
//! the MCP server.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use crate::shell::{Cargo, Steps, root, run as command};

/// The npm packages for the suite and for the Node.js version that it needs.
const PACKAGES: [&str; 2] = [
    "@modelcontextprotocol/conformance@0.2.0-alpha.12",
    "node@24",
];
const VERSIONS: [&str; 2] = ["2025-11-25", "2026-07-28"];

/// Installs the suite into `.tools/` if it is missing, and tests the server against the
/// requirements of each protocol version.
pub(crate) fn run(cargo: Cargo) -> Result<()> {
    cargo.run("build -p nexus-tests --example conformance")?;
    let folder = root().join(".tools/conformance");
    let programs = folder.join("node_modules/.bin");
    if !programs.join("conformance").exists() {
        std::fs::create_dir_all(&folder).context("could not create .tools/conformance")?;
        let folder = folder.to_string_lossy();
        command(
            "npm",
            ["install", "--prefix", &folder].into_iter().chain(PACKAGES),
        )
        .context("npm could not install the suite; is the registry reachable?")?;
    }
    let mut server = Command::new(root().join("target/debug/examples/conformance"))
        .stdout(Stdio::piped())
        .spawn()
        .context("could not start the server")?;
    let mut url = String::new();
    let told = BufReader::new(
        server
            .stdout
            .take()
            .context("the server's standard output is not piped")?,
    );
    let told = { told }.read_line(&mut url);
    let mut steps = Steps::default();
    for version in VERSIONS {
        steps.step(version, || {
            let suite = programs.join("conformance");
            let suite = suite.to_string_lossy();
            let arguments = ["server", "--url", url.trim(), "--requirements", version];
            command(
                programs.join("node"),
                [&*suite].into_iter().chain(arguments),
            )
        });
    }
    server.kill().context("could not stop the server")?;
    server.wait().context("could not wait for the server")?;
    told.context("could not read the server's URL from its output")?;
    steps.finish()
}
