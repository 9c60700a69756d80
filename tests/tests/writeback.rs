//! Tests storage on a disk where a write is accepted and fails only later, during kernel writeback.
//! The kernel reports such an error once. Afterwards, reads return cached data that is not on the
//! disk, and flushes succeed.
//!
//! These tests need root and loop devices. xtask skips them on a machine that does not
//! provide these.

mod cluster;
mod disk;
mod metastore;
mod objects;
