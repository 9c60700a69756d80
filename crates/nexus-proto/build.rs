//! Generates the gRPC code from `proto/nexus/v1`. It uses a protobuf compiler written in Rust, so
//! that no system `protoc` is needed.

use std::error::Error;
use std::path::Path;

use prost::Message;

/// A symbolic link to the workspace's folder, which `cargo package` copies into the crate.
const ROOT: &str = "proto";
const FILES: &[&str] = &[
    "nexus/v1/types.proto",
    "nexus/v1/files.proto",
    "nexus/v1/inodes.proto",
    "nexus/v1/admin.proto",
    "nexus/v1/locks.proto",
    "nexus/v1/archive.proto",
    "nexus/v1/compare.proto",
    "nexus/v1/feed.proto",
    "nexus/v1/snapshots.proto",
    "nexus/v1/retention.proto",
    "nexus/v1/uploads.proto",
    "nexus/v1/buckets.proto",
    "nexus/v1/stores.proto",
    "nexus/v1/records.proto",
    "nexus/v1/jobs.proto",
    "nexus/v1/tasks.proto",
    "nexus/v1/sharing.proto",
    "nexus/v1/zones.proto",
    "nexus/v1/quotas.proto",
    "nexus/v1/conflicts.proto",
    "nexus/v1/federation.proto",
    "nexus/v1/zone_api.proto",
    "nexus/v1/sites.proto",
    "nexus/v1/backups.proto",
    "nexus/v1/cluster.proto",
    "nexus/v1/people.proto",
    "nexus/v1/links.proto",
    "nexus/v1/credentials.proto",
    "nexus/v1/accounts.proto",
    "nexus/v1/audit.proto",
    "nexus/v1/hooks.proto",
    "nexus/v1/subscriptions.proto",
    "nexus/v1/workflows.proto",
    "nexus/v1/workspaces.proto",
    "nexus/v1/proposals.proto",
    "nexus/v1/undo.proto",
    "nexus/v1/finding.proto",
    "nexus/v1/memories.proto",
    "nexus/v1/learning.proto",
    "nexus/v1/skills.proto",
    "nexus/v1/contexts.proto",
];

/// The generated clients that `nexus-client` uses. Everything else goes through the operation table.
const CLIENTS_IN_USE: [&str; 4] = [
    "archive_client",
    "buckets_client",
    "files_client",
    "inodes_client",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={ROOT}/nexus/v1");
    let descriptors = protox::compile(FILES, [ROOT])?;
    let out = std::env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?;
    std::fs::write(
        Path::new(&out).join("descriptors.bin"),
        descriptors.encode_to_vec(),
    )?;
    tonic_prost_build::configure()
        .bytes(".")
        .codec_path("crate::codec::Presized")
        .compile_fds(descriptors)?;
    let generated = Path::new(&out).join("nexus.v1.rs");
    let code = std::fs::read_to_string(&generated)?;
    std::fs::write(generated, String::from_iter(code.lines().map(gate_stub)))?;
    Ok(())
}

/// Puts an unused client or server module behind the feature `stubs`, given the line that opens it.
/// tonic can add such an attribute only to all of these modules or to none.
fn gate_stub(line: &str) -> String {
    let module = line
        .strip_prefix("pub mod ")
        .and_then(|it| it.strip_suffix(" {"));
    let is_stub = |name: &str| name.ends_with("_client") || name.ends_with("_server");
    match module.is_some_and(|name| is_stub(name) && !CLIENTS_IN_USE.contains(&name)) {
        true => format!("#[cfg(feature = \"stubs\")]\n{line}\n"),
        false => format!("{line}\n"),
    }
}
