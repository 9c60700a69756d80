//! The fields of the messages in `proto/nexus/v1` that the clients use. They are declared here so
//! that the test shares no code with the node. A `oneof` is encoded like a set of optional fields.

use prost::Message;

#[derive(Message)]
pub(super) struct ReadRequest {
    #[prost(string, tag = "1")]
    pub(super) path: String,
}

#[derive(Message)]
pub(super) struct ReadResponse {
    #[prost(message, optional, tag = "1")]
    pub(super) header: Option<ReadHeader>,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) data: Vec<u8>,
}

#[derive(Message)]
pub(super) struct ReadHeader {
    #[prost(message, optional, tag = "1")]
    pub(super) stat: Option<Stat>,
}

#[derive(Message)]
pub(super) struct Stat {
    #[prost(string, tag = "4")]
    pub(super) etag: String,
    #[prost(uint64, tag = "6")]
    pub(super) revision: u64,
}

#[derive(Message)]
pub(super) struct WriteRequest {
    #[prost(message, optional, tag = "1")]
    pub(super) header: Option<WriteHeader>,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) data: Vec<u8>,
}

#[derive(Message)]
pub(super) struct WriteHeader {
    #[prost(string, tag = "1")]
    pub(super) path: String,
    #[prost(message, optional, tag = "2")]
    pub(super) options: Option<WriteOptions>,
}

#[derive(Message)]
pub(super) struct WriteOptions {
    #[prost(message, optional, tag = "1")]
    pub(super) precondition: Option<Precondition>,
}

#[derive(Message)]
pub(super) struct Precondition {
    #[prost(string, tag = "1")]
    pub(super) etag: String,
    #[prost(bool, tag = "3")]
    pub(super) absent: bool,
}

#[derive(Message)]
pub(super) struct Changed {
    #[prost(uint64, tag = "1")]
    pub(super) revision: u64,
    #[prost(message, optional, tag = "2")]
    pub(super) stat: Option<Stat>,
}

#[derive(Message)]
pub(super) struct AcquireLockRequest {
    #[prost(string, tag = "1")]
    pub(super) resource: String,
    #[prost(uint64, tag = "3")]
    pub(super) ttl_ms: u64,
    #[prost(uint64, tag = "4")]
    pub(super) wait_ms: u64,
}

#[derive(Message)]
pub(super) struct Lease {
    #[prost(uint64, tag = "3")]
    pub(super) token: u64,
}

#[derive(Message)]
pub(super) struct ReleaseLockRequest {
    #[prost(string, tag = "1")]
    pub(super) resource: String,
    #[prost(uint64, tag = "2")]
    pub(super) token: u64,
}

#[derive(Message)]
pub(super) struct ErrorDetail {
    #[prost(string, tag = "1")]
    pub(super) kind: String,
    #[prost(string, tag = "2")]
    pub(super) message: String,
    #[prost(bool, tag = "4")]
    pub(super) outcome_unknown: bool,
}
