//! The ZIP archive of a document, whose XML parts can be read and edited before anydoc parses it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Cursor, Read, Write};

use nexus_kernel::{Error, Result};
use roxmltree::{Document, ParsingOptions};
use zip::result::ZipResult;
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipArchive, ZipWriter};

use super::render::Emphasis;
use super::xml::{Edits, Node, all};
use super::{damaged, too_large};
use crate::{encrypted, omitted};

const PART_BYTES_MAX: u64 = 256 << 20;
/// The limit on the bytes that are unpacked in total. A part counts each time that it is read.
const UNPACKED_BYTES_MAX: u64 = 512 << 20;
/// The limit on the nodes of one part, which is the same as anydoc's.
const NODES_MAX: u32 = 2_000_000;

pub(super) struct Package<'b> {
    archive: ZipArchive<Cursor<&'b [u8]>>,
    unpacked: u64,
    replaced: BTreeMap<String, String>,
    damaged: BTreeSet<String>,
    /// The paragraphs that follow the body, by heading.
    appendices: BTreeMap<&'static str, Vec<String>>,
}

/// A relationship from one part to another.
pub(super) struct Link {
    id: String,
    /// The last segment of the relationship's type, such as `chart`.
    pub(super) kind: String,
    pub(super) part: String,
}

/// Returns the part that an attribute of the element refers to.
pub(super) fn linked<'l>(links: &'l [Link], node: Node<'_>, name: &str) -> Option<&'l str> {
    let id = node
        .attributes()
        .find(|it| it.name() == name && it.namespace().is_some())?;
    Some(&links.iter().find(|link| link.id == id.value())?.part)
}

impl<'b> Package<'b> {
    pub(super) fn open(bytes: &'b [u8]) -> Result<Self> {
        let mut archive = ZipArchive::new(Cursor::new(bytes)).map_err(damaged)?;
        for index in 0..archive.len() {
            let entry = archive.by_index_raw(index).map_err(damaged)?;
            if entry.encrypted() {
                return Err(encrypted());
            }
            if entry.size() > PART_BYTES_MAX {
                return Err(Error::limit(
                    "a part of the document unpacks to more than 256 MiB; split the document",
                )
                .with("part", entry.name().unwrap_or_default()));
            }
        }
        Ok(Self {
            archive,
            unpacked: 0,
            replaced: BTreeMap::new(),
            damaged: BTreeSet::new(),
            appendices: BTreeMap::new(),
        })
    }

    pub(super) fn has(&self, part: &str) -> bool {
        self.archive.index_for_name(part).is_some()
    }

    pub(super) fn names(&self) -> BTreeSet<String> {
        self.archive
            .file_names()
            .flatten()
            .map(Into::into)
            .collect()
    }

    pub(super) fn read(&mut self, part: &str) -> Result<Option<String>> {
        if self.replaced.contains_key(part) || !self.has(part) {
            return Ok(self.replaced.get(part).cloned());
        }
        Ok(Some(crate::decode::text(&self.unpack(part)?)))
    }

    /// Returns the original bytes of a part.
    pub(super) fn unpack(&mut self, part: &str) -> Result<Vec<u8>> {
        let entry = self.archive.by_name(part).map_err(damaged)?;
        let (size, mut bytes) = (entry.size(), Vec::new());
        self.unpacked += size;
        if self.unpacked > UNPACKED_BYTES_MAX {
            return Err(too_large("it unpacks to more than 512 MiB"));
        }
        entry.take(size).read_to_end(&mut bytes).map_err(damaged)?;
        Ok(bytes)
    }

    pub(super) fn replace(&mut self, part: &str, xml: String) {
        self.replaced.insert(part.into(), xml);
    }

    pub(super) fn mark_damaged(&mut self, part: &str) {
        self.damaged.insert(part.into());
    }

