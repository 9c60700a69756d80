//! Benchmarks a node with 1,000 zones.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};

use crate::http::Server;
use crate::report::{Report, time};
use crate::scale::resident_mib;
use crate::zone::folder;

pub(crate) const ZONES: usize = 1_000;

pub(crate) fn run(report: &mut Report, node: &Path) -> Result<()> {
    let data = folder()?;
    let (server, key) = Server::new_node(node, data.path())?;
    let mut row = |what: &str, figure| {
        report.judged(
            format!("{ZONES} zones: {what}"),
            figure,
            String::new(),
            None,
            "",
            None,
        );
    };
    let start = Instant::now();
    for i in 0..ZONES {
        ask(
            &server,
            &key,
            "POST /api/v2/zones",
            &format!(r#"{{"name":"z{i}"}}"#),
        )?;
        ask(
            &server,
            &key,
            &format!("PUT /zone:z{i}/api/v2/files/f"),
            &format!("of {i}"),
        )?;
    }
    row("made, each with a file", time(start.elapsed()));
    drop(server);

    let start = Instant::now();
    let server = Server::node(node, data.path())?;
    for i in 0..ZONES {
        let read = ask(&server, &key, &format!("GET /zone:z{i}/api/v2/files/f"), "")?;
        ensure!(read.ends_with(&format!("of {i}")), "zone {i} has {read}");
    }
    row(
        "after a kill, until each has answered",
        time(start.elapsed()),
    );
    let pid = server.pid().to_string();
    let count = |what| std::fs::read_dir(format!("/proc/{pid}/{what}")).map(Iterator::count);
    row(
        "open",
        format!(
            "{} MiB, {} threads, {} descriptors",
            resident_mib(&pid)?,
            count("task")?,
            count("fd")?
        ),
    );
    Ok(())
}

pub(crate) fn ask(server: &Server, key: &str, line: &str, body: &str) -> Result<String> {
    let (mut node, mut answer) = (TcpStream::connect(server.address())?, String::new());
    let length = body.len();
    let request = format!(
        "{line} HTTP/1.0\r\nauthorization: Bearer {key}\r\ncontent-length: {length}\r\n\r\n{body}"
    );
    node.write_all(request.as_bytes())?;
    node.read_to_string(&mut answer)?;
    ensure!(answer.starts_with("HTTP/1.0 2"), "{line}: {answer}");
    Ok(answer)
}
