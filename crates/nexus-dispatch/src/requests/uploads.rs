//! Requests for resumable uploads.

use nexus_api::{Changed, WriteOptions};
use nexus_kernel::{ByteStream, Error, Result, Timestamp};

use super::requests;

requests! {
    BeginUpload => Upload: "begin_upload", Change [Path(path); Stays];
    GetUpload => Upload: "get_upload", Read [Zone; Stays];
    ContinueUpload => (Upload, Option<Changed>): "continue_upload", Change [Path(path); Stays];
    DeleteUpload => (): "delete_upload", Change [Zone; Stays];
}

/// The state of an upload.
pub struct Upload {
    /// The id of the upload, which is valid only with the API key that began it.
    pub id: u64,
    /// The length of the whole content.
    pub size: u64,
    /// How many bytes have arrived.
    pub received: u64,
    /// The text that the client supplied when it began the upload.
    pub about: String,
    /// When the upload is removed if no more data arrives.
    pub expires: Timestamp,
}

/// Begins an upload. Fails if writing the file would currently be rejected.
pub struct BeginUpload {
    /// The path of the file.
    pub path: String,
    /// How the file will be written.
    pub options: WriteOptions,
    /// The length of the whole content.
    pub size: u64,
    /// Client-defined text that is stored with the upload.
    pub about: String,
}

/// Returns an upload by its id, and interrupts any request that is still appending to it.
pub struct GetUpload(pub u64);

/// Appends to an upload. The file is written when the last byte arrives.
pub struct ContinueUpload {
    /// The id of the upload.
    pub id: u64,
    /// The number of bytes that must already have arrived. On a mismatch, the error has the fact
    /// `upload_offset`.
    pub offset: u64,
    /// The next bytes.
    pub body: ByteStream,
    /// Discard the whole body if it ends with an error.
    pub atomic: bool,
    /// The path of the file.
    pub path: String,
    /// How the file is written.
    pub options: WriteOptions,
}

impl ContinueUpload {
    /// Checks that the request continues where the upload has stopped.
    ///
    /// # Errors
    ///
    /// `Conflict`, with the fact `upload_offset`.
    pub fn check_offset(&self, received: u64) -> Result<()> {
        if self.offset == received {
            return Ok(());
        }
        let message = "the offset does not match the number of bytes received; send a HEAD \
             request to get the current offset";
        Err(Error::conflict(message).with("upload_offset", received))
    }
}

/// Removes an upload by its id. If the file was already written, it is not affected.
pub struct DeleteUpload(pub u64);
