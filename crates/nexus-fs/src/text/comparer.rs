//! Compares two contents by lines, by words, or as a summary. Every diff of a zone is made here.

use std::collections::{BTreeMap, HashMap};
use std::future::ready;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_api::{BinaryDiff, DiffMode, FileDiff, ReadableDiff};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_text::parser::{Parsed, split_comparable};
use nexus_text::{Comparable, Detected, ENCODING_KEY, Format, document_format, plain_text};

use crate::compute::compute;
use crate::resources::{SMALL_TEXT_BYTES, load_to_compare};
use crate::text::edit::LineDiff;
use crate::text::encoding::is_plain_utf8;
use crate::{At, DIFF_BYTES_MAX, Session, Zone};

/// The label of a side on which the file does not exist.
const NOTHING: &str = "/dev/null";
pub(super) const NO_PARSER: &str = "this program has no parser for documents";
const TOO_LARGE: &str = "The file is larger than 16 MiB, so its changes are not shown.";

/// Parses documents in a confined process.
#[async_trait]
pub trait DocumentParser: Send + Sync {
    /// Returns the text by which a document is compared, followed by its
    /// [fingerprints](split_comparable), or why there is none.
    async fn comparable_text(&self, format: Format, content: Bytes) -> Parsed;

    /// Reads a file as the caller, and returns the text that [`nexus_api::ReadText`] shows for it.
    async fn text(&self, files: &Session, path: &str, at: At) -> Result<String>;

    /// Returns whether a file that begins with `start` is an image whose text can be read.
    fn reads_image(&self, start: &[u8]) -> bool;
}

/// One side of a comparison.
#[derive(Clone, Debug)]
pub struct DiffSide<'a> {
    /// The file's path, which suggests its format.
    pub path: &'a str,
    /// The side's name in the header of the diff.
    pub label: String,
    /// The size of the content, or `None` if the file does not exist on this side.
    pub size: Option<u64>,
}

impl<'a> DiffSide<'a> {
    /// Returns a side that is labelled with its path.
    #[must_use]
    pub fn new(path: &'a str, size: Option<u64>) -> Self {
        let label = path.to_owned();
        Self { path, label, size }
    }
}

/// Compares contents that the caller may read. The default one parses no documents.
#[derive(Clone, Default)]
pub struct Comparer {
    parser: Option<Arc<dyn DocumentParser>>,
    /// Looks up the encodings that users set.
    session: Option<Session>,
    /// The encodings that need no lookup, by path.
    settings: HashMap<String, String>,
}

impl Zone {
    /// Lets diffs compare documents by their text, and grep search it.
    #[doc(hidden)]
    pub fn set_document_parser(&self, parser: Arc<dyn DocumentParser>) {
        *self.shared.document_parser.lock() = Some(parser);
    }

    /// Returns what makes the diffs of this zone.
    #[doc(hidden)]
    #[must_use]
    pub fn comparer(&self) -> Comparer {
        Comparer {
            parser: self.shared.document_parser.lock().clone(),
            ..Comparer::default()
        }
    }
}

#[compile_once]
impl Session {
    /// Returns what makes the diffs of this zone.
    #[doc(hidden)]
    #[must_use]
    pub fn comparer(&self) -> Comparer {
        Comparer {
            parser: self.document_parser(),
            session: Some(self.clone()),
            settings: HashMap::new(),
        }
    }

    pub(super) fn document_parser(&self) -> Option<Arc<dyn DocumentParser>> {
        self.zone.document_parser.lock().clone()
    }

    /// Compares an old and a new content of the file at `path`. `None` means that it does not exist.
    ///
    /// # Errors
    ///
    /// The same as [`Comparer::contents`].
    #[doc(hidden)]
    pub async fn diff_contents(
        &self,
        path: &str,
        contents: [Option<Bytes>; 2],
        mode: DiffMode,
    ) -> Result<FileDiff> {
        let sides = contents
            .each_ref()
            .map(|side| DiffSide::new(path, side.as_ref().map(|it| it.len() as u64)));
        let load = |side: usize| ready(Ok(contents[side].clone().unwrap_or_default()));
        self.comparer().contents(sides, mode, load).await
    }
}

