//! A simple reference model of the filesystem, random operations, and the comparison of a real
//! zone with the model. This crate is internal: only tests use it.
#![expect(clippy::unwrap_used, reason = "a test may fail by panicking")]

pub mod compare;
pub mod ops;
pub mod rows;
pub mod semantics;
pub mod sequence;
pub mod subject;
pub mod tree;
pub mod zone;
