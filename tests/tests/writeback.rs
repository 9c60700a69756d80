//! Disks on which a write fails late: not when it is made, but when the kernel writes it back. That is
//! told once. From then on the machine shows what the disk does not hold, and flushes answer yes.
//!
//! As root, with loop devices. Where a machine has neither, `cargo xtask ci` leaves this out.

mod cluster;
mod disk;
mod metastore;
mod objects;
