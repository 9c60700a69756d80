//! A TCP proxy that adds latency without limiting the bandwidth.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::process::pause;

const CHUNK_BYTES: usize = 256 << 10;
/// The most chunks that one direction of a connection holds back.
const CHUNKS_MAX: usize = 4096;

/// Dropping the value stops it from accepting connections.
pub struct Proxy {
    pub address: SocketAddr,
    stopped: Arc<AtomicBool>,
}

impl Proxy {
    /// Forwards connections to `server`, and adds half of `round_trip` in each direction.
    pub fn start(server: SocketAddr, round_trip: Duration) -> Result<Self> {
        Self::start_at(Ipv4Addr::LOCALHOST, server, round_trip)
    }

    /// Like [`start`](Self::start), but listens on `host`.
    pub fn start_at(host: Ipv4Addr, server: SocketAddr, round_trip: Duration) -> Result<Self> {
        let listener = TcpListener::bind((host, 0)).context("the proxy could not listen")?;
        let address = listener.local_addr()?;
        let stopped = Arc::new(AtomicBool::new(false));
        let is_stopped = Arc::clone(&stopped);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                if is_stopped.load(Ordering::Acquire) {
                    break;
                }
                // A failure closes the connection, which the client reports.
                let _ = connect(client, server, round_trip / 2);
            }
        });
        Ok(Self { address, stopped })
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::Release);
        // This wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

fn connect(client: TcpStream, server: SocketAddr, delay: Duration) -> io::Result<()> {
    let server = TcpStream::connect(server)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    forward(client.try_clone()?, server.try_clone()?, delay);
    forward(server, client, delay);
    Ok(())
}

/// Copies one direction. One thread keeps reading while the other waits, so delays do not add up.
fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration) {
    let (sender, receiver) = sync_channel(CHUNKS_MAX);
    thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let chunk = (Instant::now() + delay, buffer[..length].to_vec());
            if sender.send(chunk).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (due, bytes) in receiver {
            pause(due.saturating_duration_since(Instant::now()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Write);
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_trip_is_delayed_and_keeps_its_bytes() {
        let echo = TcpListener::bind("127.0.0.1:0").unwrap();
        let round_trip = Duration::from_millis(20);
        let proxy = Proxy::start(echo.local_addr().unwrap(), round_trip).unwrap();
        thread::spawn(move || {
            let (stream, _) = echo.accept().unwrap();
            io::copy(&mut &stream, &mut &stream).unwrap();
        });
        let mut client = crate::http::connect(proxy.address).unwrap();
        let (sent, start) = (crate::noise::noise(0, 1 << 20), Instant::now());
        client.write_all(&sent).unwrap();
        client.shutdown(Shutdown::Write).unwrap();
        let mut received = Vec::new();
        client.read_to_end(&mut received).unwrap();
        assert!(received == sent);
        assert!(start.elapsed() >= round_trip);
    }
}
