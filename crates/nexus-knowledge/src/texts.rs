//! Extracts the text of files, and caches parsed texts in a store so that they are
//! computed only once.

use std::collections::{HashMap, HashSet};
use std::future::ready;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::Either;
use nexus_documents::{Format, HEAD_BYTES, MailReader, TEXT_BYTES_MAX};
use nexus_fs::{At, Etag, FileBytes, Session, Stat};
use nexus_kernel::{Error, Result};
use nexus_store_api::DerivedStore;
use nexus_text::parser::Parsed;
use nexus_text::{Detected, Encoding};
use parking_lot::Mutex;
use tokio::sync::RwLock;

use crate::parser::Parser;
use crate::run_blocking;

/// The size of the first read of a file. It covers most files entirely, and fetches little of a
/// large binary file such as a video.
const FIRST_BYTES: u64 = 16 * HEAD_BYTES as u64;
/// The version of the parsed texts and of the index. Increase it when a parser, the decoder or the
/// terms change. Every file is then indexed again, while its earlier row still answers queries.
pub(crate) const VERSION: u32 = 2;
/// How long an erased content is kept out of the store. This is far longer than parsing one
/// file takes.
const FORGOTTEN_FOR: Duration = Duration::from_hours(24);

pub(crate) struct Texts {
    parser: Arc<Parser>,
    pub store: Arc<dyn DerivedStore>,
    /// Prevents a task that read a content before its erasure from storing derived data afterwards.
    forgotten: RwLock<Forgotten>,
    /// The mail whose attachments have made the parser fail since the start. A cached text that
    /// lacks attachments is valid only for these, so the others get a new attempt.
    failed_mail: Mutex<HashSet<Etag>>,
}

/// The recently erased contents, each with the time of its erasure.
#[derive(Default)]
struct Forgotten(HashMap<Etag, Instant>);

impl Forgotten {
    fn add(&mut self, contents: &[Etag], now: Instant) {
        // Prune only when the table would otherwise grow, so that a long series of erasures does
        // not take quadratic time.
        if self.0.len() + contents.len() > self.0.capacity() {
            self.0.retain(|_, erased| now - *erased < FORGOTTEN_FOR);
            self.0.reserve(self.0.len());
        }
        self.0.extend(contents.iter().map(|etag| (*etag, now)));
    }
}

/// A file whose first bytes have been read.
pub(crate) struct Opened {
    path: String,
    at: At,
    pub stat: Stat,
    pub etag: Etag,
    first: Bytes,
    /// The encoding that a user set for the file.
    setting: Option<String>,
    /// The file's format, or `None` if it contains no text.
    pub format: Option<Format>,
}

pub(crate) struct Text {
    pub text: String,
    pub format: Format,
    /// The encoding of a text file, an HTML page, or a notebook for which one is set.
    pub detected: Option<Detected>,
    /// Whether a user set an encoding, which this format does not use.
    pub ignores_setting: bool,
}

/// Returns whether a text is that of mail which was read again without its attachments.
pub(crate) fn lacks_attachments(format: Format, text: &str) -> bool {
    format == Format::Mail && MailReader::has_skipped_documents(text)
}

/// Reads the start of a file as the caller. This is also the permission check that guards cached
/// data about the content.
pub(crate) async fn open(files: &Session, path: &str, at: At) -> Result<Opened> {
    let file = open_without_setting(files, path, at).await?;
    file.with_setting(files).await
}

/// Works like [`open`], for a file that is known to have no encoding set.
pub(crate) async fn open_without_setting(files: &Session, path: &str, at: At) -> Result<Opened> {
    let FileBytes { stat, bytes } = files.read_range(path, at.clone(), 0..FIRST_BYTES).await?;
    let etag = stat
        .etag
        .ok_or_else(|| Error::wrong_type("this is not a file").with("path", path))?;
    let format = Format::of(Format::by_name(path), &bytes);
    Ok(Opened {
        path: path.to_owned(),
        at,
        stat,
        etag,
        first: bytes,
        setting: None,
        format,
    })
}

impl Opened {
    /// Returns the first bytes.
    pub(crate) fn head(&self) -> &[u8] {
        &self.first
    }

    /// Looks up the encoding that a user set for the file.
    pub(crate) async fn with_setting(mut self, files: &Session) -> Result<Self> {
        self.setting = files.encoding_setting(&self.path, self.at.clone()).await?;
        let set = self.setting.as_deref().and_then(Encoding::called);
        // Without a byte order mark, UTF-16 in most scripts looks like binary data.
        if self.format.is_none() && set.is_some_and(Encoding::is_utf16) {
            let detected = Detected::of_start(&self.first, self.setting.as_deref());
            let start = detected.text(&self.first);
            self.format = Format::of(Format::by_name(&self.path), start.as_bytes());
        }
        Ok(self)
    }

