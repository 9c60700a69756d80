//! Resumable uploads: file contents that arrive over any number of requests.
//!
//! The received bytes are kept in the object store as [`parts`], which are not blobs because no
//! file refers to them. The offset is stored in a zone setting, so an upload survives a restart.
//! When the last byte arrives, the file is written like any other, in one commit. The final part
//! stays in memory until then, so an upload reports all its bytes as received only once its file
//! has been written.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use nexus_api::time::nanos;
use nexus_kernel::{ByteStream, Durability, Error, Op, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Expect, Setting, Settings};
use serde::{Deserialize, Serialize};

use crate::content::{CONTENT_BYTES_MAX, check_file_size};
use crate::keys;
use crate::path;
use crate::records::unreadable;
use crate::services::settings::ZoneSettings;
use crate::session::Session;
use crate::types::{Changed, WriteOptions};

mod listing;
mod locks;
pub(crate) mod memory;
mod numbered;
mod parts;

pub(crate) use listing::remove_expired;
use locks::UploadGuard;
use parts::{PART_BYTES, Parts};

/// The maximum number of uploads for one API key.
pub const UPLOADS_MAX: usize = 100;
/// The maximum total size of one API key's unfinished uploads, in bytes.
pub const UPLOADS_BYTES_MAX: u64 = 4 * CONTENT_BYTES_MAX;
/// By default, an upload expires if nothing is added to it for this long.
pub const UPLOAD_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// How long a completed upload is remembered, for a client that missed the response.
const WRITTEN_AGE_MAX: Duration = Duration::from_secs(60 * 60);
/// The maximum size of the description that a client stores with an upload.
const ABOUT_BYTES_MAX: usize = 16 << 10;
/// The prefix of the zone settings that hold uploads, which are named by key id and upload number.
const FOLDER: &str = "uploads/";
/// The prefix of the settings that hold numbered parts, by upload number and part number.
const PART_ROWS: &str = "upload-parts/";

/// Exclusive access to a resumable upload. Another request for the same upload interrupts an
/// [`add`](Self::add) that is in progress.
pub struct Upload {
    session: Session,
    name: String,
    id: u64,
    kept: UploadRecord,
    turn: UploadGuard,
}

/// What happens to the bytes of a body that ends with an error.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnFailure {
    Keep,
    Discard,
}

/// The stored state of an upload.
#[derive(Serialize, Deserialize)]
struct UploadRecord {
    size: u64,
    received: u64,
    written: bool,
    /// The expiry time, in nanoseconds since the Unix epoch.
    expires: i64,
    about: String,
    /// The destination and the actor, which serve only to describe the upload in a list.
    path: Option<String>,
    owner: Option<String>,
    /// When the upload began, if it has [`numbered`] parts. Its size is then that of the parts so far.
    numbered: Option<i64>,
    /// Whether a part was copied from a file.
    #[serde(default)]
    has_copies: bool,
}

#[compile_once]
impl Session {
    /// Begins a resumable upload of `size` bytes to a file. `about` is an opaque description that
    /// is stored with the upload for the caller.
    ///
    /// # Errors
    ///
    /// Any error with which [`write`](Self::write) would refuse the file now. `LimitExceeded` if
    /// the key would exceed [`UPLOADS_MAX`] or [`UPLOADS_BYTES_MAX`].
    pub async fn begin_upload(
        &self,
        path: &str,
        options: &WriteOptions,
        size: u64,
        about: String,
    ) -> Result<Upload> {
        let path = path::normalize(path)?;
        self.check_write(path, options).await?;
        check_sizes(size, &about)?;
        self.check_space(path, size).await?;
        self.create_upload(path, size, about, None).await
    }

    /// Begins an upload that is only collected here, and is then [relayed](Upload::relay) to
    /// another zone. The caller must check that the file may be written there.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` as for [`begin_upload`](Self::begin_upload).
    pub async fn begin_relayed_upload(
        &self,
        path: &str,
        size: u64,
        about: String,
    ) -> Result<Upload> {
        check_sizes(size, &about)?;
        if let Some(meter) = &self.zone.meter {
            meter.check_size(size)?;
        }
        self.zone.quotas.storage.check(size).await?;
        self.create_upload(path, size, about, None).await
    }

