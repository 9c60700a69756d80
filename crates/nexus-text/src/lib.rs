//! Text utilities: decoding, line diffs and merges in bounded time, expansion of paths in
//! settings, and the names of SQLite's files. This crate is internal to Nexus.
#![deny(missing_docs)]

mod diff;
mod encoding;
mod lines;
mod paths;
pub mod sqlite;
mod structure;

pub use diff::{Replacement, diff_lines, diff_tokens, equal_pairs};
pub use encoding::decode;
pub use lines::{
    LINE_STEPS_MAX, Merged, TEXT_BYTES_MAX, as_text, merge_file, merge_lines, merge_with_markers,
    steps_to_compare, unused_marker_length,
};
pub use paths::{ExpandError, escape_path, expand_path, is_unexpanded, models_folder};
pub use structure::breaks_structure;
