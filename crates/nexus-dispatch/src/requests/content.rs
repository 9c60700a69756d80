//! Requests that read and write the content of a file.

use bytes::Bytes;
use futures::future::BoxFuture;
use nexus_api::crossing::Parts;
use nexus_api::{AtMount, Changed, Operation, PathField, Policy, Routing, Row, Verb, WriteOptions};
use nexus_client::Client;
pub use nexus_client::{Content, FileBytes, ReadOptions};
use nexus_kernel::{ByteStream, Kind, Result};

use super::requests;
use crate::Request;

/// Opens a file, or a range or a version of it.
#[derive(Clone)]
pub struct OpenFile {
    /// The path of the file.
    pub path: String,
    /// The state, range or version to read.
    pub options: ReadOptions,
}

/// Reads a file, or a range or a version of it, into memory.
#[derive(Clone)]
pub struct ReadFile(pub OpenFile);

/// Creates a file or replaces its content.
pub struct WriteFile {
    /// The path of the file.
    pub path: String,
    /// The new content.
    pub body: Body,
    /// Conditions, durability and metadata.
    pub options: WriteOptions,
}

/// Returns the error of a [`CheckSpace`](nexus_api::CheckSpace) if it should stop the write that was
/// announced. The write reports all other problems itself, and an earlier release lacks the check.
///
/// # Errors
///
/// `LimitExceeded` if the check returned it.
pub fn refusal_of_announced<T>(checked: Result<T>) -> Result<()> {
    match checked {
        Err(error) if error.kind() == Kind::LimitExceeded => Err(error),
        _ => Ok(()),
    }
}

/// The content of a [`WriteFile`].
pub enum Body {
    /// Content that is in memory.
    Whole(Bytes),
    /// Content of any length. If the stream fails, nothing is changed.
    Streamed(ByteStream),
}

requests! { forwarded:
    WriteFile => Changed: "write", Change
        [Path(path), retry_with_key; Crosses, durability(options.durability); copied by WriteFile::copy_if_whole];
}

impl WriteFile {
    fn copy_if_whole(&self) -> Option<Self> {
        let Body::Whole(bytes) = &self.body else {
            return None;
        };
        Some(Self {
            path: self.path.clone(),
            body: Body::Whole(bytes.clone()),
            options: self.options.clone(),
        })
    }
}

impl Operation for OpenFile {
    type Answer = Content;
    const ROW: Row = Row::new("read", Verb::Get, "", "", "internal");
    const POLICY: Policy = Policy::new(&Self::ROW, Routing::Path)
        .replica()
        .at_mount(AtMount::Crosses);

    fn path_within(&self, directory: &str) -> Option<&str> {
        self.path.within(directory)
    }

    fn reads_present(&self) -> bool {
        self.options.at.is_latest() && self.options.version.is_none()
    }

    fn parts(&mut self) -> Parts<'_> {
        Parts::default()
            .enters(&mut self.path)
            .at(&mut self.options.at)
    }

    nexus_api::at_mount! { Operation Crosses }
}

impl Operation for ReadFile {
    type Answer = FileBytes;
    const ROW: Row = OpenFile::ROW;
    const POLICY: Policy = OpenFile::POLICY;

    fn path_within(&self, directory: &str) -> Option<&str> {
        self.0.path_within(directory)
    }

    fn reads_present(&self) -> bool {
        self.0.reads_present()
    }

    fn parts(&mut self) -> Parts<'_> {
        self.0.parts()
    }

    nexus_api::at_mount! { Operation Crosses }
}

impl Request for OpenFile {
    fn send(self, client: Client) -> BoxFuture<'static, Result<Content>> {
        Box::pin(async move { client.open(&self.path, self.options).await })
    }
}

impl Request for ReadFile {
    fn send(self, client: Client) -> BoxFuture<'static, Result<FileBytes>> {
        Box::pin(async move { client.read(&self.0.path, self.0.options).await })
    }
}

impl Request for WriteFile {
    fn send(self, client: Client) -> BoxFuture<'static, Result<Changed>> {
        Box::pin(async move {
            match self.body {
                Body::Whole(bytes) => client.write(&self.path, bytes, self.options).await,
                Body::Streamed(body) => client.write_stream(&self.path, body, self.options).await,
            }
        })
    }
}
