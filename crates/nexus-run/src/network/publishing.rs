//! Makes ports of a run reachable from outside it.

use std::net::{Ipv4Addr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use nexus_kernel::{Error, Result};
use serde::{Deserialize, Serialize};
use tokio::net::{TcpListener, TcpStream};

use super::relay;
use crate::sandbox::network::Dialer;

/// A port of the run, and the address outside at which it is shown.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Published {
    pub(crate) outside: SocketAddr,
    pub(crate) inside: u16,
}

impl FromStr for Published {
    type Err = Error;

    /// Parses `PORT`, `OUTSIDE:PORT` or `ADDRESS:OUTSIDE:PORT`.
    fn from_str(text: &str) -> Result<Self> {
        let (outside, inside) = text.rsplit_once(':').unwrap_or((text, text));
        let on_loopback = outside
            .parse()
            .map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        match (on_loopback.or_else(|_| outside.parse()), inside.parse()) {
            (Ok(outside), Ok(inside @ 1..)) => Ok(Self { outside, inside }),
            _ => Err(Error::invalid(
                "write 3000, 8080:3000 or 0.0.0.0:8080:3000; the last number is the port in the run",
            )),
        }
    }
}

impl Published {
    pub(super) fn listen(&self) -> Result<std::net::TcpListener> {
        std::net::TcpListener::bind(self.outside).map_err(|error| {
            let message = format!(
                "could not publish the port; choose a free one with --publish 0:{}",
                self.inside
            );
            Error::unavailable(message)
                .with("address", self.outside)
                .with("reason", error)
        })
    }
}

pub(super) async fn serve(listener: TcpListener, port: u16, dialer: Arc<Dialer>) {
    loop {
        let Ok((visitor, _)) = listener.accept().await else {
            // This process has run out of descriptors until a connection ends.
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let dialer = Arc::clone(&dialer);
        tokio::spawn(async move {
            let relayed = async {
                let inside = tokio::task::spawn_blocking(move || dialer.connect(port)).await??;
                inside.set_nonblocking(true)?;
                let (inside, uncounted) = (TcpStream::from_std(inside)?, AtomicU64::default());
                [&inside, &visitor]
                    .iter()
                    .try_for_each(|stream| stream.set_nodelay(true))?;
                tokio::try_join!(
                    relay::pump(&visitor, &inside, &uncounted),
                    relay::pump(&inside, &visitor, &uncounted)
                )
            };
            if relayed.await.is_err() {
                relay::reset(&visitor);
            }
        });
    }
}
