//! Checks that no MCP tool overwrites content that the model has not seen.

use nexus_tests::Home;
use serde_json::{Value, json};

use super::client::Client;

const WORD: &[u8] = include_bytes!("../../samples/documents/handbook.docx");
const PDF: &[u8] = include_bytes!("../../samples/documents/contract.pdf");

fn at(path: &str) -> Value {
    json!({ "path": path })
}

fn text(path: &str, content: &str) -> Value {
    json!({ "path": path, "content": content })
}

fn etag(answer: &str) -> &str {
    let mut words = answer.split([' ', ';']);
    words.find(|word| word.starts_with("b3-")).unwrap()
}

#[test]
fn a_converted_file_is_called_a_conversion_and_is_never_replaced_by_text() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    let mut files = Client::process(&cli, "files");
    let mut filesystem = Client::http(node.http(), "filesystem", &[]);
    for (path, bytes) in [
        ("/a.docx", WORD),
        ("/a.pdf", PDF),
        ("/mixed", b"caf\xc3\xa9\ncaf\xe9 au lait\n"),
    ] {
        http.write(path, bytes).ok();
        let stat = json!({ "name": "stat", "arguments": at(path) });
        let before = files.ok("call_operation", stat.clone());
        for read in [
            files.ok("read", at(path)),
            filesystem.ok("read_text_file", at(path)),
        ] {
            assert!(
                read.contains("this is a conversion") && !read.contains("b3-"),
                "{read}"
            );
        }
        let current: Value = serde_json::from_str(&before).unwrap();
        let based = json!({ "path": path, "content": "new", "based_on": current["etag"].as_str().unwrap() });
        let edit = json!({ "path": path, "old_string": "a", "new_string": "b" });
        let edits = json!({ "path": path, "edits": [{ "oldText": "a", "newText": "b" }] });
        files.refused("write", text(path, "new"), "new file");
        files.refused("write", based, "new file");
        files.refused("edit", edit, "new file");
        filesystem.refused("write_file", text(path, "new"), "new file");
        filesystem.refused("edit_file", edits, "new file");
        assert_eq!(files.ok("call_operation", stat), before);
    }
}

#[test]
fn a_process_or_a_named_conversation_is_a_session() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let named = |header, name| Client::http(node.http(), "files", &[(header, name)]);
    for (mut one, mut other) in [
        (
            Client::process(&cli, "files"),
            Client::process(&cli, "files"),
        ),
        (
            named("x-nexus-conversation", "1"),
            named("x-nexus-conversation", "2"),
        ),
        (named("x-nexus-session", "3"), named("x-nexus-session", "4")),
    ] {
        cli.ok(["write", "/plan", "one"]);
        one.ok("read", at("/plan"));
        other.refused("write", text("/plan", "blind"), "read the file first");
        one.ok("write", text("/plan", "two"));
        one.ok("write", text("/plan", "three"));
        cli.ok(["write", "/plan", "theirs"]);
        one.refused("write", text("/plan", "four"), "read it again");
        one.refused("write", text("/plan", "four"), "read the file first");
        assert_eq!(cli.ok(["cat", "/plan"]), "theirs");
        one.ok("read", at("/plan"));
        one.ok("write", text("/plan", "four"));
    }
}

