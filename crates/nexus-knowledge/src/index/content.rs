//! The index data of one file content: its terms, vectors and memory attributes. Files with
//! identical contents share it.

use std::sync::{Arc, OnceLock};

use nexus_documents::{Format, Outline, outline};
use nexus_fs::Etag;
use nexus_kernel::{Result, Revision};
use nexus_ranking::{Analyzer, Digest, DigestBuilder, Vectors};

use crate::budget::{MemoryBudget, Reservation};
use crate::note::{self, Facts};
use crate::texts::Text;

/// The front matter fields whose values are searchable.
const KEYWORDS: [&str; 4] = ["title", "description", "tags", "entities"];

/// The index data of one content. The workers set `reading` and `vectors` once each.
pub(crate) struct Content {
    pub reading: OnceLock<Reading>,
    /// The vectors of the passages, or the reason why they cannot be computed.
    pub(super) vectors: OnceLock<Result<(Vectors, Reservation), Box<str>>>,
    pub etag: Etag,
    pub(super) named: Format,
    pub(super) size: u64,
    /// The path and the revision at which the content was first seen.
    pub(super) origin: (Box<str>, Revision),
    /// The content's memory reservation. Its terms and vectors are charged to the same budget.
    pub(super) taken: Reservation,
}

pub(crate) enum Reading {
    Text(Read),
    NoText,
    Failed(Box<str>),
}

pub(crate) struct Read {
    pub digest: Digest,
    /// The text's attributes as a memory, or the reason why its front matter is invalid.
    pub facts: Result<Facts, Box<str>>,
    _room: Reservation,
}

impl Content {
    pub(super) fn new(
        (etag, named): (Etag, Format),
        size: u64,
        origin: (Box<str>, Revision),
        room: &Arc<MemoryBudget>,
    ) -> Result<Self> {
        let taken = room.take(size_of::<Self>() * 3 / 2 + origin.0.len())?;
        Ok(Self {
            reading: OnceLock::new(),
            vectors: OnceLock::new(),
            etag,
            named,
            size,
            origin,
            taken,
        })
    }

    pub(crate) fn read(&self) -> Option<&Read> {
        match self.reading.get()? {
            Reading::Text(read) => Some(read),
            Reading::NoText | Reading::Failed(_) => None,
        }
    }

    pub(crate) fn vectors(&self) -> Option<&Vectors> {
        self.vectors
            .get()?
            .as_ref()
            .ok()
            .map(|(vectors, _)| vectors)
    }

    /// Reads a little of each allocation, to prefetch the content into the CPU cache.
    pub(crate) fn touch(&self) -> u64 {
        let of_text = self.read().map_or(0, |read| {
            read.digest.bytes() + usize::from(read.facts.as_ref().is_ok_and(|facts| facts.pinned))
        });
        (of_text + self.vectors().map_or(0, Vectors::bytes)) as u64
    }

    /// Returns the reason why the content cannot be searched, or cannot be searched by meaning.
    pub(crate) fn problem(&self) -> Option<String> {
        match (self.reading.get()?, self.vectors.get()) {
            (Reading::Failed(why), _) => Some(why.to_string()),
            (_, Some(Err(why))) => Some(format!("it is found by keyword search only: {why}")),
            _ => None,
        }
    }

    pub(crate) fn is_finished(&self, with_vectors: bool) -> bool {
        match self.reading.get() {
            Some(Reading::Text(_)) => !with_vectors || self.vectors.get().is_some(),
            other => other.is_some(),
        }
    }
}

impl Read {
    pub(super) fn of(
        Text { text, format }: &Text,
        analyzer: &mut Analyzer,
        room: &Arc<MemoryBudget>,
    ) -> Result<Self> {
        let front = (*format == Format::Markdown)
            .then(|| note::front_of(text))
            .flatten()
            .transpose();
        let given = front
            .iter()
            .flatten()
            .flat_map(|front| KEYWORDS.map(|name| note::words(front.get(name))));
        let mut keywords = given.flatten().collect::<Vec<_>>().join(" ");
        let facts = front.and_then(|front| {
            front.map_or_else(|| Ok(Facts::default()), |front| Facts::of(&front))
        });
        let Outline { passages, headings } = outline(text, format.layout());
        let mut digest = DigestBuilder::default();
        for passage in passages {
            digest.passage(
                analyzer,
                // Passages count as neighbours only within the same section and page.
                passage.section + passage.page.unwrap_or_default() as usize,
                &[
                    &text[passage.bytes],
                    &headings[passage.section],
                    &std::mem::take(&mut keywords),
                ],
            );
        }
        let digest = digest.finish();
        let labels = nexus_documents::front_matter(text).map_or(0, |(yaml, _)| yaml.len());
        Ok(Self {
            _room: room.take(digest.bytes() + labels)?,
            digest,
            facts: facts.map_err(|error| crate::why(&error).into()),
        })
    }
}
