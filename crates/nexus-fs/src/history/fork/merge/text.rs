//! Runs a three-way text merge away from the threads that serve requests.

use bytes::Bytes;
use nexus_kernel::Result;
use nexus_text::merge_bytes;
pub use nexus_text::{
    LINE_STEPS_MAX as MERGE_LINE_STEPS_MAX, TEXT_BYTES_MAX as MERGE_TEXT_BYTES_MAX,
};
pub(crate) use nexus_text::{Merged, steps_to_compare};

use crate::compute::compute;

/// Combines the changes that both sides made to `base`, putting markers around the lines that
/// conflict. Returns `None` if the contents are not texts in one encoding, or differ too much.
pub(crate) async fn merge(path: &str, contents: [Bytes; 3]) -> Result<Option<Merged<Vec<u8>>>> {
    let path = path.to_owned();
    compute(move || {
        let contents = contents.each_ref().map(|it| &it[..]);
        merge_bytes(&path, contents, MERGE_LINE_STEPS_MAX)
    })
    .await
}
