//! The `relations` command, which runs the test suites of SpiceDB and OpenFGA against the
//! permission engine.

use std::path::Path;

use anyhow::{Context, Result};

use crate::shell::{Cargo, output, root, run as command};

/// A Python script that prints all files of both suites as one JSON document, so that the workspace
/// needs no YAML parser for them. JSON cannot represent infinite numbers, so those become strings.
const TO_JSON: &str = "
import json, pathlib, sys, yaml
def read(suite):
    files = pathlib.Path(sys.argv[1], suite).glob('*.yaml')
    return {file.stem: yaml.safe_load(file.read_bytes()) for file in files}
text = json.dumps({suite: read(suite) for suite in ['spicedb', 'openfga']})
print(json.dumps(json.loads(text, parse_constant=str)))
";

pub(crate) fn run(cargo: Cargo, folder: &Path) -> Result<()> {
    let folder = folder
        .canonicalize()
        .with_context(|| format!("could not open {}", folder.display()))?;
    let suites = output("python3", ["-c", TO_JSON, &folder.to_string_lossy()])
        .context("could not read the suites; is PyYAML installed?")?;
    cargo.run("build -p nexus-relations --example suites")?;
    let file = root().join("target/relations-suites.json");
    std::fs::write(&file, suites).with_context(|| format!("could not write {}", file.display()))?;
    command(root().join("target/debug/examples/suites"), [file])
}
