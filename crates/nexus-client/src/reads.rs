//! Reading: attributes, listings, content, metadata.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use futures::stream::{self, BoxStream, TryStreamExt};
use nexus_api::page::Page;
use nexus_api::{
    At, DirEntry, Duplicates, FindDuplicates, GetMetadata, GetRevision, GetTags, ListDirectory,
    MeasureUsage, Retry, Stat, StatPath, Usage, ask,
};
use nexus_kernel::{ByteStream, Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_proto::v1::{self, read_response::Part};
use tonic::Streaming;

use crate::call::received;
use crate::connection::Client;
use crate::error::{from_status, misunderstood};
use crate::options::{ListOptions, ReadOptions};
use crate::paging::{all_pages, page_size};

/// Most bytes that [`Client::read`] holds in memory.
const READ_BYTES_MAX: u64 = 64 << 20;

/// An open file: its attributes, and the bytes asked for.
pub struct Content {
    /// The attributes the bytes belong to.
    pub stat: Stat,
    /// Which bytes `body` carries.
    pub range: Range<u64>,
    /// The bytes.
    pub body: ByteStream,
}

/// A file read whole, or a range of it.
#[derive(Clone, Debug)]
pub struct FileBytes {
    /// The attributes the bytes belong to.
    pub stat: Stat,
    /// The bytes.
    pub bytes: Bytes,
}

#[compile_once]
impl Client {
    /// The attributes of what `path` names; symbolic links are followed.
    ///
    /// # Errors
    ///
    /// `NotFound` if nothing is there.
    pub async fn stat(&self, path: &str, at: At) -> Result<Stat> {
        self.attributes(path, at, false).await
    }

    /// The attributes of what `path` names, of a symbolic link its own.
    ///
    /// # Errors
    ///
    /// `NotFound` if nothing is there.
    pub async fn lstat(&self, path: &str, at: At) -> Result<Stat> {
        self.attributes(path, at, true).await
    }

    async fn attributes(&self, path: &str, at: At, no_follow: bool) -> Result<Stat> {
        let ask = ask!(StatPath {
            path: path.to_owned(),
            at,
            no_follow,
        });
        self.call(ask).await
    }

    /// One page of a directory, or of all below it: by name in byte order, depth first.
    ///
    /// # Errors
    ///
    /// `NotFound`, `WrongType` if it is not a directory.
    pub async fn list(&self, path: &str, options: ListOptions) -> Result<Page<DirEntry>> {
        let page = self.call(list_request(path, options)).await?;
        Ok(Page {
            items: page.entries,
            next: page.next,
        })
    }

    /// Every entry of a directory, or of all below it, asked for page by page as it is
    /// consumed. Name a revision in `options.at` to see one state across pages.
    #[must_use]
    pub fn list_all(
        &self,
        path: &str,
        options: ListOptions,
    ) -> BoxStream<'static, Result<DirEntry>> {
        all_pages!(self, list_request(path, options), entries)
    }

    /// Opens a file, or a range or a version of it.
    ///
    /// # Errors
    ///
    /// `NotFound`, `WrongType` if it is not a file, `InvalidArgument` for a range that begins
    /// beyond the end. The body ends with an error if the connection is lost.
    pub async fn open(&self, path: &str, options: ReadOptions) -> Result<Content> {
        let request = v1::ReadRequest {
            path: path.to_owned(),
            at: options.at.as_str().to_owned(),
            offset: options.offset,
            length: options.length,
            version: options.version,
        };
        let request = &request;
        let read = |client: Self| async move {
            client
                .files()
                .read(request.clone())
                .await
                .map_err(from_status)
        };
        let answer = Box::pin(self.retrying(Retry::Always, || true, read)).await?;
        let mut parts = answer.into_inner();
        let first = parts.message().await.map_err(from_status)?;
        let Some(Part::Header(header)) = first.and_then(|response| response.part) else {
            return Err(misunderstood("a read without a header"));
        };
        let range = header.offset..header.offset + header.length;
        let stat = received(header.stat.unwrap_or_default())?;
        Ok(Content {
            stat,
            body: body(parts, header.length),
            range,
        })
    }

    /// Reads a file, or a range or a version of it, into memory.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open), and `LimitExceeded` for more than 64 MiB.
    pub async fn read(&self, path: &str, options: ReadOptions) -> Result<FileBytes> {
        let mut content = self.open(path, options).await?;
        let length = content.range.end - content.range.start;
        if length > READ_BYTES_MAX {
            return Err(
                Error::limit("too much to read into memory; open the file and stream it")
                    .with("path", path)
                    .with("bytes", length)
                    .with("bytes_max", READ_BYTES_MAX),
            );
        }
        let mut bytes = BytesMut::new();
        while let Some(piece) = content.body.try_next().await? {
            bytes.extend_from_slice(&piece);
        }
        Ok(FileBytes {
            stat: content.stat,
            bytes: bytes.freeze(),
        })
    }

    /// What a subtree holds.
    ///
    /// # Errors
    ///
    /// `NotFound` if nothing is there.
    pub async fn usage(&self, path: &str, at: At) -> Result<Usage> {
        let path = path.to_owned();
        self.call(ask!(MeasureUsage { path, at })).await
    }

    /// Custom metadata, by key.
    ///
    /// # Errors
    ///
    /// `NotFound` if nothing is there.
    pub async fn metadata(&self, path: &str, at: At) -> Result<Vec<(String, Bytes)>> {
        let path = path.to_owned();
        let found = self.call(ask!(GetMetadata { path, at })).await?;
        Ok(found.metadata.into_iter().collect())
    }

    /// The tags of a file or directory.
    ///
    /// # Errors
    ///
    /// `NotFound` if nothing is there.
    pub async fn tags(&self, path: &str, at: At) -> Result<Vec<String>> {
        let path = path.to_owned();
        Ok(self.call(ask!(GetTags { path, at })).await?.tags)
    }

    /// Files with equal content, at least `min_bytes` large; at most `limit` sets of them, or
    /// the node's default if 0.
    ///
    /// # Errors
    ///
    /// `NotFound` if nothing is there.
    pub async fn duplicates(
        &self,
        path: &str,
        min_bytes: u64,
        limit: u32,
    ) -> Result<Vec<Duplicates>> {
        let ask = ask!(FindDuplicates {
            path: path.to_owned(),
            min_bytes,
            limit: page_size(limit),
        });
        self.call(ask).await
    }

    /// The newest revision.
    ///
    /// # Errors
    ///
    /// Only those of any call.
    pub async fn revision(&self) -> Result<Revision> {
        Ok(self.call(GetRevision::default()).await?.revision)
    }
}

/// The pieces of a read, and an error if there are fewer bytes than announced.
fn body(parts: Streaming<v1::ReadResponse>, length: u64) -> ByteStream {
    Box::pin(stream::try_unfold(
        (parts, length),
        |(mut parts, left)| async move {
            match parts
                .message()
                .await
                .map_err(from_status)?
                .map(|response| response.part)
            {
                Some(Some(Part::Data(data))) => {
                    let left = left.checked_sub(data.len() as u64);
                    let left = left.ok_or_else(|| misunderstood("more bytes than announced"))?;
                    Ok(Some((data, (parts, left))))
                }
                Some(_) => Err(misunderstood("a second header in a read")),
                None if left > 0 => Err(Error::unavailable(
                    "the node stopped in the middle of a file; read it again",
                )),
                None => Ok(None),
            }
        },
    ))
}

fn list_request(path: &str, options: ListOptions) -> ListDirectory {
    ask!(ListDirectory {
        path: path.to_owned(),
        limit: page_size(options.limit),
        ..options.{at, recursive, details, cursor}
    })
}
