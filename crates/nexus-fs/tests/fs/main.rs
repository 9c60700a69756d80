//! What the filesystem promises, over real drivers. Each test's doc comment is a sentence
//! of `docs/concepts/semantics.md`.
#![expect(clippy::unwrap_used, reason = "a test may fail by panicking")]

mod archive;
mod based_on;
mod batches;
mod by_inode;
mod clearing;
mod clocks;
mod collecting;
mod content;
mod costs;
mod cursors;
mod drafts;
mod edits;
mod erasing;
mod feed;
mod file_locks;
mod files;
mod fork_rights;
mod forks;
mod handles;
mod history;
mod interleaved;
mod lineage;
mod locks;
mod log;
mod long_records;
mod merges;
mod model;
mod mounted;
mod namespace;
mod once;
mod past;
mod races;
mod replacing;
mod retention;
mod rights;
mod service_rows;
mod snapshots;
mod spilling;
mod support;
mod tree_diff;
mod undo;
mod uploads;
mod workspaces;
