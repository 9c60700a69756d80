//! The whole filesystem, over redb and the local object store, on machines that lose their
//! power and on stores that fail: what was acknowledged stays, what was not is there or not
//! as a whole, and nothing ever points at what is gone.
//!
//! To look further than a build has time for, run `cargo xtask wide`, and raise `RUNS`
//! in `faults.rs`; every seed is another story, and a failure prints its seed.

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