    async fn create_upload(
        &self,
        path: &str,
        size: u64,
        about: String,
        numbered: Option<i64>,
    ) -> Result<Upload> {
        let folder = self.uploads();
        let _alone = self.zone.uploads.locks.take(&folder).await;
        self.make_room_for_upload(size).await?;
        let id = self.zone.inos.next(&*self.zone.metastore).await?;
        let name = format!("{folder}{id}");
        let mut upload = Upload {
            session: self.clone(),
            turn: self.zone.uploads.locks.take(&name).await,
            name,
            id,
            kept: UploadRecord {
                size,
                received: 0,
                written: false,
                expires: 0,
                about,
                path: Some(path.to_owned()),
                owner: Some(self.caller.actor()),
                numbered,
                has_copies: false,
            },
        };
        upload.save().await?;
        Ok(upload)
    }

    /// Opens an upload that was begun with the same API key.
    ///
    /// # Errors
    ///
    /// `NotFound` if the upload does not exist or has expired.
    pub async fn upload(&self, id: u64) -> Result<Upload> {
        let found = Upload::open(self, format!("{}{id}", self.uploads())).await?;
        let found = found
            .filter(|upload| upload.kept.numbered.is_none() && !upload.kept.is_expired(self.now()));
        found.ok_or_else(|| {
            Error::not_found("there is no such upload; start a new one").with("upload", id)
        })
    }

    /// Returns the prefix of the settings that hold the uploads of the caller's key.
    fn uploads(&self) -> String {
        let key = self.context().principal.key_id.as_deref();
        format!("{FOLDER}{}/", key.unwrap_or_default())
    }

    /// Returns the uploads of the caller's key, each with the name of its setting.
    async fn own_uploads(&self) -> Result<Vec<(UploadRecord, String)>> {
        let settings = ZoneSettings(Arc::clone(&self.zone.tree));
        let own = settings.list(&self.uploads(), None, UPLOADS_MAX).await?;
        own.into_iter()
            .map(|found| Ok((UploadRecord::read(&found)?, found.name)))
            .collect()
    }

    async fn make_room_for_upload(&self, size: u64) -> Result<()> {
        let own = self.own_uploads().await?;
        check_total(&own, size)?;
        if own.len() < UPLOADS_MAX {
            return Ok(());
        }
        let now = self.now();
        let over = own
            .into_iter()
            .filter(|(kept, _)| kept.written || kept.is_expired(now));
        let (_, oldest) = over.min_by_key(|(kept, _)| kept.expires).ok_or_else(|| {
            Error::limit("this key has too many unfinished uploads; complete or delete some")
                .with("limit", UPLOADS_MAX)
        })?;
        match Upload::open(self, oldest).await? {
            Some(upload) => upload.remove().await,
            None => Ok(()),
        }
    }
}

/// Checks that the uploads of one key may grow by `size` bytes.
fn check_total(own: &[(UploadRecord, String)], size: u64) -> Result<()> {
    let begun = own.iter().filter(|(kept, _)| !kept.written);
    let bytes = begun.map(|(kept, _)| kept.size).sum::<u64>() + size;
    if bytes > UPLOADS_BYTES_MAX {
        return Err(Error::limit(
            "the unfinished uploads of this key are too large in total; complete or \
                 delete some",
        )
        .with("bytes", bytes)
        .with("bytes_max", UPLOADS_BYTES_MAX));
    }
    Ok(())
}

fn check_sizes(size: u64, about: &str) -> Result<()> {
    check_file_size(size)?;
    if about.len() > ABOUT_BYTES_MAX {
        return Err(Error::limit(
            "the metadata of an upload cannot be larger than 16 KiB; shorten it",
        ));
    }
    Ok(())
}

/// Returns the key id and the upload id in the name of an upload's setting.
fn parse_name(name: &str) -> Result<(&str, u64)> {
    let parts = name.strip_prefix(FOLDER).and_then(|it| it.rsplit_once('/'));
    let parsed = parts.and_then(|(key, id)| Some((key, id.parse().ok()?)));
    parsed.ok_or_else(|| unreadable("number of an upload"))
}

impl UploadRecord {
    fn read(setting: &Setting) -> Result<Self> {
        serde_json::from_slice(&setting.value).map_err(|_| unreadable("upload"))
    }

    fn is_expired(&self, now: Timestamp) -> bool {
        self.expires <= now.0
    }
}

#[compile_once]
impl Upload {
    /// Locks and loads an upload, or returns `None` if there is none with that name.
    async fn open(session: &Session, name: String) -> Result<Option<Self>> {
        let turn = session.zone.uploads.locks.take(&name).await;
        let settings = ZoneSettings(Arc::clone(&session.zone.tree));
        let Some(setting) = settings.get(&name).await? else {
            return Ok(None);
        };
        Ok(Some(Self {
            session: session.clone(),
            kept: UploadRecord::read(&setting)?,
            id: parse_name(&name)?.1,
            name,
            turn,
        }))
    }