#[test]
fn without_a_session_only_a_read_or_an_own_write_gives_an_etag() {
    let home = Home::new();
    let node = home.start();
    let (cli, mut client) = (node.cli(), Client::http(node.http(), "files", &[]));
    let based = |content: &str, answer: &str| json!({ "path": "/plan", "content": content, "based_on": etag(answer) });
    cli.ok(["write", "/plan", "one"]);
    let read = client.ok("read", at("/plan"));
    assert!(read.contains("based_on"), "{read}");
    client.refused("write", text("/plan", "two"), "based_on");
    let written = client.ok("write", based("two", &read));
    let written = client.ok("write", based("three", &written));
    cli.ok(["write", "/plan", "theirs"]);
    client.refused("write", based("four", &written), "read it again");
    let stale = json!({ "path": "/plan", "if_match": etag(&written), "edits": [{ "old": "t", "new": "T" }] });
    client.refused(
        "call_operation",
        json!({ "name": "edit", "arguments": stale }),
        "changed since",
    );
    let missing = json!({ "path": "/plan", "edits": [{ "old": "three", "new": "4" }] });
    let answer = client.ok(
        "call_operation",
        json!({ "name": "edit", "arguments": missing }),
    );
    assert!(
        answer.contains(r#""applied":false"#) && !answer.contains("b3-"),
        "{answer}"
    );
    assert_eq!(cli.ok(["cat", "/plan"]), "theirs");
}

#[test]
fn write_file_keeps_a_colleagues_change_without_a_session_too() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    for mut client in [
        Client::process(&cli, "filesystem"),
        Client::http(node.http(), "filesystem", &[]),
    ] {
        cli.ok(["write", "/plan", "one"]);
        client.ok("read_text_file", at("/plan"));
        cli.ok(["write", "/plan", "theirs"]);
        for _ in 0..2 {
            client.refused("write_file", text("/plan", "mine"), "read it again");
        }
        client.ok("read_text_file", at("/plan"));
        client.ok("write_file", text("/plan", "mine"));
    }
}

#[test]
fn lines_that_were_left_out_or_cut_do_not_count_as_read() {
    let home = Home::new();
    let node = home.start();
    let mut client = Client::process(&node.cli(), "files");
    let long = "x".repeat(3_000);
    node.http()
        .write("/a", format!("one\n{long}\nthree\n"))
        .ok();
    for read in [json!({ "path": "/a", "limit": 1 }), at("/a")] {
        let shown = client.ok("read", read);
        assert!(
            shown.contains("offset 2") && !shown.contains("b3-"),
            "{shown}"
        );
        client.refused("write", text("/a", "one\n"), "all of it");
    }
    let beyond = client.ok("read", json!({ "path": "/a", "offset": 4 }));
    assert_eq!(beyond, "[end of file]");
    let rest = client.ok("read", json!({ "path": "/a", "offset": 2 }));
    assert!(rest.contains(&long), "{rest}");
    client.ok("write", text("/a", "one\n"));
}

#[test]
fn line_ends_and_encodings_never_change_unseen() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    let mut files = Client::process(&cli, "files");
    let mut filesystem = Client::process(&cli, "filesystem");
    let utf16 = |text: &str| {
        text.encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect::<Vec<_>>()
    };
    let cases: [(Vec<u8>, Vec<u8>); 4] = [
        ("a\r\nb\r\nc\r\n".into(), "a\r\nB\r\nc\r\n".into()),
        ("a\r\nb\r\nc\n".into(), "a\r\nB\r\nc\n".into()),
        ("\u{feff}a\nb\nc\n".into(), "\u{feff}a\nB\nc\n".into()),
        (
            utf16("\u{feff}a\r\nb\r\nc\r\n"),
            utf16("\u{feff}a\r\nB\r\nc\r\n"),
        ),
    ];
    for (before, after) in cases {
        http.write("/a", before.clone()).ok();
        files.ok("read", at("/a"));
        let written = files.ok("write", text("/a", "a\nB\nc\n"));
        assert!(written.contains("The file keeps its"), "{written}");
        assert_eq!(http.read("/a").body, after);
        http.write("/a", before).ok();
        let edits = json!({ "path": "/a", "edits": [{ "oldText": "b", "newText": "B" }] });
        filesystem.ok("edit_file", edits);
        assert_eq!(http.read("/a").body, after);
    }
    files.ok("write", text("/b", "a\r\n"));
    let exact = json!({ "path": "/b", "content": "a\n", "exact_line_ends": true });
    assert!(files.ok("write", exact).contains("from CRLF to LF"));
    assert_eq!(cli.ok(["cat", "/b"]), "a\n");
    let written = filesystem.ok("write_file", text("/b", "a\r\n"));
    assert!(written.contains("from LF to CRLF"), "{written}");
}

