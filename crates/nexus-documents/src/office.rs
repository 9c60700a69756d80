//! Extracts the text of Microsoft Office, OpenDocument, RTF and EPUB files.
//!
//! The library anydoc parses all of them except `.xlsx`. It ignores some content, such as
//! superscripts, comments and the boundaries of slides, so the module of each format first rewrites
//! that content into a form that anydoc reads. [`render`] turns the result into Markdown.

use std::panic::catch_unwind;

use anydoc::{ConvertError, Format};
use memchr::memmem::find;
use nexus_kernel::{Error, Result};
use nexus_text::{COMPOUND_FILE, RTF};
use regex::{Captures, Regex};

use self::package::Package;
use self::render::Emphasis;
use crate::markdown::Script;
use crate::{broken, encrypted, omitted};

pub(crate) mod comparable;
mod graphics;
mod legacy;
mod open_document;
mod package;
mod render;
mod sheets;
mod slides;
mod word;
mod xml;

#[cfg(test)]
mod tests;

pub(crate) fn text(bytes: &[u8]) -> Result<String> {
    let read = || match bytes {
        _ if bytes.starts_with(RTF) => legacy::rtf(bytes),
        _ if bytes.starts_with(COMPOUND_FILE) => compound_file(bytes),
        _ => archive(bytes),
    };
    catch_unwind(read).unwrap_or_else(|_| Err(damaged("the parser panicked")))
}

fn compound_file(bytes: &[u8]) -> Result<String> {
    let stream = "EncryptedPackage".encode_utf16().flat_map(u16::to_le_bytes);
    match Format::from_bytes(bytes) {
        Some(Format::Doc) => legacy::doc(bytes),
        Some(Format::Excel) => legacy::xls(bytes),
        Some(format) => convert(bytes, format, Emphasis::Original),
        None if find(bytes, &Vec::from_iter(stream)).is_some() => Err(encrypted()),
        None => Err(damaged("it has no Word, Excel or PowerPoint stream")),
    }
}

fn archive(bytes: &[u8]) -> Result<String> {
    let package = Package::open(bytes)?;
    match Format::from_bytes(bytes) {
        Some(Format::Docx) => word::text(package),
        Some(Format::Pptx) => slides::text(package),
        Some(Format::Excel) if package.has("xl/workbook.bin") => sheets::binary(bytes),
        Some(Format::Excel) => sheets::text(package),
        Some(Format::Epub) => epub(package),
        _ if package.has("encrypted-package") => Err(encrypted()),
        _ if package.has("content.xml") => open_document::text(package),
        Some(_) => Err(damaged("content.xml is missing")),
        None => Err(Error::unsupported(
            "this ZIP archive is not a Word, Excel, PowerPoint, OpenDocument or EPUB file; unpack \
             it, or export the document as a PDF",
        )),
    }
}

fn epub(mut package: Package<'_>) -> Result<String> {
    let script = Regex::new("<(su[pb])(?: [^>]*)?>((?:<[^/>][^>]*>)*)([^<&]+)<").expect("valid");
    let protected = package.read("META-INF/encryption.xml")?;
    let is_chapter = |name: &String| name.ends_with("html") || name.ends_with(".htm");
    for name in package.names().into_iter().filter(is_chapter) {
        if protected.as_ref().is_some_and(|list| list.contains(&name)) {
            return Err(encrypted());
        }
        let chapter = package.read(&name)?.unwrap_or_default();
        if !chapter.contains("body>") {
            package.mark_damaged(&name);
        }
        let chapter = script.replace_all(&chapter, |found: &Captures<'_>| {
            let (_, [tag, inner_tags, text]) = found.extract();
            let script = Script::parse(tag).expect("the tag is sup or sub");
            format!("<{tag}>{inner_tags}{}<", script.apply(text))
        });
        package.replace(&name, chapter.into());
    }
    package.convert(Format::Epub)
}

fn convert(bytes: &[u8], format: Format, emphasis: Emphasis) -> Result<String> {
    match anydoc::to_document(bytes, format) {
        // anydoc does not say where the pictures of a `.ppt` file are.
        Ok(document) if format == Format::Ppt && !document.assets.is_empty() => {
            Ok(render::markdown(&document, emphasis) + &omitted("picture") + "\n")
        }
        Ok(document) => Ok(render::markdown(&document, emphasis)),
        Err(ConvertError::Encrypted) => Err(encrypted()),
        Err(ConvertError::ResourceLimit { detail, .. }) => Err(too_large(detail)),
        Err(cause) => Err(damaged(cause)),
    }
}

fn damaged(cause: impl std::fmt::Display) -> Error {
    broken("document", cause)
}

fn too_large(cause: impl std::fmt::Display) -> Error {
    Error::limit("the document is too large or too deeply nested; split it").with("cause", cause)
}
