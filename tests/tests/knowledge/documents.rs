//! Tests how a real node reads documents, and how it reports those that it cannot read.

use std::path::Path;

use nexus_tests::Home;
use serde_json::json;

use super::{answer, each, found};
use crate::sharing::{ok, refused};

/// The samples were written by python-docx, openpyxl, xlwt, python-pptx, ReportLab, pypdf and
/// msoffcrypto.
#[test]
fn documents_are_read_and_those_that_cannot_be_are_listed_with_the_reason() {
    let home = Home::new();
    let node = home.start();
    let (cli, samples) = (
        node.cli(),
        Path::new(env!("CARGO_MANIFEST_DIR")).join("samples/documents"),
    );
    cli.ok(["cp", "-r", samples.to_str().unwrap(), "nx:/d"]);
    let handbook = std::fs::read(samples.join("handbook.docx")).unwrap();
    node.http().write("/d/cut.docx", &handbook[..9_000]).ok();
    node.http()
        .write("/d/picture.png", &b"\x89PNG\r\n\x1a\n\0\0\0\0"[..])
        .ok();
    ok(&cli, "mv /d/roadmap.pptx /d/roadmap.txt");

    let status = answer(&cli, "search status --wait");
    let reasons = [
        ("bomb.docx", "256 MiB"),
        ("cut.docx", "truncated"),
        ("locked.pdf", "encrypted"),
        ("locked.xlsx", "encrypted"),
        ("scan.pdf", "install tesseract"),
    ];
    assert_eq!(
        each(&status["unreadable"], "path"),
        reasons.map(|(name, _)| format!("/d/{name}"))
    );
    for (why, (_, reason)) in each(&status["unreadable"], "why").into_iter().zip(reasons) {
        assert!(why.contains(reason), "{why}");
    }
    assert_eq!(
        (&status["files"], &status["without_text"]),
        (&json!(7), &json!(1))
    );
    refused(&cli, "cat /d/picture.png --as text", "no text");

    assert_eq!(
        ok(&cli, "cat /d/invoices.xlsx --as text"),
        "## Invoices\n\n| Customer | Due | Sum |\n| --- | --- | --- |\n| Müller GmbH | 2026-03-31 | 1250.5 |"
    );
    let place = |words: &str| {
        let hit = &answer(&cli, &format!("search {words}"))["hits"][0];
        json!([hit["path"], hit["page"], hit["heading"]])
    };
    assert_eq!(
        place("zurich allowances"),
        json!(["/d/handbook.docx", null, "Handbook > Travel & expenses"])
    );
    assert_eq!(place("lighthouse"), json!(["/d/roadmap.txt", 2, "Risks"]));
    assert_eq!(
        place("pilot customers"),
        json!(["/d/roadmap.txt", 1, "Roadmap"])
    );
    assert_eq!(
        place("termination notice /d/no-printing.pdf"),
        json!(["/d/no-printing.pdf", 2, null])
    );
    assert_eq!(
        answer(&cli, "search notice")["missing"],
        json!(["5 files are not readable; see the search status for the cause"])
    );

    // What was worked out may be lost or damaged.
    node.kill();
    std::fs::write(home.data().join("search.sqlite"), "no database").unwrap();
    assert_eq!(
        found(&home.start().cli(), "lighthouse /d/roadmap.txt"),
        ["/d/roadmap.txt"]
    );
}
