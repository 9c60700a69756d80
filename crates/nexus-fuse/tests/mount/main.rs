//! Integration tests that mount a zone through FUSE and use it through system calls.
#![expect(clippy::unwrap_used, reason = "a test may fail by panicking")]

mod allocate;
mod attributes;
mod callers;
mod coherence;
mod files;
mod listing;
mod locks;
mod mounting;
mod names;
mod oracle;
mod passthrough;
mod past;
mod replaced;
mod support;
mod trouble;
mod xattrs;
