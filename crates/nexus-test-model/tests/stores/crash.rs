//! Crash tests of the whole filesystem on redb and the local object store, with simulated power
//! loss and failing stores. Acknowledged changes must survive, other changes must be all or
//! nothing, and no reference may point to missing data.
//!
//! For a longer search, run `cargo xtask wide` and raise `RUNS` in `faults.rs`. Each seed gives a
//! different scenario, and a failure prints its seed.

mod books;
mod collecting;
mod deeds;
mod disks;
mod far_away;
mod faults;
mod forking;
mod inspect;
mod locking;
mod machine;
mod power_loss;
mod through_handles;
mod undoing;