    async fn whole(self, files: &Session) -> Result<Bytes> {
        if self.stat.size <= FIRST_BYTES {
            return Ok(self.first);
        }
        drop(self.first);
        // Only mail is read if it is larger, and only its start.
        let start = 0..nexus_fs::READ_WHOLE_BYTES_MAX;
        let file = files.read_range(&self.path, self.at, start).await?;
        match file.stat.etag == Some(self.etag) {
            true => Ok(file.bytes),
            false => Err(Error::conflict(
                "the file changed while it was being read; try again",
            )),
        }
    }
}

/// Returns a content in UTF-8, so that the parser process cannot detect another encoding.
fn unambiguous(bytes: Bytes, detected: &Detected) -> Bytes {
    if Detected::is_plain_utf8(&bytes) {
        return bytes;
    }
    // A byte order mark overrules the declaration in the text.
    format!("\u{feff}{}", detected.text(&bytes)).into()
}

fn plain(format: Format, bytes: &[u8], setting: Option<&str>) -> Result<Text> {
    let detected = Detected::of(bytes, setting);
    Ok(Text {
        text: nexus_documents::plain_text(format, detected.text(bytes))?,
        format,
        detected: Some(detected),
        ignores_setting: false,
    })
}

/// Returns the kind of a parsed text in the store. Its number is one more than the version, because
/// `text-1` was in use before version 1 of the index.
fn kind_of(version: u32, format: Format, how: &str) -> String {
    let how = match (version, format) {
        (1, Format::Pdf) | (2.., _) => how,
        _ => "",
    };
    format!("text-{} {} {how}", version + 1, format.as_str())
}

/// Returns the kind of a content's detected encoding in the store. A setting can be any text, so it
/// is hashed.
fn kind_of_encoding(setting: Option<&str>) -> String {
    match setting {
        Some(setting) => format!("encoding-{VERSION} {}", blake3::hash(setting.as_bytes())),
        None => format!("encoding-{VERSION}"),
    }
}

impl Texts {
    pub(crate) fn new(parser: Arc<Parser>, store: Arc<dyn DerivedStore>) -> Self {
        Self {
            parser,
            store,
            forgotten: RwLock::default(),
            failed_mail: Mutex::default(),
        }
    }

    pub(crate) async fn read(&self, files: &Session, path: &str, at: At) -> Result<Text> {
        let text = self.of(files, open(files, path, at).await?).await;
        text.map_err(|error| {
            if error.fact("path").is_some() {
                error
            } else {
                error.with("path", path)
            }
        })
    }

    /// Returns the format in which a file is read. An image is read like a scanned PDF, if that is possible.
    pub(crate) fn format_of(&self, file: &Opened) -> Option<Format> {
        file.format.or_else(|| {
            (nexus_documents::is_image(&file.first) && self.parser.ocr().is_some())
                .then_some(Format::Pdf)
        })
    }

    pub(crate) async fn of(&self, files: &Session, file: Opened) -> Result<Text> {
        self.of_version(files, file, VERSION).await
    }

    /// Returns the text that was parsed for a version of the index if the store still has it, and
    /// otherwise the current text.
    pub(crate) async fn of_version(
        &self,
        files: &Session,
        file: Opened,
        version: u32,
    ) -> Result<Text> {
        let format = self.format_of(&file).ok_or_else(|| {
            Error::wrong_type(
                "the file contains no text; it is an image, a program, an archive or another \
                 binary file",
            )
        })?;
        let setting = file.setting.clone();
        match (format.needs_parser(), file.stat.size) {
            (true, size) if size <= nexus_fs::READ_WHOLE_BYTES_MAX || format == Format::Mail => {
                self.document(files, file, format, version).await
            }
            (true, _) => Err(Error::limit(
                "documents larger than 64 MiB are not parsed; split the document",
            )),
            (false, ..=FIRST_BYTES) => plain(format, &file.first, setting.as_deref()),
            (false, size) if size <= TEXT_BYTES_MAX as u64 => {
                let bytes = file.whole(files).await?;
                run_blocking(move || plain(format, &bytes, setting.as_deref())).await?
            }
            (false, _) => Err(Error::limit(
                "the file has more than 16 MiB of text; split it, or use grep",
            )),
        }
    }

