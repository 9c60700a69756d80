//! Tests the diffs of documents, and the edits, merges and undo of text that is not UTF-8.

use nexus_tests::Home;
use nexus_tests::http::Http;
use serde_json::{Value, json};

const WORD: &[u8] = include_bytes!("../samples/documents/handbook.docx");

fn latin(text: &str) -> Vec<u8> {
    text.chars().map(|it| it as u8).collect()
}

fn utf16(text: &str) -> Vec<u8> {
    let units = [0xfeff].into_iter().chain(text.encode_utf16());
    units.flat_map(u16::to_le_bytes).collect()
}

/// Writes two versions of a new file, and returns their comparison for people.
fn compared(http: &Http, path: &str, old: &[u8], new: &[u8]) -> Value {
    http.write(path, old).ok();
    http.write(path, new).ok();
    let answer = http.get(&format!("/api/v2/diff?path={path}&from=v1"));
    answer.ok().json()["readable"].take()
}

#[track_caller]
fn has(value: &Value, words: &str) {
    assert!(value.to_string().contains(words), "{words} in {value}");
}

#[test]
fn documents_are_compared_by_their_text_even_without_search() {
    let home = Home::new();
    let node = home.start_with(&[("NEXUS_SEARCH_MEMORY", "0")]);
    let (http, cli) = (node.http(), node.cli());
    let samples: [(&str, &[u8]); 5] = [
        ("/a.docx", WORD),
        (
            "/a.pdf",
            include_bytes!("../samples/documents/contract.pdf"),
        ),
        (
            "/a.pptx",
            include_bytes!("../samples/documents/roadmap.pptx"),
        ),
        (
            "/a.xlsx",
            include_bytes!("../samples/documents/invoices.xlsx"),
        ),
        ("/a.xls", include_bytes!("../samples/documents/hours.xls")),
    ];
    for (path, bytes) in samples {
        let diff = compared(&http, path, b"", bytes);
        has(&diff["notes"], "extracted");
        assert!(diff["added"].as_u64() > Some(1), "{path}: {diff}");
        if path.contains("xls") {
            has(&diff["diff"], "!A");
        }
    }
    // A program that applies the output must find no hunk in it.
    let piped = cli.ok(["diff", "/a.docx"]);
    assert!(piped.starts_with("Binary files") && piped.contains("\n# +"));
    assert!(piped.lines().skip(1).all(|line| line.starts_with('#')));
}

#[test]
fn the_reviewer_is_told_what_a_diff_does_not_show() {
    let home = Home::new();
    let node = home.start();
    let (http, cli) = (node.http(), node.cli());
    let cut = compared(&http, "/cut.docx", WORD, &WORD[..WORD.len() / 2]);
    has(&cut["notes"], "The new version cannot be read");
    assert_eq!(cut["diff"], "");
    let bomb = include_bytes!("../samples/documents/bomb.docx");
    has(&compared(&http, "/bomb.docx", WORD, bomb), "cannot be read");
    let bold = compared(&http, "/a.rtf", br"{\rtf1 Fee}", br"{\rtf1\fs40 Fee}");
    has(&bold["notes"], "The bytes differ, but the text is the same");
    has(&bold["diff"], "fs40");
    let both = compared(&http, "/b.rtf", br"{\rtf1 Fee 1}", br"{\rtf1\fs40 Fee 9}");
    has(&both["notes"], "may not show: formatting");
    // A script is compared by its lines, whatever it starts with.
    let script = compared(&http, "/run", b"{\\rtf1 a}\nls\n", b"{\\rtf1 a}\nrm a\n");
    assert_eq!(script, Value::Null);
    let recoded = compared(&http, "/recoded", "für\n".as_bytes(), &utf16("für\n"));
    has(&recoded["notes"], "changed from UTF-8 to UTF-16LE");

    let before = http.revision().to_string();
    http.write("/large.pdf", vec![0_u8; (16 << 20) + 1]).ok();
    let patch = cli.ok(["diff", "/", &before, "--patch"]);
    assert!(patch.contains("larger than 16 MiB"), "{patch}");
}

