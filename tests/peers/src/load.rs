//! The load generator, which is the same for every server.
//!
//! Each client is a thread with one open connection and one request in flight. Requests are encoded
//! and signed, and connections are opened and used once, before the clock starts.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Barrier, OnceLock};
use std::time::Instant;

use anyhow::Result;

use crate::noise::noise;

/// Sends one encoded request, and waits until the server has acknowledged it.
pub(crate) type Client = Box<dyn FnMut(&[u8]) -> Result<()> + Send>;

/// A server that stores values durably.
pub(crate) trait Store {
    /// Encodes the request that stores `value` under a new name.
    fn put(&self, name: &str, value: &[u8]) -> Vec<u8>;

    fn connect(&self) -> Result<Client>;
}

/// Stores `count` different values of 4 KiB, and returns the requests per second.
pub(crate) fn rate(store: &dyn Store, clients: usize, count: usize) -> Result<f64> {
    let put = |i| store.put(&format!("{clients}-{i}"), &noise(clients << 32 | i, 4096));
    rate_of(store, clients, count, &put)
}

/// Sends the first `count` numbered requests, and returns their rate. Further ones warm the
/// connections up.
pub(crate) fn rate_of(
    store: &dyn Store,
    clients: usize,
    count: usize,
    request: &dyn Fn(usize) -> Vec<u8>,
) -> Result<f64> {
    let requests: Vec<_> = (0..count).map(request).collect();
    let mut connections = Vec::new();
    for client in 0..clients {
        let mut send = store.connect()?;
        send(&request(count + client))?;
        connections.push(send);
    }
    rustix::fs::sync();
    let (ready, start, next) = (Barrier::new(clients), OnceLock::new(), AtomicUsize::new(0));
    let run = |send: &mut Client| -> Result<()> {
        ready.wait();
        start.get_or_init(Instant::now);
        while let Some(request) = requests.get(next.fetch_add(1, Ordering::Relaxed)) {
            send(request)?;
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let threads = connections.iter_mut().map(|send| scope.spawn(|| run(send)));
        Vec::from_iter(threads)
            .into_iter()
            .try_for_each(|thread| thread.join().expect("a client does not panic"))
    })?;
    Ok(count as f64 / start.wait().elapsed().as_secs_f64())
}
