//! The S3 gateway, which serves directories as buckets. This crate is internal to Nexus.

mod gateway;
mod operations;

pub use gateway::respond;
