//! Reads and changes files and directories: by path, through handles, or as S3 objects.

pub(crate) mod based_on;
pub(crate) mod handles;
pub(crate) mod idempotency;
pub(crate) mod list;
pub(crate) mod meta;
pub(crate) mod quotas;
pub(crate) mod read;
pub(crate) mod rewrite;
pub mod s3;
pub(crate) mod uploads;
pub(crate) mod writes;
