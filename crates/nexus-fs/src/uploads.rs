//! Contents that come over as many requests as it takes.
//!
//! What has come of an upload lies in the object store, in [`parts`] that are no blobs: no file refers to
//! them. How much it is stands in a setting of the zone, so a restart changes nothing. With the last byte
//! the file is written like any other, in one commit. What completes the content stays in memory until
//! then, so an upload of which everything has come is one whose file was written.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use nexus_api::time::nanos;
use nexus_kernel::{ByteStream, Durability, Error, Op, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Expect, Setting, Settings};
use serde::{Deserialize, Serialize};

use crate::content::CONTENT_BYTES_MAX;
use crate::keys;
use crate::path;
use crate::records::unreadable;
use crate::session::Session;
use crate::settings::ZoneSettings;
use crate::shared::Shared;
use crate::types::{Changed, WriteOptions};

mod parts;
pub(crate) mod turns;

use parts::{PART_BYTES, Parts};
use turns::Turn;

/// Uploads of one key.
pub const UPLOADS_MAX: usize = 100;
/// Bytes of all contents that one key has begun to upload.
pub const UPLOADS_BYTES_MAX: u64 = 4 * CONTENT_BYTES_MAX;
/// An upload that nothing was added to for so long is gone.
pub const UPLOAD_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// How long is known that a file was written, for who has not heard the answer.
const WRITTEN_AGE_MAX: Duration = Duration::from_secs(60 * 60);
/// What a client says of an upload.
const ABOUT_BYTES_MAX: usize = 16 << 10;
/// Where uploads are kept among the settings of the zone: by key, then by number.
const FOLDER: &str = "uploads/";
/// Uploads that are looked through at a time.
const PAGE: usize = 500;

/// A content on its way to a file. Who holds it is alone with it; the next who asks for it ends what
/// is being [added](Self::add).
pub struct Upload {
    session: Session,
    name: String,
    id: u64,
    kept: Kept,
    turn: Turn,
}

/// What happens to the bytes of a body that ends with an error.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnFailure {
    Keep,
    Discard,
}

/// As it is kept with the zone.
#[derive(Serialize, Deserialize)]
struct Kept {
    size: u64,
    received: u64,
    written: bool,
    /// In nanoseconds since 1970.
    expires: i64,
    about: String,
}

#[compile_once]
impl Session {
    /// Begins to upload a content of `size` bytes to a file. `about` is kept with it, for the caller.
    ///
    /// # Errors
    ///
    /// As [`write`](Self::write) would refuse the file now; `LimitExceeded` for more than
    /// [`UPLOADS_MAX`] or [`UPLOADS_BYTES_MAX`].
    pub async fn begin_upload(
        &self,
        path: &str,
        options: &WriteOptions,
        size: u64,
        about: String,
    ) -> Result<Upload> {
        if size > CONTENT_BYTES_MAX {
            return Err(Error::limit("a file has at most 64 GiB; split it").with("size", size));
        }
        if about.len() > ABOUT_BYTES_MAX {
            return Err(Error::limit("16 KiB may be said of an upload; say less"));
        }
        self.foresee(path::normalize(path)?, options).await?;
        if let Some(meter) = &self.zone.meter {
            meter.check_size(size)?;
        }
        let folder = self.uploads();
        let _alone = self.zone.uploads.take(&folder).await;
        self.make_room_for_upload(&folder, size).await?;
        let id = self.zone.inos.next(&*self.zone.metastore).await?;
        let name = format!("{folder}{id}");
        let mut upload = Upload {
            session: self.clone(),
            turn: self.zone.uploads.take(&name).await,
            name,
            id,
            kept: Kept {
                size,
                received: 0,
                written: false,
                expires: 0,
                about,
            },
        };
        upload.keep_for(UPLOAD_AGE_MAX).await?;
        Ok(upload)
    }

    /// An upload that was begun with the same key.
    ///
    /// # Errors
    ///
    /// `NotFound`, also for one that has expired.
    pub async fn upload(&self, id: u64) -> Result<Upload> {
        let found = Upload::open(self, format!("{}{id}", self.uploads())).await?;
        let found = found.filter(|upload| !upload.kept.is_expired(self.now()));
        found.ok_or_else(|| {
            Error::not_found("there is no such upload; begin another one").with("upload", id)
        })
    }

    /// Where the uploads of the caller's key are kept.
    fn uploads(&self) -> String {
        let key = self.context().principal.key_id.as_deref();
        format!("{FOLDER}{}/", key.unwrap_or_default())
    }

