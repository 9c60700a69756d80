//! Texts as people save them: their encodings, and their lines compared and merged in bounded time.
#![deny(missing_docs)]

mod encoding;
mod lines;

pub use encoding::decode;
pub use lines::{LINE_STEPS_MAX, Merged, TEXT_BYTES_MAX, as_text, merge_lines, steps_to_compare};
