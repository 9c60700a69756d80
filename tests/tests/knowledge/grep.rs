//! Tests grep in legacy encodings and inside documents.

use nexus_tests::{Cli, Home};
use serde_json::json;

use crate::federation::share_and_join;
use crate::mcp::Program;
use crate::sharing::{key, ok, refused};

const CONTRACT: &[u8] = include_bytes!("../../samples/documents/contract.pdf");
const INVOICES: &[u8] = include_bytes!("../../samples/documents/invoices.xlsx");
const LOCKED: &[u8] = include_bytes!("../../samples/documents/locked.pdf");
const MIXED: &[u8] = include_bytes!("../../samples/scans/mixed.pdf");
const MAIL: &[u8] = b"From: ann@example.com\nSubject: Order\nMIME-Version: 1.0\n\
    Content-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: quoted-printable\n\n\
    Ask M=C3=BCller.\n";
const NOTICE: &str = "Either side may terminate with thirty days of notice.";

fn put(cli: &Cli, path: &str, bytes: &[u8]) {
    cli.ok_with_input(["write", "-p", path], bytes);
}

/// Returns the exit status, the output and the notes.
fn grep(cli: &Cli, line: &str) -> (i32, String, String) {
    let output = cli.run(["grep"].into_iter().chain(line.split(' ')));
    let [out, notes] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    (output.status.code().unwrap(), out, notes)
}

#[test]
fn words_are_found_in_code_pages_and_utf_16() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let line = "Kunde;Jürgen Müller;Köln";
    let latin: &[u8] = b"Kunde;J\xfcrgen M\xfcller;K\xf6ln\r\n";
    let units = format!("{line}\r\n");
    let wide = Vec::from_iter(units.encode_utf16().flat_map(u16::to_le_bytes));
    let ascii = "0123456789".repeat(10) + "\n";
    put(&cli, "/latin.csv", latin);
    put(&cli, "/wide.csv", &wide);
    // The first character outside ASCII follows the first piece that grep searches.
    let late = [ascii.repeat(60_000).as_bytes(), latin].concat();
    put(&cli, "/late.log", &late);
    assert_eq!(
        ok(&cli, "grep Müller;Köln$"),
        format!("/late.log:60001:{line}\n/latin.csv:1:{line}\n/wide.csv:1:{line}")
    );

    put(&cli, "/short.txt", b"\xe4\xe0\n");
    for (charset, word) in [("windows-1251", "да"), ("windows-1252", "äà")] {
        ok(&cli, &format!("meta set /short.txt charset={charset}"));
        assert_eq!(
            ok(&cli, &format!("grep {word} /short.txt")),
            format!("/short.txt:1:{word}")
        );
    }
}

#[test]
fn every_protocol_searches_documents_or_says_what_it_left_out() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(&cli, "/d/a.xlsx", INVOICES);
    put(&cli, "/d/b.eml", MAIL);
    put(&cli, "/d/c.txt", "Müller".as_bytes());
    put(&cli, "/e/locked.pdf", LOCKED);
    put(&cli, "/e/mixed.pdf", MIXED);

    let (status, found, notes) = grep(&cli, "Müller --max-results 1");
    assert_eq!((status, &*found), (0, "/d/c.txt:1:Müller\n"));
    assert!(
        notes.contains("2 documents") && notes.contains("--documents"),
        "{notes}"
    );
    let mut expected = String::new();
    for path in ["/d/a.xlsx", "/d/b.eml", "/d/c.txt"] {
        let text = cli.ok(["cat", path, "--as", "text"]);
        let mut lines = (1..).zip(text.lines());
        let (number, line) = lines.find(|(_, it)| it.contains("Müller")).unwrap();
        expected += &format!("{path}:{number}:{line}\n");
    }
    let (status, found, notes) = grep(&cli, "--documents Müller");
    assert_eq!((status, found), (2, expected));
    for said in ["locked.pdf was not", "encrypted", "mixed.pdf was searched"] {
        assert!(notes.contains(said), "{notes}");
    }

    let rest = |options: &str| {
        let lines = http.get(&format!("/api/v2/grep?pattern=M%C3%BCller{options}"));
        let lines = lines.ok().lines();
        let kinds = lines.iter().map(|it| it["notice"].as_str().unwrap_or("-"));
        kinds.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(rest(""), "-");
    assert_eq!(rest("&notices=true"), "skipped skipped - skipped skipped");
    assert_eq!(rest("&documents=true"), "- - - unreadable incomplete");

    let without = json!({"pattern": "Müller"});
    let with = json!({"pattern": "Müller", "documents": true});
    assert_eq!(http.rpc("grep", &without)["result"]["skipped_documents"], 4);
    let result = http.rpc("grep", &with)["result"].take();
    assert_eq!(result["results"][0]["file"], "/d/a.xlsx");
    assert_eq!(result["unread_documents"][0]["file"], "/e/locked.pdf");

    let mut agent = Program::start(&cli, &[]);
    let said = agent.tool("grep", &without);
    assert!(said.contains("not searched: 4; set documents"), "{said}");
    let said = agent.tool("grep", &with);
    assert!(
        said.contains("Müller GmbH") && said.contains("[/e/locked.pdf: "),
        "{said}"
    );
}

#[test]
fn documents_are_counted_and_searched_across_zones_in_the_past_and_in_proposals() {
    let (home, peers_home) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), peers_home.start());
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    let [hidden, own, remote, split] =
        ["hidden", "own", "remote", "split"].map(|it| format!("/{it}/c.pdf"));
    share_and_join(&peer.cli(), "/shared", &admin, "/remote");
    for path in [&hidden, &own, &remote, &split] {
        put(&admin, path, CONTRACT);
    }
    ok(&admin, "restrict /hidden");
    ok(&admin, "zones split /split");
    let lines = |paths: &[&String]| {
        let lines = paths.iter().map(|it| format!("{it}:4:{NOTICE}"));
        lines.collect::<Vec<_>>().join("\n")
    };
    refused(&admin, "grep nowhere", "4 documents");
    for (query, skipped) in [("", "4"), ("&path=/remote", "1"), ("&path=/split", "1")] {
        let target = format!("/api/v2/grep?pattern=nowhere{query}");
        let found = node.http().get(&target).ok();
        assert_eq!(found.text(), "");
        assert_eq!(found.header("x-nexus-skipped-documents"), skipped);
    }
    refused(
        &admin,
        "grep nowhere -g /remote/*.pdf",
        "1 document (/remote",
    );
    assert_eq!(
        ok(&admin, "grep --documents thirty"),
        lines(&[&hidden, &own, &remote, &split])
    );
    for line in ["nowhere", "--documents thirty"] {
        let said = format!("{:?}", grep(&ann, line));
        assert!(said.contains(&own) && !said.contains("hidden"), "{said}");
    }

    let before = node.http().revision();
    put(&admin, &own, INVOICES);
    assert_eq!(
        ok(
            &admin,
            &format!("grep --documents thirty /own --at {before}")
        ),
        lines(&[&own])
    );
    let agent = node.cli_with(&ok(
        &admin,
        "keys create coder --agent --rights propose --prefix /own",
    ));
    let new = "/own/new.pdf".to_owned();
    put(&agent, &new, CONTRACT);
    refused(&agent, "grep nowhere /own", "2 documents");
    assert_eq!(ok(&agent, "grep --documents thirty /own"), lines(&[&new]));
}
