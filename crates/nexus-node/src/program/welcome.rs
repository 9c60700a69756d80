//! The text that a node prints when it starts. Programs parse these lines, so they must not change.

use nexus_service_api::CreatedKey;

use crate::RunningNode;

/// The URL that the `nexus` command uses by default.
const USUAL_URL: &str = "http://127.0.0.1:2026";

/// Returns the node's URLs and, on the first start, the admin key and some commands to try.
pub(crate) fn text(node: &RunningNode) -> String {
    let url = node.url();
    let mut listening = format!("listening on {url}\n");
    if let Some(fingerprint) = node.fingerprint() {
        listening.push_str(&format!("fingerprint: {fingerprint}\n"));
    }
    if let Some(directory) = node.mounted_at() {
        listening.push_str(&format!("mounted on {}\n", directory.display()));
    }
    let console = format!("console: {url}/console/\n");
    let Some(key) = node.admin_key() else {
        return listening + &console;
    };
    let mut point = way_to_the_command().unwrap_or_default();
    if url != USUAL_URL {
        point += &format!("  export NEXUS_URL={url}\n");
    }
    if let Some(fingerprint) = node.fingerprint() {
        point += &format!("  export NEXUS_FINGERPRINT={fingerprint}\n");
    }
    format!(
        "{listening}{}\nto try it, in another terminal:\n{point}  export NEXUS_API_KEY={}\n  \
         echo 'hello' | nexus write /hello.txt\n  nexus cat /hello.txt\n  nexus ls /\n\n{console}",
        admin_key(key),
        key.secret,
    )
}

/// Returns the shell commands that make `nexus` available if the node runs from Cargo's target
/// folder. `cargo run -p nexus-node` builds only the node.
fn way_to_the_command() -> Option<String> {
    let node = std::env::current_exe().ok()?;
    let folder = node.parent()?;
    if !folder.join(".cargo-lock").exists() {
        return None;
    }
    let build = match folder.join("nexus").exists() {
        true => "",
        false if folder.ends_with("release") => "  cargo build --release -p nexus-cli\n",
        false => "  cargo build -p nexus-cli\n",
    };
    Some(format!(
        "{build}  export PATH=\"{}:$PATH\"\n",
        folder.display()
    ))
}

/// Formats a new admin key. This is the only time that its secret is shown.
pub(crate) fn admin_key(key: &CreatedKey) -> String {
    format!(
        "admin key: {}\n  keep it: only a hash of it is stored, and it is not shown again.\n  \
         `nexus keys create` makes more keys; if all are lost, stop the node and run `nexus-node admin-key`.\n",
        key.secret
    )
}
