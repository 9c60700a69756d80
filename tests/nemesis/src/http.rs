//! A minimal HTTP/1.1 client for the REST API. It never retries a request, because a hidden retry
//! would make the recorded history wrong.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

pub(crate) const JSON: &str = "Content-Type: application/json";

pub(crate) struct Connection(BufReader<TcpStream>);

pub(crate) struct Answer {
    pub(crate) status: u16,
    /// The headers, keyed by their lower-case names.
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

impl Answer {
    pub(crate) fn success(self) -> Result<Self> {
        let status = self.status;
        ensure!(
            status / 100 == 2,
            "answered {status}: {}",
            String::from_utf8_lossy(&self.body)
        );
        Ok(self)
    }

    /// Parses the body as JSON. Returns null if the body is not JSON.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

impl Connection {
    pub(crate) fn open(address: SocketAddr, patience: Duration) -> Result<Self> {
        let stream = TcpStream::connect_timeout(&address, patience)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(patience))?;
        stream.set_write_timeout(Some(patience))?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Sends a request and reads the response. `request` is a method and a path, and each element
    /// of `headers` is one header line.
    pub(crate) fn ask(&mut self, request: &str, headers: &[&str], body: &[u8]) -> Result<Answer> {
        let (host, length) = (self.0.get_ref().peer_addr()?, body.len());
        let mut text = format!("{request} HTTP/1.1\r\nHost: {host}\r\n");
        text.extend(headers.iter().flat_map(|header| [header, "\r\n"]));
        text += &format!("Content-Length: {length}\r\n\r\n");
        // A small request goes out in one piece, and a large body is not copied.
        let (start, rest) = body.split_at(length.min(1 << 16));
        self.0
            .get_mut()
            .write_all(&[text.as_bytes(), start].concat())?;
        self.0.get_mut().write_all(rest)?;
        self.answer()
    }

    fn answer(&mut self) -> Result<Answer> {
        let first = self.line()?;
        let status = first.split(' ').nth(1).context("no status")?.parse()?;
        let mut headers = BTreeMap::new();
        while let Some((name, value)) = self.line()?.split_once(':') {
            headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
        }
        let mut body = Vec::new();
        if let Some(length) = headers.get("content-length") {
            self.take(length.parse()?, &mut body)?;
        } else if headers.contains_key("transfer-encoding") {
            self.chunks(&mut body)?;
        } else {
            self.0.read_to_end(&mut body)?;
        }
        Ok(Answer {
            status,
            headers,
            body,
        })
    }

    fn chunks(&mut self, body: &mut Vec<u8>) -> Result<()> {
        loop {
            let length = u64::from_str_radix(&self.line()?, 16)?;
            self.take(length, body)?;
            self.line()?;
            if length == 0 {
                return Ok(());
            }
        }
    }

    fn take(&mut self, length: u64, body: &mut Vec<u8>) -> Result<()> {
        let read = self.0.by_ref().take(length).read_to_end(body)?;
        ensure!(read as u64 == length, "the answer is cut short");
        Ok(())
    }

    fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        let line = line.strip_suffix("\r\n");
        Ok(line.context("the connection has ended")?.to_owned())
    }
}
