//! Connects to hosts outside the run, directly or through the proxy that the user's environment names.

use std::ffi::OsStr;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use nexus_kernel::{Error, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::rules::{Host, HostPattern};

const CONNECT_WITHIN: Duration = Duration::from_secs(30);
/// How long an address has before the next one is tried as well (RFC 8305).
const HEAD_START: Duration = Duration::from_millis(250);
const PROXY_ANSWER_BYTES_MAX: usize = 16 << 10;

pub(super) fn is_proxy_variable(name: &OsStr) -> bool {
    ["http_proxy", "https_proxy", "all_proxy", "no_proxy"]
        .iter()
        .any(|proxy| name.eq_ignore_ascii_case(proxy))
}

/// Returns whether an address belongs to this machine, a private network or a cloud's metadata service.
pub(super) fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(v4) => {
            matches!(
                v4.octets(),
                [0 | 224.., ..] | [100, 64..128, ..] | [192, 0, 0, _] | [168, 63, 129, 16]
            ) || v4.is_private()
                || v4.is_loopback()
                || v4.is_link_local()
        }
        IpAddr::V6(v6) => match v6.segments() {
            // These carry an IPv4 address: NAT64 and 6to4.
            [0x64, 0xff9b, 0, 0, 0, 0, high, low] | [0x2002, high, low, ..] => {
                is_private(Ipv4Addr::from_bits(u32::from(high) << 16 | u32::from(low)).into())
            }
            [first, ..] => first & 0xe000 != 0x2000,
        },
    }
}

/// Returns whether an address is one of this machine's, whose services may listen on all of them.
pub(super) fn is_own(address: IpAddr) -> bool {
    let any: IpAddr = if address.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        std::net::Ipv6Addr::UNSPECIFIED.into()
    };
    // Connecting a UDP socket sends nothing. It only picks the address that packets would come from.
    let source = std::net::UdpSocket::bind((any, 0)).and_then(|probe| {
        probe
            .connect((address, 9))
            .and_then(|()| probe.local_addr())
    });
    source.is_ok_and(|source| source.ip() == address)
}

pub(super) struct Outward {
    proxies: Matcher,
    /// The entries of `NO_PROXY`. The library knows neither those with a port nor that `*` covers addresses.
    direct: Vec<HostPattern>,
}

impl Outward {
    pub(super) fn from_environment() -> Result<Self> {
        for (name, value) in std::env::vars_os().filter(|(name, _)| is_proxy_variable(name)) {
            let scheme = value
                .to_str()
                .and_then(|url| url.split_once("://"))
                .map(|(scheme, _)| scheme);
            if scheme.is_some_and(|scheme| scheme != "http")
                && !name.eq_ignore_ascii_case("no_proxy")
            {
                let message = "network rules work only with a proxy whose URL starts with http://; unset this variable, or name such a proxy";
                return Err(Error::unsupported(message).with("variable", name.display()));
            }
        }
        let direct = ["NO_PROXY", "no_proxy"]
            .into_iter()
            .find_map(std::env::var_os)
            .unwrap_or_default();
        let direct = direct
            .to_string_lossy()
            .split(',')
            .filter_map(|host| host.parse().ok())
            .collect();
        Ok(Self {
            proxies: Matcher::from_env(),
            direct,
        })
    }

    /// Returns the proxy that connections to a host must go through.
    pub(super) fn proxy_for(&self, host: &Host, port: u16) -> Option<Intercept> {
        if self
            .direct
            .iter()
            .any(|hosts| hosts.rank(host, port).is_some())
        {
            return None;
        }
        let scheme = if port == 80 { "http" } else { "https" };
        self.proxies.intercept(
            &format!("{scheme}://{}", HostPattern::only(host, Some(port)))
                .parse()
                .ok()?,
        )
    }
}

pub(super) async fn resolve(host: &Host, port: u16) -> io::Result<Vec<SocketAddr>> {
    match host {
        Host::Address(address) => Ok(vec![(*address, port).into()]),
        Host::Name(name) => Ok(lookup_host((name.as_str(), port)).await?.collect()),
    }
}

/// Connects to the first of the addresses that answers.
pub(super) async fn connect(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let (mut waiting, mut attempts) = (addresses.iter(), FuturesUnordered::new());
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
    let connecting = async {
        loop {
            attempts.extend(waiting.next().copied().map(TcpStream::connect));
            match timeout(HEAD_START, attempts.next()).await {
                Ok(Some(Ok(stream))) => return Ok(stream),
                Ok(Some(Err(error))) => failure = error,
                Ok(None) => return Err(failure),
                Err(_) => {}
            }
        }
    };
    let stream = timeout(CONNECT_WITHIN, connecting).await??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Asks a proxy for a tunnel to a host.
pub(super) async fn tunnel(proxy: &Intercept, host: &Host, port: u16) -> io::Result<TcpStream> {
    let name = proxy
        .uri()
        .host()
        .unwrap_or_default()
        .trim_matches(['[', ']']);
    let addresses: Vec<_> = lookup_host((name, proxy.uri().port_u16().unwrap_or(80)))
        .await?
        .collect();
    let (mut stream, target) = (
        connect(&addresses).await?,
        HostPattern::only(host, Some(port)),
    );
    let login = proxy.basic_auth().and_then(|login| login.to_str().ok());
    let login = login
        .map(|login| format!("Proxy-Authorization: {login}\r\n"))
        .unwrap_or_default();
    stream
        .write_all(format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{login}\r\n").as_bytes())
        .await?;
    // The host's own first bytes may follow at once, so read no further than the proxy's answer.
    let mut answer = Vec::new();
    while !answer.ends_with(b"\r\n\r\n") && answer.len() < PROXY_ANSWER_BYTES_MAX {
        answer.push(timeout(CONNECT_WITHIN, stream.read_u8()).await??);
    }
    let status = String::from_utf8_lossy(&answer)
        .split(' ')
        .nth(1)
        .and_then(|code| code.get(..3)?.parse().ok());
    match status.unwrap_or(0_u16) {
        200..300 => Ok(stream),
        status => Err(io::Error::other(format!(
            "the proxy answered with status {status}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_addresses_are_recognised_in_every_notation() {
        let private = "127.0.0.2 0.0.0.0 10.1.2.3 172.31.0.1 192.168.0.1 169.254.169.254 100.100.100.200 168.63.129.16 \
                       255.255.255.255 :: ::1 fd00:ec2::254 fe80::1 ::ffff:10.0.0.1 64:ff9b::a9fe:a9fe 2002:7f00:1::";
        for address in private.split(' ') {
            assert!(is_private(address.parse().unwrap()), "{address}");
        }
        for address in [
            "203.0.113.1",
            "100.128.0.1",
            "2001:db8::1",
            "64:ff9b::cb00:7101",
        ] {
            assert!(!is_private(address.parse().unwrap()), "{address}");
        }
    }
}
