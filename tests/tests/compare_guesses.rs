//! Tests that diffs and edits do not mislead about guessed encodings, empty documents and base64.

use nexus_tests::Home;
use serde_json::json;

#[test]
fn the_arrays_of_a_plot_are_shown_as_hashes() {
    let home = Home::new();
    let node = home.start();
    let (http, cli) = (node.http(), node.cli());
    for digits in ["AAAA", "AAA/"] {
        let array = json!({"dtype": "f8", "bdata": digits.repeat(100)});
        let html = format!("plot({array})").replace('/', r"\u002f");
        let plot = json!({"data": [{"y": array}], "args": ["y", array]});
        let data = json!({"application/vnd.plotly.v1+json": plot, "text/html": [html]});
        let cell = json!({"cell_type": "code", "source": "fig", "outputs": [{"data": data}]});
        let notebook = json!({"cells": [cell]}).to_string();
        http.write("/a.ipynb", notebook.as_bytes()).ok();
    }
    let shown = cli.ok(["diff", "/a.ipynb", "--readable"]);
    let hash = blake3::hash(&[0_u8, 0, 63].repeat(100)).to_hex();
    assert_eq!(shown.matches(&hash[..32]).count(), 3, "{shown}");
    assert!(!shown.contains("AAA"), "{shown}");
}

#[test]
fn a_document_that_was_cut_to_almost_nothing_is_called_damaged() {
    let home = Home::new();
    let node = home.start();
    let (http, cli) = (node.http(), node.cli());
    let word: &[u8] = include_bytes!("../samples/documents/handbook.docx");
    let before = http.revision().to_string();
    http.write("/a.docx", word).ok();
    let created = cli.ok(["diff", "/", &before, "--patch"]);
    assert!(!created.contains("The old version"), "{created}");
    for (length, note) in [(0, "new version is empty"), (2, "new version is damaged")] {
        http.write("/a.docx", word).ok();
        http.write("/a.docx", &word[..length]).ok();
        let shown = cli.ok(["diff", "/a.docx", "--readable"]);
        assert!(shown.contains(note), "{shown}");
    }
}

#[test]
fn an_edit_keeps_iso_2022_and_names_a_guessed_code_page() {
    let home = Home::new();
    let node = home.start();
    let (http, cli) = (node.http(), node.cli());
    http.write("/jis", &b"\x1b$B@$3&\x1b(B\nxx\n"[..]).ok();
    cli.ok(["edit", "/jis", "--old", "xx", "--new", "変更"]);
    let expected = b"\x1b$B@$3&\x1b(B\n\x1b$BJQ99\x1b(B\n";
    assert_eq!(http.read("/jis").body, expected);
    http.write("/korean", &b"\x1b$)C\x0e0!\x0f\nxx\n"[..]).ok();
    cli.fails(["edit", "/korean", "--old", "xx", "--new", "가"]);

    http.write("/latin", &b"Geb\xfchr f\xfcr M\xfcller: 1\n"[..])
        .ok();
    for (old, new, warns) in [("1", "2", false), ("2", "zwölf", true)] {
        let edit = json!({"path": "/latin", "edits": [{"old": old, "new": new}]});
        let answer = http.post("/api/v2/edit", &edit).ok().json();
        let warnings = answer["warnings"].to_string();
        assert_eq!(warnings.contains("windows-1252"), warns, "{answer}");
    }
}
