//! Tests FUSE mounts served by the real binaries. The tests run filesystem test suites and real
//! programs, kill processes at random moments, and use unsuitable mount points and full disks.
//!
//! They need root and `/dev/fuse`. xtask skips them on a machine that does not provide
//! these.

mod accepting;
mod attributes;
mod budgets;
mod drive;
mod flushes;
mod kills;
mod large_directory;
mod new_directories;
mod new_readers;
mod proposed_commits;
mod proposed_repacks;
mod proposing;
mod remote;
mod sandboxes;
mod sites;
mod special_files;
mod suites;
mod system_files;
mod together;
mod trouble;
mod undo;
mod work;
mod workflow_links;
mod zones;
