//! Client methods that change file contents, names, attributes and metadata.

use bytes::Bytes;
use futures::channel::oneshot;
use futures::stream::{self, Stream, StreamExt};
use nexus_api::{
    Append, Batch, BatchStep, CONTENT_LENGTH_HEADER, ChangeAttributes, Changed, Copy, Edit,
    EditFile, Edited, MakeDirectory, MakeHardLink, MakeSymlink, MergedWrite, MkdirOptions,
    MoveOptions, Remove, Rename, Retry, SetMetadata, SetTags, Sync, WriteBasedOn, WriteOptions,
    ask,
};
use nexus_kernel::{ByteStream, Durability, Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_proto::Wire;
use nexus_proto::v1::{self, write_request::Part};

use crate::call::received;
use crate::connection::Client;
use crate::error::from_status_of_change;
use crate::options::{EditOptions, RemoveOptions, SetAttributes};
use crate::replay::Replay;

/// The maximum number of bytes in one message of a streamed write or import. It is well below the
/// largest message that the node accepts.
const PIECE_BYTES_MAX: usize = 256 << 10;

#[compile_once]
impl Client {
    /// Creates a file or replaces its content.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` or `AlreadyExists` if the precondition fails, `NotFound` if the parent
    /// directory is missing, and `WrongType` if the path is a directory.
    pub async fn write(
        &self,
        path: &str,
        content: Bytes,
        options: WriteOptions,
    ) -> Result<Changed> {
        let size = Some(content.len() as u64);
        let body = Box::pin(stream::once(async { Ok(content) }));
        self.write_announced(path, body, size, options).await
    }

    /// Works like [`write_stream`](Self::write_stream), and announces the expected size if it is
    /// known. The node refuses a content that cannot fit into a quota before it reads the stream.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`write`](Self::write).
    pub async fn write_announced(
        &self,
        path: &str,
        body: ByteStream,
        size: Option<u64>,
        options: WriteOptions,
    ) -> Result<Changed> {
        // A single message is on its way before a refusal could arrive.
        let Some(size) = size.filter(|size| *size > PIECE_BYTES_MAX as u64) else {
            return self.write_stream(path, body, options).await;
        };
        let client = self
            .clone()
            .set_header(CONTENT_LENGTH_HEADER, Some(&size.to_string()));
        client.write_stream(path, body, options).await
    }

    /// Creates a file or replaces its content from a stream of any length. If the stream fails,
    /// nothing is changed and its error is returned.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`write`](Self::write).
    pub async fn write_stream(
        &self,
        path: &str,
        body: ByteStream,
        options: WriteOptions,
    ) -> Result<Changed> {
        let options = Some(options.into_message());
        let header = v1::WriteHeader {
            path: path.to_owned(),
            options,
        };
        let body = Replay::of(body);
        let write = |client: Self| client.try_write(header.clone(), body.stream());
        Box::pin(self.retrying(Retry::WithKey, || body.pause(), write)).await
    }

    async fn try_write(self, header: v1::WriteHeader, body: ByteStream) -> Result<Changed> {
        let (failed, failure) = oneshot::channel();
        let mut files = self.files();
        let call = files.write(write_parts(header, body, failed));
        tokio::select! {
            biased;
            Ok(error) = failure => Err(error),
            answer = call => {
                received(answer.map_err(from_status_of_change)?.into_inner())
            }
        }
    }

    /// Writes content that is based on the version with the etag `base`. Changes that others made
    /// since then are merged line by line. `options.precondition` is ignored.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if both sides changed the same lines, if a version is not text, or if
    /// `base` is not in the file's recent history. Returns `NotFound` if the file was deleted.
    pub async fn write_based_on(
        &self,
        path: &str,
        content: Bytes,
        base: &str,
        options: WriteOptions,
    ) -> Result<MergedWrite> {
        let ask = ask!(WriteBasedOn {
            path: path.to_owned(),
            content,
            based_on: base.to_owned(),
            options,
        });
        self.call(ask).await
    }

    /// Appends bytes to a file, and creates the file if it does not exist.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`write`](Self::write).
    pub async fn append(
        &self,
        path: &str,
        content: Bytes,
        options: WriteOptions,
    ) -> Result<Changed> {
        let path = path.to_owned();
        self.call(ask!(Append {
            path,
            content,
            options,
        }))
        .await
    }

    /// Changes the permission bits, owner, modification time or size of a file.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the path does not exist.
    pub async fn set_attributes(&self, path: &str, set: SetAttributes) -> Result<Changed> {
        let ask = ask!(ChangeAttributes {
            path: path.to_owned(),
            ..set.{mode, uid, gid, modified, size, durability}
        });
        self.call(ask).await
    }

    /// Creates a directory.
    ///
    /// # Errors
    ///
    /// Returns `AlreadyExists` if the path exists, and `NotFound` if the parent directory is
    /// missing.
    pub async fn mkdir(&self, path: &str, options: MkdirOptions) -> Result<Changed> {
        let ask = ask!(MakeDirectory {
            path: path.to_owned(),
            ..options.{parents, exist_ok, mode, durability}
        });
        self.call(ask).await
    }

    /// Removes a file, a link or an empty directory, or a whole tree if `options.recursive` is set.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the path does not exist, `NotEmpty` if the directory has entries, and
    /// `Conflict` if the etag does not match.
    pub async fn remove(&self, path: &str, options: RemoveOptions) -> Result<Changed> {
        let ask = ask!(Remove {
            path: path.to_owned(),
            ..options.{recursive, if_match, durability}
        });
        self.call(ask).await
    }

    /// Renames a file or a whole tree, in one commit.
    ///
    /// # Errors
    ///
    /// Returns `NotFound`, `AlreadyExists`, `NotEmpty` or `WrongType` according to the POSIX rules,
    /// and `InvalidArgument` if the destination is inside the source.
    pub async fn rename(&self, from: &str, to: &str, options: MoveOptions) -> Result<Changed> {
        let ask = ask!(Rename {
            from: from.to_owned(),
            to: to.to_owned(),
            ..options.{replace, parents, durability}
        });
        self.call(ask).await
    }

    /// Copies a file or a whole tree within the zone. The copy shares its stored content with the
    /// original.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`rename`](Self::rename).
    pub async fn copy(&self, from: &str, to: &str, options: MoveOptions) -> Result<Changed> {
        let ask = ask!(Copy {
            from: from.to_owned(),
            to: to.to_owned(),
            ..options.{replace, parents, durability}
        });
        self.call(ask).await
    }

    /// Creates a symbolic link at `path` that points to `target`.
    ///
    /// # Errors
    ///
    /// Returns `AlreadyExists` if the path exists, and `NotFound` if the parent directory is
    /// missing.
    pub async fn symlink(
        &self,
        target: &str,
        path: &str,
        durability: Durability,
    ) -> Result<Changed> {
        let ask = ask!(MakeSymlink {
            target: target.to_owned(),
            path: path.to_owned(),
            durability,
        });
        self.call(ask).await
    }

    /// Creates a hard link to an existing file.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the file is missing, `AlreadyExists` if the new path exists, and
    /// `WrongType` for a directory.
    pub async fn hard_link(
        &self,
        existing: &str,
        path: &str,
        durability: Durability,
    ) -> Result<Changed> {
        let ask = ask!(MakeHardLink {
            existing: existing.to_owned(),
            path: path.to_owned(),
            durability,
        });
        self.call(ask).await
    }

    /// Applies several changes in one commit. If one fails, none is applied.
    ///
    /// # Errors
    ///
    /// Returns the error of the first step that fails.
    pub async fn batch(
        &self,
        steps: Vec<BatchStep>,
        durability: Durability,
    ) -> Result<Vec<Changed>> {
        Ok(self.call(ask!(Batch { steps, durability })).await?.changes)
    }

    /// Replaces passages of a text file. Each edit applies to the result of the previous one.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if `if_match` is stale. Text that is not found is not an error; check
    /// [`Edited::applied`].
    pub async fn edit(&self, path: &str, edits: Vec<Edit>, options: EditOptions) -> Result<Edited> {
        let ask = ask!(EditFile {
            path: path.to_owned(),
            edits,
            ..options.{if_match, fuzzy_threshold, preview, durability}
        });
        self.call(ask).await
    }

    /// Sets and removes custom metadata.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the path does not exist.
    pub async fn set_metadata(
        &self,
        path: &str,
        set: Vec<(String, Bytes)>,
        remove: Vec<String>,
        durability: Durability,
    ) -> Result<Changed> {
        let ask = ask!(SetMetadata {
            path: path.to_owned(),
            set: set.into_iter().collect(),
            remove,
            durability,
        });
        self.call(ask).await
    }

    /// Adds and removes tags.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the path does not exist.
    pub async fn set_tags(
        &self,
        path: &str,
        add: Vec<String>,
        remove: Vec<String>,
        durability: Durability,
    ) -> Result<Changed> {
        let ask = ask!(SetTags {
            path: path.to_owned(),
            add,
            remove,
            durability,
        });
        self.call(ask).await
    }

    /// Makes all changes acknowledged so far durable.
    ///
    /// # Errors
    ///
    /// Returns only the errors common to all calls, such as a lost connection.
    pub async fn sync(&self) -> Result<Revision> {
        Ok(self.call(Sync::default()).await?.revision)
    }
}

/// Returns the messages of a streamed write. If the body fails, the stream must not end, because
/// the node would treat the file as complete. It reports the error through `failed` instead, and
/// the caller drops the call.
fn write_parts(
    header: v1::WriteHeader,
    body: ByteStream,
    failed: oneshot::Sender<Error>,
) -> impl Stream<Item = v1::WriteRequest> + Send + 'static {
    let message = |part| v1::WriteRequest { part: Some(part) };
    let first = stream::once(async move { message(Part::Header(header)) });
    let rest = stream::unfold((body, Some(failed)), |(mut body, mut failed)| async move {
        match body.next().await? {
            Ok(piece) => Some((piece, (body, failed))),
            Err(error) => {
                failed.take().map(|failed| failed.send(error));
                futures::future::pending().await
            }
        }
    });
    first.chain(
        rest.flat_map(pieces)
            .map(move |piece| message(Part::Data(piece))),
    )
}

/// Splits a buffer into chunks that each fit in one message.
pub(crate) fn pieces(mut piece: Bytes) -> impl Stream<Item = Bytes> + Send {
    stream::iter(std::iter::from_fn(move || {
        let length = piece.len().min(PIECE_BYTES_MAX);
        (length > 0).then(|| piece.split_to(length))
    }))
}
