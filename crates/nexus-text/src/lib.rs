//! Text utilities: formats, encodings, line diffs and merges in bounded time, expansion of paths in
//! settings, and the names of SQLite's files. This crate is internal to Nexus.
#![deny(missing_docs)]

mod comparable;
mod diff;
mod encoding;
mod format;
mod lines;
mod lists;
pub mod mail;
pub mod parser;
mod paths;
pub mod sqlite;
mod structure;

pub use comparable::{Comparable, document_format, plain_text};
pub use diff::{Replacement, diff_lines, diff_tokens, equal_pairs};
pub use encoding::choice::{Basis, Detected, ENCODING_KEY, decode_lossy};
pub use encoding::detect::may_be_text;
pub use encoding::{Decoded, Encoding, LineCodec, StreamDecoder, decode};
pub use format::{COMPOUND_FILE, Format, HEAD_BYTES, Layout, RTF};
pub use lines::{
    LINE_STEPS_MAX, Merged, TEXT_BYTES_MAX, as_text, merge_bytes, merge_file, merge_lines,
    merge_with_markers, steps_to_compare, unused_marker_length,
};
pub use lists::short_list;
pub use paths::{ExpandError, escape_path, expand_path, is_unexpanded, models_folder};
pub use structure::breaks_structure;
