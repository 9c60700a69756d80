//! Tests undo and restore on real drivers. `docs/concepts/semantics.md` describes their guarantees.

mod agents;
mod attribution;
mod blame;
mod bound;
mod common;
mod conflicts;
mod holes;
mod jobs;
mod kinds;
mod large;
mod meanwhile;
mod moved_over;
mod oracle;
mod prefixes;
mod random;
mod rebuilt;
mod redo;
mod restores;
mod review;
mod rights;
mod saves;
mod shared;
mod stepwise;
