//! Store maintenance: garbage collection, verification, and the search for duplicate files.

use bytes::Bytes;
use nexus_kernel::{Error, Result};

mod damage;
mod duplicates;
mod gc;
mod verify;

pub(crate) use damage::{DAMAGED_MAX, DamageSearch, blobs_of, record_of};
pub use duplicates::{Duplicates, SeenFiles};
pub use gc::GcProgress;
pub(crate) use gc::REQUESTS_AT_ONCE;
pub use nexus_api::{GcReport, VerifyProgress};

/// Encodes the counters and the position of a collection or verification. Jobs store the result.
fn encode_cursor(numbers: [u64; 5], position: &[u8]) -> String {
    serde_json::json!([numbers, hex::encode(position)]).to_string()
}

fn decode_cursor(cursor: &str) -> Result<([u64; 5], Bytes)> {
    let (numbers, position): (_, &str) =
        serde_json::from_str(cursor).map_err(|_| invalid_cursor())?;
    let position = hex::decode(position).map_err(|_| invalid_cursor())?;
    Ok((numbers, position.into()))
}

fn invalid_cursor() -> Error {
    Error::invalid("the cursor is not valid for this work; start again without it")
}
