//! Runs CPU-intensive work outside the async runtime's worker threads.

pub use nexus_resources::cpu::compute;
