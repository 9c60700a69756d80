//! Three versions of a text made one, beside the threads that answer requests.

use nexus_kernel::Result;
use nexus_text::merge_lines;
pub use nexus_text::{
    LINE_STEPS_MAX as MERGE_LINE_STEPS_MAX, TEXT_BYTES_MAX as MERGE_TEXT_BYTES_MAX,
};
pub(crate) use nexus_text::{Merged, as_text, steps_to_compare};

use crate::compute::compute;

/// Takes in what both sides changed of `base`; lines that both did are marked. None if the texts
/// differ in too much.
pub(crate) async fn merge(base: String, ours: String, theirs: String) -> Result<Option<Merged>> {
    compute(move || merge_lines([&base, &ours, &theirs], MERGE_LINE_STEPS_MAX)).await
}
