//! The parts of this benchmark that other test tools also use. None of them depends on Nexus.

#![expect(clippy::print_stderr, reason = "a report shows its progress")]

pub mod http;
pub mod memory;
pub mod noise;
pub mod process;
pub mod proxy;
pub mod report;
pub mod rounds;