    /// Returns the id with which [`Session::upload`] opens this upload again.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns the total size of the content, in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.kept.size
    }

    /// Returns the number of bytes received. It equals the size once the file has been written.
    #[must_use]
    pub fn received(&self) -> u64 {
        self.kept.received
    }

    /// Returns the description that was given when the upload began.
    #[must_use]
    pub fn about(&self) -> &str {
        &self.kept.about
    }

    /// Returns when the upload expires if no more data arrives.
    #[must_use]
    pub fn expires(&self) -> Timestamp {
        Timestamp(self.kept.expires)
    }

    /// Appends `body` to the upload. When the last byte arrives, the file is written and the result
    /// of that write is returned.
    ///
    /// # Errors
    ///
    /// The errors of [`Session::write`]; the data from earlier calls, and most of this call's data,
    /// is kept. Any error that `body` yields; the data before it is kept. `Conflict` with the fact
    /// `upload` if another request takes over the upload.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the rest of `body` is still added in the background.
    pub async fn add(
        self,
        body: ByteStream,
        path: String,
        options: WriteOptions,
    ) -> Result<(Self, Option<Changed>)> {
        self.add_to_file(body, path, options, false).await
    }

    /// Like [`add`](Self::add), but keeps nothing of `body` unless it ends without an error. Use it
    /// for a body whose checksum is verified at its end.
    ///
    /// # Errors
    ///
    /// As [`add`](Self::add).
    pub async fn add_atomically(
        self,
        body: ByteStream,
        path: String,
        options: WriteOptions,
    ) -> Result<(Self, Option<Changed>)> {
        self.add_to_file(body, path, options, true).await
    }

    /// Like [`add`](Self::add) or, if `atomic` is set, [`add_atomically`](Self::add_atomically). When
    /// the last byte arrives, `write` receives the whole content.
    ///
    /// # Errors
    ///
    /// As [`add`](Self::add), and the errors of `write`.
    pub fn relay<T: Send + 'static>(
        self,
        body: ByteStream,
        atomic: bool,
        write: impl FnOnce(ByteStream) -> BoxFuture<'static, Result<T>> + Send + 'static,
    ) -> BoxFuture<'static, Result<(Self, Option<T>)>> {
        let on_failure = if atomic {
            OnFailure::Discard
        } else {
            OnFailure::Keep
        };
        let mut upload = self;
        let adding = tokio::spawn(upload.session.tenant().scope(async move {
            let Some(content) = upload.take_in(body, on_failure).await? else {
                return Ok((upload, None));
            };
            // The parts are about to be removed, so they must not count in addition to the file.
            let _credit = upload
                .session
                .zone
                .quotas
                .storage
                .credit(upload.kept.received);
            let written = write(content).await?;
            upload.note_written().await;
            Ok((upload, Some(written)))
        }));
        Box::pin(async move {
            adding.await.map_err(|why| {
                Error::unavailable(
                    "the upload was interrupted; query its offset and resume from there",
                )
                .because(why)
                .outcome_unknown()
            })?
        })
    }

    async fn add_to_file(
        self,
        body: ByteStream,
        path: String,
        options: WriteOptions,
        atomic: bool,
    ) -> Result<(Self, Option<Changed>)> {
        let files = self.session.clone();
        if !self.kept.written {
            files.check_write(path::normalize(&path)?, &options).await?;
        }
        let write =
            |content| async move { files.write_stream(&path, content, options).await }.boxed();
        self.relay(body, atomic, write).await
    }

    /// Stores `body`, and returns the whole content if it is now complete.
    async fn take_in(
        &mut self,
        mut body: ByteStream,
        on_failure: OnFailure,
    ) -> Result<Option<ByteStream>> {
        if self.kept.written {
            return Err(Error::invalid(
                "this upload is already complete; start a new one",
            ));
        }
        let mut part = self.unfinished_part().await?;
        let before = self.kept.received;
        let ended = self.gather(&mut body, &mut part, on_failure).await?;
        if ended.is_err() && on_failure == OnFailure::Discard {
            // The offset was not recorded, so the next request overwrites the stored parts.
            return ended.map(|()| None);
        }
        if self.part_start() + part.len() as u64 == self.kept.size {
            let stored = self.parts().read(self.part_start());
            let end = stream::once(async move { Ok(part.freeze()) });
            return Ok(Some(Box::pin(stored.chain(end))));
        }
        self.store(part.freeze()).await?;
        if self.kept.received > before {
            self.save().await?;
        }
        ended.map(|()| None)
    }

    /// Reads `body` and stores every part except the last. The inner result is how the body ended.
    async fn gather(
        &mut self,
        body: &mut ByteStream,
        part: &mut BytesMut,
        on_failure: OnFailure,
    ) -> Result<Result<()>> {
        loop {
            let piece = tokio::select! {
                biased;
                () = self.turn.preempted() => return Ok(Err(Error::conflict(
                    "another request has taken over this upload; query its offset before \
                     you resume",
                )
                .with("upload", self.id))),
                piece = body.next() => piece,
            };
            match piece {
                None => return Ok(Ok(())),
                Some(Err(error)) => return Ok(Err(error)),
                Some(Ok(piece)) => part.extend_from_slice(&piece),
            }
            if self.part_start() + part.len() as u64 > self.kept.size {
                return Err(Error::invalid(
                    "the upload received more bytes than its declared size; start a new \
                     one with the correct size",
                )
                .with("size", self.kept.size));
            }
            while part.len() >= PART_BYTES
                && self.part_start() + (PART_BYTES as u64) < self.kept.size
            {
                let full = part.split_to(PART_BYTES).freeze();
                self.store(full).await?;
                if on_failure == OnFailure::Keep {
                    self.save().await?;
                }
            }
        }
    }

    /// Returns the offset of the part that is not full yet.
    fn part_start(&self) -> u64 {
        self.kept.received - self.kept.received % PART_BYTES as u64
    }

    async fn unfinished_part(&self) -> Result<BytesMut> {
        let start = self.part_start();
        let length = usize::try_from(self.kept.received - start).expect("less than a part");
        if length == 0 {
            return Ok(BytesMut::new());
        }
        // After a crash, the stored part may be longer than the recorded offset.
        let stored = self.parts().get(start).await?;
        Ok(BytesMut::from(&stored[..length.min(stored.len())]))
    }

    /// Stores a part. The new offset lasts only once [`save`](Self::save) records it.
    async fn store(&mut self, part: Bytes) -> Result<()> {
        let start = self.part_start();
        let received = start + part.len() as u64;
        if received > self.kept.received {
            self.parts().put(start, part).await?;
            self.kept.received = received;
        }
        Ok(())
    }

    pub(crate) async fn note_written(&mut self) {
        self.kept.received = self.kept.size;
        self.kept.written = true;
        let noted = async {
            self.save().await?;
            self.parts().remove().await
        };
        if let Err(error) = noted.await {
            tracing::warn!(
                ?error,
                "failed to clean up a completed upload; its parts stay until it expires"
            );
        }
    }

    fn parts(&self) -> Parts {
        Parts {
            zone: Arc::clone(&self.session.zone),
            id: self.id,
            attempt: None,
        }
    }

    /// Stores the upload's state, and postpones its expiry.
    async fn save(&mut self) -> Result<()> {
        self.save_with(Vec::new()).await
    }

    async fn save_with(&mut self, mut ops: Vec<Op>) -> Result<()> {
        let age_max = match self.kept.written {
            true => WRITTEN_AGE_MAX,
            false => *self
                .session
                .zone
                .uploads
                .age_max
                .get()
                .unwrap_or(&UPLOAD_AGE_MAX),
        };
        self.kept.expires = self.session.now().plus_nanos(nanos(age_max)).0;
        let value = serde_json::to_vec(&self.kept).expect("plain data");
        // Bypass `ZoneSettings::put`, which may use the space reserved for a full disk.
        ops.push(Op::Put(keys::setting(&self.name), value.into()));
        let committed = self.session.zone.commit_rows(vec![], ops, Durability::Sync);
        committed.await.map(drop)
    }

    /// Deletes the upload and its received data. A file that was already written is not affected.
    ///
    /// # Errors
    ///
    /// Any error from the stores.
    pub async fn remove(self) -> Result<()> {
        self.parts().remove().await?;
        if self.kept.numbered.is_some() {
            // The second operation allows this on a full disk.
            let ops = vec![
                Op::DeleteRange(self.part_rows()),
                Op::Delete(Bytes::from_static(keys::ROOM)),
            ];
            self.session
                .zone
                .commit_rows(vec![], ops, Durability::Relaxed)
                .await?;
        }
        let settings = ZoneSettings(Arc::clone(&self.session.zone.tree));
        settings.put(&self.name, None, Expect::Any).await.map(drop)
    }
}

/// Returns whether a row belongs to an upload. Archives omit these rows, because they omit the
/// parts.
pub(crate) fn is_upload_row(key: &[u8]) -> bool {
    key.starts_with(&keys::setting(FOLDER)) || key.starts_with(&keys::setting(PART_ROWS))
}
