//! Tests that Python and TypeScript clients generated from `openapi.json` build and work.

use nexus_tests::{Home, installed_tools, sh};
use tempfile::TempDir;

/// Starts a node and runs a shell script in a folder that contains the node's OpenAPI description
/// as `api.json`.
fn with_description(script: &str) {
    let (home, folder) = (
        Home::new(),
        TempDir::with_prefix("nexus-generated-").expect("it is writable"),
    );
    let node = home.start();
    sh(
        folder.path(),
        &format!(
            "export NEXUS_URL={} NEXUS_API_KEY={}; TOOLS='{}'; cp '{}'/generated/* .
            curl -sSf $NEXUS_URL/api/v2/openapi.json -o api.json
            {script}",
            node.url(),
            node.key(),
            installed_tools().display(),
            env!("CARGO_MANIFEST_DIR"),
        ),
    );
}

#[test]
fn a_generated_python_client_works() {
    with_description(
        r#""$TOOLS/openapi/bin/openapi-python-client" generate --path api.json --config python.yaml --meta none --output-path nexus_api --fail-on-warning
        "$TOOLS/openapi/bin/python" -B client.py"#,
    );
}

#[test]
fn a_generated_typescript_client_compiles_and_works() {
    with_description(
        r#"ln -s "$TOOLS/openapi-fetch/node_modules" .
        "$TOOLS/openapi-typescript/node_modules/.bin/openapi-typescript" api.json -o api.ts
        "$TOOLS/openapi-typescript/node_modules/.bin/tsc" --strict --skipLibCheck --module nodenext --target es2022 client.mts
        node client.mjs"#,
    );
}