impl Comparer {
    /// Follows the encoding that is set in the custom metadata of a file in another zone.
    pub fn follow_setting(&mut self, path: &str, metadata: &BTreeMap<String, Bytes>) {
        if let Some(label) = metadata.get(ENCODING_KEY) {
            self.assume(path, &String::from_utf8_lossy(label));
        }
    }

    /// Reads the contents of a file as if this encoding were set for it.
    pub(crate) fn assume(&mut self, path: &str, label: &str) {
        self.settings.insert(path.to_owned(), label.to_owned());
    }

    /// Compares the old side, 0, with the new one, 1. `load` returns the content of one that exists.
    /// The result has no attributes of files.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` for a content larger than [`DIFF_BYTES_MAX`], unless only a summary is
    /// requested, and the errors of `load`.
    pub async fn contents<F: Future<Output = Result<Bytes>>>(
        &self,
        sides: [DiffSide<'_>; 2],
        mode: DiffMode,
        load: impl Fn(usize) -> F,
    ) -> Result<FileDiff> {
        let exists = sides.each_ref().map(|side| side.size.is_some());
        let sizes = sides.each_ref().map(|side| side.size.unwrap_or(0));
        if let Some(size) = sizes.into_iter().find(|size| *size > DIFF_BYTES_MAX) {
            return too_large(size, mode);
        }
        let both = || async {
            let old = if exists[0] {
                load(0).await?
            } else {
                Bytes::new()
            };
            let new = if exists[1] {
                load(1).await?
            } else {
                Bytes::new()
            };
            Ok([old, new])
        };
        let (contents, reserved) = load_to_compare(sizes[0] + sizes[1], both).await?;
        // Two zones may use different hash algorithms, so different etags prove nothing.
        if contents[0] == contents[1] && exists[0] == exists[1] {
            return Ok(no_difference());
        }
        let parsed = [
            self.parsed(sides[0].path, &contents[0]).await,
            self.parsed(sides[1].path, &contents[1]).await,
        ];
        let settings = [
            self.setting(sides[0].path, &contents[0]).await?,
            self.setting(sides[1].path, &contents[1]).await?,
        ];
        let names = sides.map(|side| match side.size {
            Some(_) => side.label,
            None => NOTHING.to_owned(),
        });
        let compared = compute(move || {
            let diff = of_bytes(&contents, &names, mode);
            let contents = [&contents[0][..], &contents[1][..]];
            let settings = settings.each_ref().map(Option::as_deref);
            (diff, Comparable::of(contents, exists, parsed, settings))
        });
        let (mut diff, comparable) = compared.await?;
        drop(reserved);
        if let Some(comparable) = comparable {
            diff.readable = Some(readable(comparable, mode).await?);
        }
        Ok(diff)
    }

    /// Returns the text that a diff shows for a content, or `None` if it is binary. The text comes with
    /// its encoding, unless it is that of a document.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a document that cannot be read.
    pub(crate) async fn text(
        &self,
        path: &str,
        content: Bytes,
    ) -> Result<Option<(String, Option<Detected>)>> {
        let setting = self.setting(path, &content).await?;
        let plain = match self.parsed(path, &content).await {
            Some(Ok(answer)) => return Ok(Some((split_comparable(answer).0, None))),
            Some(Err(why)) => return Err(Error::invalid(why).with("path", path)),
            None if content.len() <= SMALL_TEXT_BYTES => plain_text(&content, setting.as_deref()),
            None => compute(move || plain_text(&content, setting.as_deref())).await?,
        };
        Ok(plain.map(|(text, detected)| (text, Some(detected))))
    }

    /// Returns the file's current setting, because a user who sets the encoding after seeing wrong
    /// letters in a diff means the earlier versions too.
    async fn setting(&self, path: &str, content: &Bytes) -> Result<Option<String>> {
        match (self.settings.get(path), &self.session) {
            (None, None) => Ok(None),
            _ if is_plain_utf8(content).await? => Ok(None),
            (Some(known), _) => Ok(Some(known.clone())),
            (None, Some(session)) => session.current_encoding_setting(path).await,
        }
    }

    async fn parsed(&self, path: &str, content: &Bytes) -> Option<Parsed> {
        let format = document_format(path, content)?;
        Some(match &self.parser {
            Some(parser) => parser.comparable_text(format, content.clone()).await,
            None => Err(NO_PARSER.to_owned()),
        })
    }
}

pub(super) fn no_difference() -> FileDiff {
    FileDiff {
        text: String::new(),
        differs: false,
        added: 0,
        removed: 0,
        old: None,
        new: None,
        binary: None,
        readable: None,
    }
}

fn too_large(size: u64, mode: DiffMode) -> Result<FileDiff> {
    if mode != DiffMode::Summary {
        let message = "cannot compare a file larger than 16 MiB; request a summary instead";
        return Err(Error::limit(message).with("size", size));
    }
    Ok(FileDiff {
        differs: true,
        binary: Some(BinaryDiff::default()),
        readable: Some(ReadableDiff {
            notes: vec![TOO_LARGE.to_owned()],
            ..ReadableDiff::default()
        }),
        ..no_difference()
    })
}

/// Returns the diff that programs can apply, or says that the contents are binary.
fn of_bytes([old, new]: &[Bytes; 2], names: &[String; 2], mode: DiffMode) -> FileDiff {
    let mut diff = FileDiff {
        differs: true,
        ..no_difference()
    };
    let names = [&*names[0], &*names[1]];
    let (Ok(old_text), Ok(new_text)) = (std::str::from_utf8(old), std::str::from_utf8(new)) else {
        diff.binary = Some(same_ends(old, new));
        if mode != DiffMode::Summary {
            let [old, new] = names.map(|name| name.escape_debug().to_string());
            diff.text = format!("Binary files {old} and {new} differ\n");
        }
        return diff;
    };
    let lines = LineDiff::new(old_text, new_text);
    (diff.added, diff.removed) = lines.counts();
    diff.text = match mode {
        DiffMode::Unified => lines.unified(names),
        DiffMode::Words => lines.by_words(names),
        DiffMode::Summary => String::new(),
    };
    diff
}

async fn readable(comparable: Comparable, mode: DiffMode) -> Result<ReadableDiff> {
    let Comparable { texts, notes } = comparable;
    // A small document can have much text.
    let size = (texts[0].len() + texts[1].len()) as u64;
    let texts = texts.map(Bytes::from);
    let (texts, _reserved) = load_to_compare(size, || ready(Ok(texts.clone()))).await?;
    compute(move || {
        let [old, new] = texts.each_ref().map(|text| String::from_utf8_lossy(text));
        let lines = LineDiff::new(&old, &new);
        let (added, removed) = lines.counts();
        let text = match mode {
            DiffMode::Unified => lines.line_hunks(),
            DiffMode::Words => lines.word_hunks(),
            DiffMode::Summary => String::new(),
        };
        ReadableDiff {
            text,
            added,
            removed,
            notes,
        }
    })
    .await
}

/// Measures the common prefix and suffix of two contents.
fn same_ends(old: &[u8], new: &[u8]) -> BinaryDiff {
    let same = |(a, b): &(&u8, &u8)| a == b;
    let prefix = old.iter().zip(new).take_while(same).count();
    let (old, new) = (old[prefix..].iter().rev(), new[prefix..].iter().rev());
    let suffix = old.zip(new).take_while(same).count();
    BinaryDiff {
        common_prefix: Some(prefix as u64),
        common_suffix: Some(suffix as u64),
    }
}

#[cfg(test)]
mod tests;
