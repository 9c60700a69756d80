//! The gRPC messages and services of Nexus, and their conversions to and from the types of
//! `nexus-api`. The interface is documented in `proto/nexus/v1`. This crate is meant for users who
//! call a node.

mod codec;
mod wire;

pub use codec::Encoded;
pub use wire::{Field, Wire};

/// The generated code for version 1 of the gRPC interface.
pub mod v1 {
    #![expect(
        clippy::allow_attributes_without_reason,
        clippy::too_many_lines,
        reason = "generated code"
    )]
    tonic::include_proto!("nexus.v1");
}

/// The interface as an encoded `google.protobuf.FileDescriptorSet`, for programs that need to list
/// its services and methods.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// The maximum number of files in one [`v1::OpenAheadRequest`].
pub const OPEN_AHEAD_MAX: usize = 48;
