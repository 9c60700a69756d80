//! Searches, edits and compares the text of files.

pub(crate) mod comparer;
pub mod edit;
pub(crate) mod edit_file;
pub(crate) mod encoding;
pub(crate) mod file_diff;
pub(crate) mod pattern;
pub(crate) mod search;
