//! Tests OCR on a real node. A node finds tesseract only if the test gives it a `PATH`.

use nexus_tests::Home;
use serde_json::json;

use super::{answer, found};
use crate::sharing::{ok, refused};

/// Has a page of text, a fax-compressed scan on a rotated page, and text converted to outlines.
const MIXED: &[u8] = include_bytes!("../../samples/scans/mixed.pdf");
const RECEIPT: &[u8] = include_bytes!("../../samples/scans/receipt.png");

#[test]
fn scans_and_images_are_read_once_tesseract_is_installed() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    node.http().write("/mixed.pdf", MIXED).ok();
    node.http().write("/receipt.png", RECEIPT).ok();
    let text = ok(&cli, "cat /mixed.pdf --as text");
    assert!(text.starts_with("The cover letter"), "{text}");
    assert_eq!(text.matches("install tesseract").count(), 2, "{text}");
    assert_eq!(answer(&cli, "search status --wait")["without_text"], 1);
    assert_eq!(found(&cli, "tesseract"), [""; 0]);
    node.stop();

    let path = std::env::var_os("PATH").unwrap();
    let node = home.start_with(&[("PATH", path.to_str().unwrap())]);
    let cli = node.cli();
    assert_eq!(found(&cli, "walnuts"), ["/receipt.png"]);
    for (word, page) in [("cover", 1), ("deposit", 2), ("warranty", 3)] {
        let hit = &answer(&cli, &format!("search {word}"))["hits"][0];
        assert_eq!(
            json!([hit["path"], hit["page"]]),
            json!(["/mixed.pdf", page])
        );
    }
    node.http().write("/cut.png", &RECEIPT[..100]).ok();
    refused(&cli, "cat /cut.png --as text", "truncated");
}