#[test]
fn a_notebook_is_compared_by_cell_and_its_patch_stays_exact() {
    let home = Home::new();
    let node = home.start();
    let (http, cli) = (node.http(), node.cli());
    let [old, new] = [("1", "AAAA"), ("2", "AAAB")].map(|(number, image)| {
        let data = json!({"image/png": image.repeat(100), "text/plain": [number]});
        let source = format!("plot({number})");
        let cell = json!({"cell_type": "code", "source": [source], "outputs": [{"data": data}]});
        format!("{:#}\n", json!({"cells": [cell], "nbformat": 4}))
    });
    compared(&http, "/a.ipynb", old.as_bytes(), new.as_bytes());
    let shown = cli.ok(["diff", "/a.ipynb", "--readable"]);
    let hash = blake3::hash(&[0_u8, 0, 1].repeat(100)).to_hex();
    let image = format!(
        "+outputs.data.image/png: [300 bytes, BLAKE3 {}]",
        &hash[..32]
    );
    for line in ["-    plot(1)", "+    plot(2)", "+    2", &image] {
        assert!(shown.lines().any(|it| it == line), "{line} in {shown}");
    }
    assert!(!shown.contains("AAABAAAB"), "{shown}");
    assert!(cli.ok(["diff", "/a.ipynb"]).contains(&"AAAB".repeat(100)));
}

#[test]
fn text_keeps_its_encoding_through_edits_merges_and_undo() {
    let home = Home::new();
    let node = home.start();
    let (http, cli) = (node.http(), node.cli());
    let text = |[a, b, c]: [&str; 3]| format!("Gebühr: {a}\n-\nfür Müller: {b}\n-\nGröße: {c}\n");
    let encodings = [("/latin", latin as fn(&str) -> Vec<u8>), ("/wide", utf16)];
    for (folder, encode) in encodings {
        let (path, fork) = (format!("{folder}/f"), format!("{folder}-fork"));
        let holds = |values| assert_eq!(http.read(&path).body, encode(&text(values)), "{path}");
        cli.ok(["mkdir", folder]);
        let first = http.write(&path, encode(&text(["1", "2", "3"]))).json();
        cli.ok(["fork", folder, &fork]);

        cli.ok([
            "edit",
            &path,
            "--old",
            "Gebühr: 1",
            "--new",
            "Gebühr: zwölf",
        ]);
        let edit = http.revision().to_string();
        holds(["zwölf", "2", "3"]);
        let diff = cli.ok(["diff", &path]);
        assert!(diff.contains("+Gebühr: zwölf\n"), "{diff}");

        let base = first["stat"]["etag"].as_str().unwrap();
        let stale = encode(&text(["1", "fünf", "3"]));
        cli.ok_with_input(["write", &path, "--based-on", base], &stale);
        holds(["zwölf", "fünf", "3"]);

        http.write(&format!("{fork}/f"), encode(&text(["1", "2", "groß"])))
            .ok();
        http.post("/api/v2/merge", &json!({"fork": fork})).ok();
        holds(["zwölf", "fünf", "groß"]);

        cli.ok(["undo", &edit]);
        holds(["1", "fünf", "groß"]);

        let second = format!("{folder}-second");
        cli.ok(["fork", folder, &second]);
        http.write(&format!("{second}/f"), encode(&text(["a", "2", "3"])))
            .ok();
        http.write(&path, encode(&text(["b", "2", "3"]))).ok();
        let resolving = |word: &str| {
            let content = text([word, "2", "3"]);
            let resolution = json!({"path": path, "take": "content", "content": content});
            json!({"fork": second, "resolutions": [resolution]})
        };
        if folder == "/latin" {
            // Neither side has this letter, so its byte would depend on the guess.
            assert_eq!(http.post("/api/v2/merge", &resolving("ä")).status, 400);
        }
        http.post("/api/v2/merge", &resolving("ü")).ok();
        holds(["ü", "2", "3"]);
    }
    let before = http.read("/latin/f").body;
    let refused = cli.fails(["edit", "/latin/f", "--old", "Müller", "--new", "日本"]);
    assert!(refused.contains("lacks a character"), "{refused}");
    assert_eq!(http.read("/latin/f").body, before);
}
