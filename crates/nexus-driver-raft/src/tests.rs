//! Whole replicas in one process, on a network and disks that fail as they are told.

mod checks;
mod contracts;
mod disk;
mod log;
mod reads;
mod simulation;
mod trouble;
mod world;
mod zones;
