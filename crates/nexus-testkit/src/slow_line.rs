//! A TCP proxy that simulates a slow network link, and a test that a bucket driver works through
//! it.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

use crate::object_store::{Store, pattern, put, read};

/// The deadline to configure in the driver. Each transfer of [`SlowLine::check`] takes longer than this.
pub const DEADLINE: Duration = Duration::from_secs(4);

const BYTES_PER_SECOND: f64 = 1_500_000.0;
const BUFFER_BYTES: u32 = 64 << 10;

/// A TCP proxy on a free local port. It stops when it is dropped.
pub struct SlowLine {
    address: SocketAddr,
    is_slow: Arc<AtomicBool>,
    listening: JoinHandle<()>,
}

impl SlowLine {
    /// Starts a proxy for `server`. It runs at full speed until [`check`](Self::check) slows it
    /// down.
    ///
    /// # Panics
    ///
    /// Panics if no loopback port is free.
    #[must_use]
    pub fn to(server: SocketAddr) -> Self {
        let listen = || {
            let socket = TcpSocket::new_v4()?;
            socket.set_recv_buffer_size(BUFFER_BYTES)?;
            socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
            socket.listen(64)
        };
        let listener = listen().expect("a loopback port should be free");
        let is_slow = Arc::<AtomicBool>::default();
        Self {
            address: listener
                .local_addr()
                .expect("a bound listener has an address"),
            listening: tokio::spawn(accept(listener, server, is_slow.clone())),
            is_slow,
        }
    }

    /// Returns the address on which the proxy listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Slows the link down and checks a single-request upload, a multipart upload and a download.
    /// `store` must connect through this proxy.
    ///
    /// # Panics
    ///
    /// Panics if a transfer fails or delivers the wrong bytes.
    pub async fn check(&self, store: &Store) {
        let (small, large) = (pattern(1, 7 << 20), pattern(2, 9 << 20));
        put(store, "download", large.clone()).await;
        self.is_slow.store(true, Ordering::Relaxed);
        let (_, _, downloaded) = tokio::join!(
            put(store, "small", small.clone()),
            put(store, "large", large.clone()),
            read(store, "download"),
        );
        self.is_slow.store(false, Ordering::Relaxed);
        assert!(downloaded.expect("the download should succeed") == large);
        for (name, bytes) in [("small", small), ("large", large)] {
            assert!(
                read(store, name)
                    .await
                    .expect("the uploaded blob should be readable")
                    == bytes
            );
        }
    }
}

impl Drop for SlowLine {
    fn drop(&mut self) {
        self.listening.abort();
    }
}

async fn accept(listener: TcpListener, server: SocketAddr, is_slow: Arc<AtomicBool>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        let is_slow = is_slow.clone();
        connections.spawn(async move {
            let (from_server, to_server) = TcpStream::connect(server).await?.into_split();
            let (from_client, to_client) = client.into_split();
            tokio::try_join!(
                carry(from_client, to_server, &is_slow),
                carry(from_server, to_client, &is_slow),
            )
        });
    }
}

async fn carry(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    is_slow: &AtomicBool,
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES as usize];
    loop {
        let length = from.read(&mut buffer).await?;
        if length == 0 {
            return Ok(());
        }
        if is_slow.load(Ordering::Relaxed) {
            tokio::time::sleep(Duration::from_secs_f64(length as f64 / BYTES_PER_SECOND)).await;
        }
        to.write_all(&buffer[..length]).await?;
    }
}
