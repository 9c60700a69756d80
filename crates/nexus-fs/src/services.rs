//! What a zone stores for its services, and what it tells them.

pub(crate) mod approval;
pub(crate) mod fingerprints;
pub(crate) mod locator;
pub(crate) mod privacy;
pub(crate) mod progress_records;
pub(crate) mod projection;
pub(crate) mod read_audit;
pub(crate) mod service_rows;
pub(crate) mod settings;
