//! Shares the CPU and the memory of a process between zones and keys. This crate is internal to Nexus.
//!
//! Every task works for a [`Tenant`]. A [`FairSemaphore`] divides a resource between tenants. [`cpu`]
//! uses it to queue heavy work, and [`memory`] to keep requests within their node's budget.
#![deny(missing_docs)]

pub mod cpu;
pub mod disk;
pub mod memory;
mod semaphore;
mod tenant;

#[cfg(test)]
mod tests;
pub mod worker;

pub use semaphore::{Capacity, FairSemaphore, Load, Permit};
pub use tenant::Tenant;
