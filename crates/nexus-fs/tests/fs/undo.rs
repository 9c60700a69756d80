//! Undo and restore, over real drivers. Each test's doc comment is a sentence of
//! `docs/concepts/semantics.md`.

mod agents;
mod bound;
mod common;
mod conflicts;
mod holes;
mod kinds;
mod large;
mod meanwhile;
mod oracle;
mod random;
mod redo;
mod restores;
mod rights;
mod shared;