    async fn make_room_for_upload(&self, folder: &str, size: u64) -> Result<()> {
        let settings = ZoneSettings(Arc::clone(&self.zone.tree));
        let own = settings.list(folder, None, UPLOADS_MAX).await?;
        let own = own
            .into_iter()
            .map(|found| Ok((Kept::read(&found)?, found.name)));
        let own: Vec<(Kept, String)> = own.collect::<Result<_>>()?;
        let begun = own.iter().filter(|(kept, _)| !kept.written);
        let bytes = begun.map(|(kept, _)| kept.size).sum::<u64>() + size;
        if bytes > UPLOADS_BYTES_MAX {
            return Err(Error::limit(
                "the uploads begun with this key are too large together; complete or delete some",
            )
            .with("bytes", bytes)
            .with("bytes_max", UPLOADS_BYTES_MAX));
        }
        if own.len() < UPLOADS_MAX {
            return Ok(());
        }
        let now = self.now();
        let over = own
            .into_iter()
            .filter(|(kept, _)| kept.written || kept.is_expired(now));
        let (_, oldest) = over.min_by_key(|(kept, _)| kept.expires).ok_or_else(|| {
            Error::limit("too many uploads were begun with this key; complete or delete some")
                .with("limit", UPLOADS_MAX)
        })?;
        match Upload::open(self, oldest).await? {
            Some(upload) => upload.remove().await,
            None => Ok(()),
        }
    }
}

impl Kept {
    fn read(setting: &Setting) -> Result<Self> {
        serde_json::from_slice(&setting.value).map_err(|_| unreadable("upload"))
    }

    fn is_expired(&self, now: Timestamp) -> bool {
        self.expires <= now.0
    }
}

#[compile_once]
impl Upload {
    /// None if there is none of that name.
    async fn open(session: &Session, name: String) -> Result<Option<Self>> {
        let turn = session.zone.uploads.take(&name).await;
        let settings = ZoneSettings(Arc::clone(&session.zone.tree));
        let Some(setting) = settings.get(&name).await? else {
            return Ok(None);
        };
        let id = name.rsplit('/').next().and_then(|id| id.parse().ok());
        Ok(Some(Self {
            session: session.clone(),
            kept: Kept::read(&setting)?,
            id: id.ok_or_else(|| unreadable("number of an upload"))?,
            name,
            turn,
        }))
    }