#[test]
fn write_file_is_refused_after_a_read_of_only_the_head_or_tail() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let mut client = Client::process(&cli, "filesystem");
    for end in ["head", "tail"] {
        let path = &format!("/{end}");
        cli.ok(["write", path, "a\nb\nc\n"]);
        client.ok("read_text_file", json!({ "path": path, end: 2 }));
        client.refused("write_file", text(path, "a\n"), "read the whole file first");
        let edits = json!({ "path": path, "edits": [{ "oldText": "b", "newText": "B" }] });
        client.ok("edit_file", edits);
        client.refused("write_file", text(path, "a\n"), "read the whole file first");
        assert_eq!(cli.ok(["cat", path]), "a\nB\nc\n");
        client.ok("read_text_file", json!({ "path": path, end: 4 }));
        client.ok("read_text_file", json!({ "path": path, end: 1 }));
        client.ok("write_file", text(path, "a\n"));
    }
}

#[test]
fn the_memory_tool_keeps_line_ends_and_a_byte_order_mark() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let mut client = Client::process(&cli, "memory");
    for mut command in [
        json!({ "command": "create", "file_text": "\u{feff}a\r\nb\r\n" }),
        json!({ "command": "insert", "insert_line": 0, "insert_text": "x\ny\n" }),
        json!({ "command": "str_replace", "old_str": "a\nb", "new_str": "a\nb\nc" }),
        json!({ "command": "str_replace", "old_str": "c\r\n", "new_str": "c\nd\n" }),
    ] {
        command["path"] = "/memories/a".into();
        client.ok("memory", command);
    }
    let stored = "\u{feff}x\r\ny\r\na\r\nb\r\nc\r\nd\r\n";
    assert_eq!(node.http().read("/memories/a").body, stored.as_bytes());
}

#[test]
fn edit_file_keeps_the_indentation_of_the_file() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let mut client = Client::process(&cli, "filesystem");
    for (before, old, new, after) in [
        (
            "all:\n\tcc a\n",
            "all:\n    cc a",
            "all:\n    cc b\n    ld b",
            "all:\n\tcc b\n\tld b\n",
        ),
        (
            "all:\n\tcc a\n",
            "all:\ncc a",
            "all:\ncc b",
            "all:\n\tcc b\n",
        ),
        (
            "\tif a:\n\t\tb\n",
            "  if a:\n    b",
            "  if a:\n    if c:\n      b\n  d",
            "\tif a:\n\t\tif c:\n\t\t\tb\n\td\n",
        ),
        (
            "    if a:\n        b\n",
            "if a:\n    b",
            "if a:\n    if c:\n        b",
            "    if a:\n        if c:\n            b\n",
        ),
    ] {
        cli.ok(["write", "/a", before]);
        let edits = json!({ "path": "/a", "edits": [{ "oldText": old, "newText": new }] });
        client.ok("edit_file", edits);
        assert_eq!(cli.ok(["cat", "/a"]), after);
    }
}

#[test]
fn text_in_a_code_page_is_changed_without_loss() {
    let home = Home::new();
    let node = home.start();
    let http = node.http();
    let mut files = Client::process(&node.cli(), "files");
    http.write("/a", &b"Geb\xfchr f\xfcr M\xfcller\n"[..]).ok();
    assert!(files.ok("read", at("/a")).contains("Gebühr für Müller"));
    files.refused("write", text("/a", "日本\n"), "lacks a character");
    files.ok("write", text("/a", "Gebühr für Jürgen\n"));
    let edit = json!({ "path": "/a", "old_string": "Jürgen", "new_string": "Jörg" });
    files.ok("edit", edit);
    assert_eq!(http.read("/a").body, b"Geb\xfchr f\xfcr J\xf6rg\n");
    let diff = files.ok("history", json!({ "path": "/a", "version": 3 }));
    assert!(diff.contains("+Gebühr für Jörg"), "{diff}");
}
