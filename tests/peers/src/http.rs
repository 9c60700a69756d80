//! A minimal HTTP/1.1 client that keeps its connection open and does little work for a request.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

const TIMEOUT: Duration = Duration::from_secs(120);

/// Opens a TCP connection that sends small writes at once, and that has timeouts.
pub(crate) fn connect(address: SocketAddr) -> Result<TcpStream> {
    let stream = TcpStream::connect(address);
    let stream = stream.with_context(|| format!("could not connect to {address}"))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

/// Encodes a request. `line` is a method and a path, and each header is a name, a colon and a value.
pub(crate) fn request(host: SocketAddr, line: &str, headers: &[String], body: &[u8]) -> Vec<u8> {
    let mut head = format!("{line} HTTP/1.1\r\nHost: {host}\r\n");
    head.extend(headers.iter().flat_map(|header| [header, "\r\n"]));
    head += &format!("Content-Length: {}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}

pub(crate) struct Connection {
    stream: BufReader<TcpStream>,
    line: String,
}

impl Connection {
    pub(crate) fn open(address: SocketAddr) -> Result<Self> {
        Ok(Self {
            stream: BufReader::new(connect(address)?),
            line: String::new(),
        })
    }

    /// Sends an encoded [`request`] and returns the response's body. Fails unless the status is 2xx.
    pub(crate) fn send(&mut self, request: &[u8]) -> Result<Vec<u8>> {
        self.exchange(request).with_context(|| {
            let line = request.split(|byte| *byte == b'\r').next();
            let line = String::from_utf8_lossy(line.unwrap_or_default());
            format!("`{line}` failed")
        })
    }

    fn exchange(&mut self, request: &[u8]) -> Result<Vec<u8>> {
        self.stream.get_mut().write_all(request)?;
        let status = self.line()?.split(' ').nth(1);
        let status: u16 = status.context("the response has no status")?.parse()?;
        let (mut length, mut is_chunked) = (0, false);
        while let Some((name, value)) = self.line()?.split_once(':') {
            if name.eq_ignore_ascii_case("content-length") {
                length = value.trim().parse()?;
            }
            is_chunked |= name.eq_ignore_ascii_case("transfer-encoding");
        }
        let mut body = Vec::new();
        self.read(length, &mut body)?;
        while is_chunked {
            let length = usize::from_str_radix(self.line()?, 16)?;
            self.read(length, &mut body)?;
            self.line()?;
            is_chunked = length > 0;
        }
        ensure!(
            (200..300).contains(&status),
            "status {status}: {}",
            String::from_utf8_lossy(&body)
        );
        Ok(body)
    }

    fn read(&mut self, length: usize, body: &mut Vec<u8>) -> Result<()> {
        let start = body.len();
        body.resize(start + length, 0);
        Ok(self.stream.read_exact(&mut body[start..])?)
    }

    fn line(&mut self) -> Result<&str> {
        self.line.clear();
        self.stream.read_line(&mut self.line)?;
        let line = self.line.strip_suffix("\r\n");
        line.context("the server closed the connection")
    }
}
