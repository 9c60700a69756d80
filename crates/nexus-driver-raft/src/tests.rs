//! Tests complete replicas in one process, on a simulated network and disks with injected faults.

mod asynchronous;
mod checks;
mod contracts;
mod coordinator;
mod disk;
mod elections;
mod lanes;
mod log;
mod placed;
mod reads;
mod simulation;
mod trouble;
mod world;
mod zones;
