//! Generates the protobuf types for the messages that members exchange and the records that they
//! store.

/// A symbolic link to the workspace's folder, which `cargo package` copies into the crate.
const ROOT: &str = "proto";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed={ROOT}/nexus/cluster");
    let descriptors = protox::compile(["nexus/cluster/v1/transport.proto"], [ROOT])?;
    Ok(tonic_prost_build::configure()
        .bytes(".")
        .compile_fds(descriptors)?)
}