    /// Passes the root element of a part to `visit`, and applies its edits. Returns `None` if the
    /// part is missing or malformed. A malformed part is marked in the text.
    pub(super) fn edit<T>(
        &mut self,
        part: &str,
        visit: impl FnOnce(&mut Self, Node<'_>, &mut Edits) -> Result<T>,
    ) -> Result<Option<T>> {
        let Some(source) = self.read(part)? else {
            return Ok(None);
        };
        let options = ParsingOptions {
            // Old versions of OpenOffice name a DTD. It is never fetched.
            allow_dtd: !source.contains("<!ENTITY"),
            nodes_limit: NODES_MAX,
            ..ParsingOptions::default()
        };
        let (source, mut edits) = (source.trim_start(), Edits::default());
        let result = match Document::parse_with_options(source, options) {
            Ok(tree) => visit(self, tree.root_element(), &mut edits)?,
            Err(roxmltree::Error::NodesLimitReached) => {
                return Err(too_large(format!("{part} has over {NODES_MAX} XML nodes")));
            }
            Err(_) => {
                self.mark_damaged(part);
                return Ok(None);
            }
        };
        if let Some(xml) = edits.apply(source) {
            self.replace(part, xml);
        }
        Ok(Some(result))
    }

    /// Like [`Self::edit`], but only reads, and returns the default value instead of `None`.
    pub(super) fn query<T: Default>(
        &mut self,
        part: &str,
        read: impl FnOnce(Node<'_>) -> T,
    ) -> Result<T> {
        Ok(self
            .edit(part, |_, root, _| Ok(read(root)))?
            .unwrap_or_default())
    }

    pub(super) fn links(&mut self, part: &str) -> Result<Vec<Link>> {
        let (folder, file) = part.rsplit_once('/').unwrap_or(("", part));
        let link = |node: Node<'_>| {
            Some(Link {
                id: node.attribute("Id")?.into(),
                kind: node.attribute("Type")?.rsplit('/').next()?.into(),
                part: resolve(folder, node.attribute("Target")?),
            })
        };
        self.query(&resolve(folder, &format!("_rels/{file}.rels")), |root| {
            all(root, "Relationship").filter_map(link).collect()
        })
    }

    /// Returns the name of the main part, or `usual` if the package does not name one.
    pub(super) fn main_part(&mut self, usual: &str) -> Result<String> {
        let main = self
            .links("")?
            .into_iter()
            .find(|link| link.kind == "officeDocument");
        Ok(main.map_or_else(|| usual.into(), |link| link.part))
    }

    /// Adds a paragraph after the body, under the given heading.
    pub(super) fn append(&mut self, heading: &'static str, text: String) {
        if !text.is_empty() {
            self.appendices.entry(heading).or_default().push(text);
        }
    }

    /// Returns the text that follows the body, without repeated paragraphs.
    pub(super) fn appendix(self) -> String {
        let mut text = String::new();
        for (heading, mut paragraphs) in self.appendices {
            let mut seen = BTreeSet::new();
            paragraphs.retain(|paragraph| seen.insert(paragraph.clone()));
            text += &format!("# {heading}\n\n{}\n\n", paragraphs.join("\n\n"));
        }
        for part in self.damaged {
            text += &(omitted(&format!("damaged content in {part}")) + "\n\n");
        }
        text
    }

    /// Returns the text of the edited package.
    pub(super) fn convert(mut self, format: anydoc::Format) -> Result<String> {
        let bytes = self.pack().map_err(damaged)?;
        Ok(super::convert(&bytes, format, Emphasis::Original)? + &self.appendix())
    }

    /// Returns the edited package as a ZIP archive.
    pub(super) fn pack(&mut self) -> ZipResult<Vec<u8>> {
        let mut packed = ZipWriter::new(Cursor::new(Vec::new()));
        for index in 0..self.archive.len() {
            let entry = self.archive.by_index_raw(index)?;
            if entry
                .name()
                .is_ok_and(|name| !self.replaced.contains_key(&*name))
            {
                packed.raw_copy_file(entry)?;
            }
        }
        let stored = SimpleFileOptions::DEFAULT.compression_method(CompressionMethod::Stored);
        for (name, xml) in std::mem::take(&mut self.replaced) {
            packed.start_file(name, stored)?;
            // The byte order mark overrides the encoding that the XML declares.
            write!(packed, "\u{feff}{xml}")?;
        }
        Ok(packed.finish()?.into_inner())
    }
}

/// Returns the name of the part that a relative or absolute reference leads to.
pub(super) fn resolve(folder: &str, reference: &str) -> String {
    let folder = if reference.starts_with('/') {
        ""
    } else {
        folder
    };
    let mut segments = Vec::new();
    for segment in folder.split('/').chain(reference.split('/')) {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            segment => segments.push(segment),
        }
    }
    segments.join("/").replace("%20", " ")
}
