//! A minimal gRPC client for etcd's native protocol, which costs etcd less than its JSON gateway.
//!
//! It makes one call at a time, with a message that fits into one HTTP/2 frame. It decodes no
//! headers: a unary call has succeeded if the server sent a message.

use std::io::{BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use anyhow::{Context, Result, bail, ensure};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const INITIAL_WINDOW: usize = 65_535;

// The types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

// The flags of frames.
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// Encodes a protobuf field of the type `bytes`, with a number below 16.
pub(crate) fn field(number: u8, value: &[u8]) -> Vec<u8> {
    let (mut bytes, mut length) = (vec![number << 3 | 2], value.len());
    while length >= 0x80 {
        bytes.push(length as u8 | 0x80);
        length >>= 7;
    }
    bytes.push(length as u8);
    bytes.extend(value);
    bytes
}

/// Adds gRPC's length prefix to a protobuf message.
pub(crate) fn request(message: &[u8]) -> Vec<u8> {
    [&[0], &(message.len() as u32).to_be_bytes()[..], message].concat()
}

/// A connection for calls of one method.
pub(crate) struct Connection {
    stream: BufReader<TcpStream>,
    method: &'static str,
    headers: Vec<u8>,
    next_id: u32,
    /// The bytes that flow control still allows the client to send.
    window: usize,
}

impl Connection {
    pub(crate) fn open(address: SocketAddr, method: &'static str) -> Result<Self> {
        let mut stream = crate::http::connect(address)?;
        let mut opening = PREFACE.to_vec();
        frame(&mut opening, SETTINGS, 0, 0, &[]);
        // This is more than all responses together, so the window never needs another update.
        frame(&mut opening, WINDOW_UPDATE, 0, 0, &[0x40, 0, 0, 0]);
        stream.write_all(&opening)?;
        // In HPACK's static table, these are `:method: POST` and `:scheme: http`.
        let mut headers = vec![0x83, 0x86];
        for (name, value) in [
            (":path", method),
            (":authority", "localhost"),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ] {
            headers.extend([0, name.len() as u8].iter().chain(name.as_bytes()));
            headers.extend([value.len() as u8].iter().chain(value.as_bytes()));
        }
        Ok(Self {
            stream: BufReader::new(stream),
            method,
            headers,
            next_id: 1,
            window: INITIAL_WINDOW,
        })
    }

    /// Sends an encoded [`request`] and waits for the end of the response.
    pub(crate) fn send(&mut self, request: &[u8]) -> Result<()> {
        let called = self.call(request);
        called.with_context(|| format!("the gRPC call {} failed", self.method))
    }

    fn call(&mut self, request: &[u8]) -> Result<()> {
        while self.window < request.len() {
            self.receive()?;
        }
        self.window -= request.len();
        let mut frames = Vec::with_capacity(request.len() + 128);
        let id = self.next_id;
        self.next_id += 2;
        frame(&mut frames, HEADERS, END_HEADERS, id, &self.headers);
        frame(&mut frames, DATA, END_STREAM, id, request);
        self.stream.get_mut().write_all(&frames)?;
        let mut has_message = false;
        loop {
            match self.receive()? {
                (DATA, _) => has_message = true,
                (HEADERS, flags) if flags & END_STREAM != 0 => break,
                _ => {}
            }
        }
        ensure!(has_message, "the server returned an error; see its log");
        Ok(())
    }

    /// Reads a frame, handles it if it concerns the connection, and returns its type and flags.
    fn receive(&mut self) -> Result<(u8, u8)> {
        let mut head = [0; 9];
        self.stream.read_exact(&mut head)?;
        let [a, b, c, kind, flags, id @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
        self.stream.read_exact(&mut payload)?;
        let mut reply = Vec::new();
        match kind {
            SETTINGS if flags & ACK == 0 => frame(&mut reply, SETTINGS, ACK, 0, &[]),
            PING if flags & ACK == 0 => frame(&mut reply, PING, ACK, 0, &payload),
            WINDOW_UPDATE if id == [0; 4] => {
                self.window += u32::from_be_bytes(payload[..].try_into()?) as usize;
            }
            RST_STREAM if payload != [0; 4] => bail!("the server reset the stream: {payload:?}"),
            GOAWAY => bail!("the server closed the connection: {payload:?}"),
            _ => {}
        }
        self.stream.get_mut().write_all(&reply)?;
        Ok((kind, flags))
    }
}

fn frame(out: &mut Vec<u8>, kind: u8, flags: u8, id: u32, payload: &[u8]) {
    out.extend(&(payload.len() as u32).to_be_bytes()[1..]);
    out.extend([kind, flags]);
    out.extend(id.to_be_bytes());
    out.extend(payload);
}