    async fn document(
        &self,
        files: &Session,
        file: Opened,
        format: Format,
        version: u32,
    ) -> Result<Text> {
        let etag = file.etag;
        let has_setting = file.setting.is_some();
        let is_decoded = format == Format::Html || (format == Format::Notebook && has_setting);
        let (parsed, detected) = if is_decoded {
            let (parsed, detected) = Box::pin(self.decoded(files, file, format, version)).await?;
            (parsed, Some(detected))
        } else {
            let ocr = crate::parser::may_need_ocr(format)
                .then(|| self.parser.ocr())
                .flatten()
                .unwrap_or_default();
            (
                self.parsed(etag, format, ocr, version, Box::pin(file.whole(files)))
                    .await?,
                None,
            )
        };
        Ok(Text {
            text: parsed.map_err(Error::invalid)?,
            format,
            detected,
            ignores_setting: has_setting && !is_decoded,
        })
    }

    /// Parses a document whose text depends on its encoding. The encoding is cached too, because
    /// detecting it takes the whole file.
    async fn decoded(
        &self,
        files: &Session,
        file: Opened,
        format: Format,
        version: u32,
    ) -> Result<(Parsed, Detected)> {
        let (etag, setting) = (file.etag, file.setting.clone());
        let kind = kind_of_encoding(setting.as_deref());
        let kept = self.kept(etag, &kind).await;
        let kept = kept.and_then(|kept| serde_json::from_slice::<Detected>(&kept).ok());
        let whole = Box::pin(file.whole(files));
        let (detected, whole) = if let Some(detected) = kept {
            (detected, Either::Left(whole))
        } else {
            let bytes = whole.await?;
            let read = bytes.clone();
            let detected = run_blocking(move || Detected::of(&read, setting.as_deref())).await?;
            let value = serde_json::to_vec(&detected).expect("it is plain data");
            self.keep(etag, &kind, value).await;
            (detected, Either::Right(ready(Ok::<_, Error>(bytes))))
        };
        let (name, known) = (detected.encoding.name(), detected.clone());
        let content = async move {
            let bytes = whole.await?;
            run_blocking(move || unambiguous(bytes, &known)).await
        };
        let parsed = self.parsed(etag, format, name, version, content).await?;
        Ok((parsed, detected))
    }

    /// Parses a content, unless its text is cached. `how` names whatever else the text depends on.
    async fn parsed(
        &self,
        etag: Etag,
        format: Format,
        how: &str,
        version: u32,
        content: impl Future<Output = Result<Bytes>>,
    ) -> Result<Parsed> {
        if version < VERSION
            && let Some(kept) = self.kept(etag, &kind_of(version, format, how)).await
            && let Ok(Ok(text)) = serde_json::from_slice::<Parsed>(&kept)
        {
            return Ok(Ok(text));
        }
        let kind = kind_of(VERSION, format, how);
        let kept = self.kept(etag, &kind).await;
        let is_partial = |it: &Parsed| {
            it.as_ref()
                .is_ok_and(|text| lacks_attachments(format, text))
        };
        let has_failed = self.failed_mail.lock().contains(&etag);
        if let Some(parsed) = kept.and_then(|kept| serde_json::from_slice::<Parsed>(&kept).ok())
            && (has_failed || !is_partial(&parsed))
        {
            return Ok(parsed);
        }
        let parsed = self.parser.parse(format, content.await?).await?;
        if is_partial(&parsed) {
            self.failed_mail.lock().insert(etag);
        }
        self.keep(
            etag,
            &kind,
            serde_json::to_vec(&parsed).expect("a string is always serialisable"),
        )
        .await;
        Ok(parsed)
    }

    /// Returns a cached value. A store failure is logged and treated as a cache miss.
    async fn kept(&self, etag: Etag, kind: &str) -> Option<Vec<u8>> {
        self.store.is_in_use().then_some(())?;
        let kept = self.store.get(&etag.to_string(), kind).await;
        kept.inspect_err(|error| tracing::warn!(%error, "cannot read from the search cache"))
            .ok()?
    }

    async fn keep(&self, etag: Etag, kind: &str, value: Vec<u8>) {
        let forgotten = self.forgotten.read().await;
        if !forgotten.0.contains_key(&etag)
            && let Err(error) = self.store.put(&etag.to_string(), kind, value).await
        {
            tracing::warn!(%error, "cannot write to the search cache");
        }
    }

    pub(crate) async fn forget(&self, contents: &[Etag]) -> Result<()> {
        self.forgotten.write().await.add(contents, Instant::now());
        match self.store.is_in_use() {
            true => {
                self.store
                    .erase(contents.iter().map(Etag::to_string).collect())
                    .await
            }
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
