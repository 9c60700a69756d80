//! Runs a three-way text merge away from the threads that serve requests.

use nexus_kernel::Result;
use nexus_text::merge_file;
pub use nexus_text::{
    LINE_STEPS_MAX as MERGE_LINE_STEPS_MAX, TEXT_BYTES_MAX as MERGE_TEXT_BYTES_MAX,
};
pub(crate) use nexus_text::{Merged, as_text, steps_to_compare};

use crate::compute::compute;

/// Combines the changes that both sides made to `base`, putting markers around the lines that
/// conflict. Returns `None` if the texts differ too much.
pub(crate) async fn merge(path: &str, [base, ours, theirs]: [String; 3]) -> Result<Option<Merged>> {
    let path = path.to_owned();
    compute(move || merge_file(&path, [&base, &ours, &theirs], MERGE_LINE_STEPS_MAX)).await
}
