//! Requests that list and cancel resumable uploads that have not finished.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::Rfc3339;
use crate::operation::operations;

operations! { "files":
    ListUploads => UploadPage: "list_uploads", Get "/api/v2/uploads", "Uploads/List" [Zone; Stays];
    CancelUpload => UnfinishedUpload:
        "cancel_upload", Post "/api/v2/uploads/{id}/cancel", "Uploads/Cancel", with_query [Zone; Stays];
}

/// A resumable upload whose file has not been written yet.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct UnfinishedUpload {
    /// The id of the upload, which is the last part of its URL.
    pub id: u64,
    /// The file that the upload will write. Earlier versions of Nexus did not record it.
    pub path: Option<String>,
    /// The principal that began the upload, as `kind:id`. Earlier versions did not record it.
    pub owner: Option<String>,
    /// The id of the API key that began the upload.
    pub key_id: Option<String>,
    /// The size of the whole content in bytes.
    pub size: u64,
    /// The number of bytes that have been received.
    pub received: u64,
    /// When the upload expires if no more data arrives.
    #[serde_as(as = "Rfc3339")]
    pub expires: Timestamp,
}

/// One page of unfinished uploads.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct UploadPage {
    /// The uploads, grouped by API key.
    pub uploads: Vec<UnfinishedUpload>,
    /// The cursor of the next page, if there is one.
    pub next: Option<String>,
}

/// List the unfinished uploads of your API key, or of the whole zone.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListUploads {
    /// List the uploads of all keys. Requires admin rights.
    #[serde(default)]
    pub all: bool,
    /// The maximum number of uploads to return, at most 500. The default is 100.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// Cancel an unfinished upload, and delete the data that it has received.
///
/// Cancelling the upload of another API key requires admin rights.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CancelUpload {
    /// The id of the upload.
    pub id: u64,
}
