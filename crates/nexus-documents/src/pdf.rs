//! Extracts the text of PDF files, page by page.

use std::panic::{AssertUnwindSafe, catch_unwind};

use nexus_kernel::{Error, Result};
use pdf_extract::{Document, PlainTextOutput, output_doc_page};

use crate::{PAGE_BREAK, broken, check_length, encrypted, end_paragraph};

/// The maximum number of pages. The PDF library searches all pages to find each page, so parsing
/// time is quadratic in their number.
const PAGES_MAX: usize = 5_000;

pub(crate) fn text(bytes: &[u8]) -> Result<String> {
    // Loading also decrypts a document that opens with the empty password.
    let document = Document::load_mem(bytes).map_err(|why| broken("PDF", why))?;
    if document.is_encrypted() {
        return Err(encrypted());
    }
    let pages = document.get_pages();
    if pages.len() > PAGES_MAX {
        return Err(
            Error::limit("the PDF has more than 5000 pages; split it").with("pages", pages.len())
        );
    }
    let (mut text, mut failed) = (String::new(), 0);
    for number in pages.keys() {
        let mut page = String::new();
        // The library panics on fonts and operators that it does not know. Catching the panic
        // limits the loss to one page.
        let read = catch_unwind(AssertUnwindSafe(|| {
            output_doc_page(&document, &mut PlainTextOutput::new(&mut page), *number)
        }));
        text += page.replace('\u{c}', " ").trim();
        end_paragraph(&mut text);
        if !matches!(read, Ok(Ok(()))) {
            failed += 1;
            text += "[this page could not be read to its end]\n";
        }
        text += PAGE_BREAK;
        check_length(&text)?;
    }
    if failed == pages.len() {
        return Err(broken("PDF", "none of its pages can be read"));
    }
    if text.trim().is_empty() {
        return Err(Error::invalid(
            "the PDF has no text, only images, as in a scan; run OCR on it",
        ));
    }
    Ok(text)
}
