//! What a node says to whoever starts it.

use nexus_service_api::CreatedKey;

use crate::RunningNode;

/// Where the `nexus` command looks when it is not told.
const USUAL_URL: &str = "http://127.0.0.1:2026";

/// Where it listens and, at the first start, the admin key and what to try.
pub(crate) fn text(node: &RunningNode) -> String {
    let url = node.url();
    let mut listening = format!("listening on {url}\n");
    if let Some(fingerprint) = node.fingerprint() {
        listening.push_str(&format!("fingerprint: {fingerprint}\n"));
    }
    if let Some(directory) = node.mounted_at() {
        listening.push_str(&format!("mounted on {}\n", directory.display()));
    }
    let Some(key) = node.admin_key() else {
        return listening;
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
         echo 'hello' | nexus write /hello.txt\n  nexus cat /hello.txt\n  nexus ls /\n",
        admin_key(key),
        key.secret,
    )
}

/// What it takes to have `nexus` where the node was built and not installed: `cargo run -p nexus-node` builds the node alone.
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

/// The one time a secret is shown.
pub(crate) fn admin_key(key: &CreatedKey) -> String {
    format!(
        "admin key: {}\n  keep it: only a hash of it is stored, and it is not shown again.\n  \
         `nexus keys create` makes more keys; if all are lost, stop the node and run `nexus-node admin-key`.\n",
        key.secret
    )
}
