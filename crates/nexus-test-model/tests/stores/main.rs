//! The filesystem on real drivers: S3, SQL, Raft, and local disks that lose power. These tests are
//! not in `nexus-fs`, so that its own tests build without the libraries of those drivers.
#![expect(clippy::unwrap_used, reason = "a test may fail by panicking")]

mod bucket;
mod cluster;
mod crash;
mod model;
mod projection;