    /// Its number, which finds it again.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// How many bytes the content has.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.kept.size
    }

    /// How many have come; all of them when the file was written.
    #[must_use]
    pub fn received(&self) -> u64 {
        self.kept.received
    }

    /// What was said of it when it was begun.
    #[must_use]
    pub fn about(&self) -> &str {
        &self.kept.about
    }

    /// When it is gone if nothing more comes.
    #[must_use]
    pub fn expires(&self) -> Timestamp {
        Timestamp(self.kept.expires)
    }

    /// Adds what follows. With the last byte the file is written, and what that changed is answered.
    ///
    /// # Errors
    ///
    /// As [`Session::write`]: what had come before this call stays, and most of what it brought.
    /// What `body` yields: what came before that stays. `Conflict` with the fact `upload` when
    /// somebody else goes on with it.
    ///
    /// # Cancel safety
    ///
    /// Dropped, it goes on with what `body` still yields.
    pub async fn add(
        self,
        body: ByteStream,
        path: String,
        options: WriteOptions,
    ) -> Result<(Self, Option<Changed>)> {
        self.spawn_add(body, path, options, OnFailure::Keep).await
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
        self.spawn_add(body, path, options, OnFailure::Discard)
            .await
    }

    async fn spawn_add(
        mut self,
        body: ByteStream,
        path: String,
        options: WriteOptions,
        on_failure: OnFailure,
    ) -> Result<(Self, Option<Changed>)> {
        let adding = tokio::spawn(async move {
            let changed = self.take_in(body, &path, options, on_failure).await?;
            Ok((self, changed))
        });
        adding.await.map_err(|why| {
            Error::unavailable("the upload was interrupted; ask how much has come, and go on")
                .because(why)
                .outcome_unknown()
        })?
    }

    async fn take_in(
        &mut self,
        mut body: ByteStream,
        path: &str,
        options: WriteOptions,
        on_failure: OnFailure,
    ) -> Result<Option<Changed>> {
        if self.kept.written {
            return Err(Error::invalid("this upload is complete; begin another one"));
        }
        self.session
            .foresee(path::normalize(path)?, &options)
            .await?;
        let mut part = self.unfinished_part().await?;
        let before = self.kept.received;
        let ended = self.gather(&mut body, &mut part, on_failure).await?;
        if ended.is_err() && on_failure == OnFailure::Discard {
            // The offset was not recorded, so the next request overwrites the stored parts.
            return ended.map(|()| None);
        }
        if self.part_start() + part.len() as u64 == self.kept.size {
            return self.write(part.freeze(), path, options).await.map(Some);
        }
        self.store(part.freeze()).await?;
        if self.kept.received > before {
            self.keep_for(UPLOAD_AGE_MAX).await?;
        }
        ended.map(|()| None)
    }

    /// Takes in what comes, and stores all parts but the last; answers how the body ended.
    async fn gather(
        &mut self,
        body: &mut ByteStream,
        part: &mut BytesMut,
        on_failure: OnFailure,
    ) -> Result<Result<()>> {
        loop {
            let piece = tokio::select! {
                biased;
                () = self.turn.is_over() => return Ok(Err(Error::conflict(
                    "another request goes on with this upload; ask how much has come",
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
                    "more came than the upload was to have; begin another one with its length",
                )
                .with("size", self.kept.size));
            }
            while part.len() >= PART_BYTES
                && self.part_start() + (PART_BYTES as u64) < self.kept.size
            {
                let full = part.split_to(PART_BYTES).freeze();
                self.store(full).await?;
                if on_failure == OnFailure::Keep {
                    self.keep_for(UPLOAD_AGE_MAX).await?;
                }
            }
        }
    }

    /// Where the part begins that is not full yet.
    fn part_start(&self) -> u64 {
        self.kept.received - self.kept.received % PART_BYTES as u64
    }

    async fn unfinished_part(&self) -> Result<BytesMut> {
        let start = self.part_start();
        let length = usize::try_from(self.kept.received - start).expect("less than a part");
        if length == 0 {
            return Ok(BytesMut::new());
        }
        // It may be longer than was noted before a crash.
        let stored = self.parts().get(start).await?;
        Ok(BytesMut::from(&stored[..length.min(stored.len())]))
    }

    /// Stores a part. The new offset lasts only once [`keep_for`](Self::keep_for) records it.
    async fn store(&mut self, part: Bytes) -> Result<()> {
        let start = self.part_start();
        let received = start + part.len() as u64;
        if received > self.kept.received {
            self.parts().put(start, part).await?;
            self.kept.received = received;
        }
        Ok(())
    }

    async fn write(&mut self, end: Bytes, path: &str, options: WriteOptions) -> Result<Changed> {
        let stored = self.parts().read(self.part_start());
        let content = stored.chain(stream::once(async move { Ok(end) }));
        let written = self.session.write_stream(path, Box::pin(content), options);
        let changed = written.await?;
        self.kept.received = self.kept.size;
        self.kept.written = true;
        let noted = async {
            self.keep_for(WRITTEN_AGE_MAX).await?;
            self.parts().remove().await
        };
        if let Err(error) = noted.await {
            tracing::warn!(?error, "what is left of an upload stays until it expires");
        }
        Ok(changed)
    }

    fn parts(&self) -> Parts {
        Parts {
            zone: Arc::clone(&self.session.zone),
            id: self.id,
        }
    }

    async fn keep_for(&mut self, age_max: Duration) -> Result<()> {
        self.kept.expires = self.session.now().plus_nanos(nanos(age_max)).0;
        let value = serde_json::to_vec(&self.kept).expect("plain data");
        // Not as settings are put, which may take the last room on a full disk.
        let ops = vec![Op::Put(keys::setting(&self.name), value.into())];
        let committed = self.session.zone.commit_rows(vec![], ops, Durability::Sync);
        committed.await.map(drop)
    }

    /// Ends it, and removes what has come. A file that was written stays.
    ///
    /// # Errors
    ///
    /// Whatever the stores answer.
    pub async fn remove(self) -> Result<()> {
        self.parts().remove().await?;
        let settings = ZoneSettings(Arc::clone(&self.session.zone.tree));
        settings.put(&self.name, None, Expect::Any).await.map(drop)
    }
}

/// Removes the uploads that have expired.
pub(crate) async fn remove_expired(zone: &Arc<Shared>) -> Result<()> {
    let session = Session::new(zone, Context::system());
    let settings = ZoneSettings(Arc::clone(&zone.tree));
    let mut after = None;
    loop {
        let page = settings.list(FOLDER, after.as_deref(), PAGE).await?;
        let Some(last) = page.last() else {
            return Ok(());
        };
        after = Some(last.name.clone());
        for setting in page {
            if !Kept::read(&setting)?.is_expired(session.now()) {
                continue;
            }
            // Somebody may have been faster.
            match Upload::open(&session, setting.name).await? {
                Some(upload) if upload.kept.is_expired(session.now()) => upload.remove().await?,
                _ => {}
            }
        }
    }
}

/// Whether a row is about an upload. What has come of it is no part of an archive.
pub(crate) fn is_of_upload(key: &[u8]) -> bool {
    key.starts_with(&keys::setting(FOLDER))
}
