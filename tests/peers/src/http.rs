//! A minimal HTTP/1.1 client that keeps its connection open and does little work for a request.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

const TIMEOUT: Duration = Duration::from_secs(120);

/// Opens a TCP connection that sends small writes at once, and that has timeouts.
pub fn connect(address: SocketAddr) -> Result<TcpStream> {
    let stream = TcpStream::connect(address);
    let stream = stream.with_context(|| format!("could not connect to {address}"))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

/// Encodes a request. `line` is a method and a path, and each header is a name, a colon and a value.
pub fn request(host: SocketAddr, line: &str, headers: &[String], body: &[u8]) -> Vec<u8> {
    let mut head = format!("{line} HTTP/1.1\r\nHost: {host}\r\n");
    head.extend(headers.iter().flat_map(|header| [header, "\r\n"]));
    head += &format!("Content-Length: {}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}

pub struct Response {
    pub status: u16,
    /// One header on each line.
    headers: String,
    pub body: Vec<u8>,
}

impl Response {
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.headers.lines().filter_map(|line| line.split_once(':'));
        Some(headers.find(|it| it.0.eq_ignore_ascii_case(name))?.1.trim())
    }
}

pub struct Connection {
    stream: BufReader<TcpStream>,
    line: String,
}

impl Connection {
    pub fn open(address: SocketAddr) -> Result<Self> {
        Ok(Self {
            stream: BufReader::new(connect(address)?),
            line: String::new(),
        })
    }

    /// Sends an encoded [`request`] and returns the response's body. Fails unless the status is 2xx.
    pub fn send(&mut self, request: &[u8]) -> Result<Vec<u8>> {
        let body = self.exchange(request).and_then(|response| {
            ensure!(
                response.is_success(),
                "status {}: {}",
                response.status,
                String::from_utf8_lossy(&response.body)
            );
            Ok(response.body)
        });
        body.with_context(|| {
            let line = request.split(|byte| *byte == b'\r').next();
            let line = String::from_utf8_lossy(line.unwrap_or_default());
            format!("`{line}` failed")
        })
    }

    /// Sends an encoded [`request`] and returns the response, whatever its status.
    pub fn exchange(&mut self, request: &[u8]) -> Result<Response> {
        match self.stream.get_mut().write_all(request) {
            Ok(()) => self.response(),
            // A server may refuse a request, and close the connection, before it has read the body.
            Err(error) => self.response().context(error),
        }
    }

    fn response(&mut self) -> Result<Response> {
        let status = self.line()?.split(' ').nth(1);
        let status: u16 = status.context("the response has no status")?.parse()?;
        let (mut length, mut is_chunked) = (0, false);
        let mut headers = String::with_capacity(1024);
        while let Some((name, value)) = self.line()?.split_once(':') {
            if name.eq_ignore_ascii_case("content-length") {
                length = value.trim().parse()?;
            }
            is_chunked |= name.eq_ignore_ascii_case("transfer-encoding");
            headers += &self.line;
        }
        let mut body = Vec::new();
        self.read(length, &mut body)?;
        while is_chunked {
            let length = usize::from_str_radix(self.line()?, 16)?;
            self.read(length, &mut body)?;
            self.line()?;
            is_chunked = length > 0;
        }
        Ok(Response {
            status,
            headers,
            body,
        })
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
