//! Parses the setting `outbound.hosts` and matches hosts against it. This module does not use the
//! network.

use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use nexus_kernel::{Error, Result};
use url::Host;

use crate::address::{Class, class};

/// The hosts to which a node may send requests, parsed from a comma-separated list. An empty list,
/// or `none`, allows no host.
///
/// | entry | allows |
/// | --- | --- |
/// | `public` | every host whose addresses are all global |
/// | `*.example.com` | every subdomain of `example.com` whose addresses are all global |
/// | `example.com` | that name, even if it resolves to a private or loopback address |
/// | `127.0.0.1`, `[::1]`, `10.0.0.0/8` | those addresses, under any name |
///
/// A name or an address may include a port, as in `localhost:9000`. Without a port, every port is
/// allowed. A cloud metadata address is allowed only by an entry for exactly that address.
#[derive(Clone, Debug, Default)]
pub struct AllowedHosts(Vec<Entry>);

#[derive(Clone, Debug)]
struct Entry {
    hosts: Hosts,
    port: Option<u16>,
}

#[derive(Clone, Debug)]
enum Hosts {
    Public,
    /// A domain suffix, including its leading dot.
    Below(String),
    Name(String),
    Net(IpNet),
}

impl FromStr for AllowedHosts {
    type Err = Error;

    fn from_str(list: &str) -> Result<Self> {
        if list.trim().eq_ignore_ascii_case("none") {
            return Ok(Self::default());
        }
        let texts = list.split(',').map(str::trim);
        let entries = texts.filter(|text| !text.is_empty()).map(|text| {
            Entry::parse(text).ok_or_else(|| {
                Error::invalid(
                    "invalid entry in outbound.hosts; expected `none`, or a \
                     comma-separated list of entries such as public, example.com, \
                     *.example.com, localhost:9000, 127.0.0.1, [::1]:80 and 10.0.0.0/8",
                )
                // Omit everything before `@`, in case a URL with a password was pasted.
                .with("entry", text.rsplit('@').next().unwrap_or(text))
            })
        });
        entries.collect::<Result<_>>().map(Self)
    }
}

impl Entry {
    fn parse(text: &str) -> Option<Self> {
        let on_every_port = |hosts| Some(Self { hosts, port: None });
        if text.eq_ignore_ascii_case("public") {
            return on_every_port(Hosts::Public);
        }
        if let Ok(net) = text.parse() {
            return on_every_port(Hosts::Net(net));
        }
        if let Ok(address) = text.parse() {
            return on_every_port(only(address));
        }
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !text.ends_with(']') => (host, Some(port.parse().ok()?)),
            _ => (text, None),
        };
        let below = host.strip_prefix("*.");
        let hosts = match (Host::parse(below.unwrap_or(host)).ok()?, below) {
            (Host::Domain(name), _) if name.contains('*') || name.starts_with('.') => return None,
            (Host::Domain(name), Some(_)) => Hosts::Below(format!(".{}", undotted(&name))),
            (Host::Domain(name), None) if name == "none" || name == "public" => return None,
            (Host::Domain(name), None) => Hosts::Name(undotted(&name).to_owned()),
            (Host::Ipv4(address), None) => only(address.into()),
            (Host::Ipv6(address), None) => only(address.into()),
            (_, Some(_)) => return None,
        };
        Some(Self { hosts, port })
    }
}

fn only(address: IpAddr) -> Hosts {
    Hosts::Net(address.to_canonical().into())
}

fn undotted(name: &str) -> &str {
    name.strip_suffix('.').unwrap_or(name)
}

impl AllowedHosts {
    /// Returns whether any entry names this port. All ports that no entry names share the same
    /// rules.
    pub(crate) fn names_port(&self, port: u16) -> bool {
        self.0.iter().any(|entry| entry.port == Some(port))
    }

    pub(crate) fn at_port(&self, port: u16) -> AllowedAtPort {
        let entries = self.0.iter();
        let entries = entries.filter(|entry| entry.port.is_none_or(|own| own == port));
        AllowedAtPort(entries.map(|entry| entry.hosts.clone()).collect())
    }
}

/// The entries that apply to one port.
#[derive(Clone)]
pub(crate) struct AllowedAtPort(Vec<Hosts>);

impl AllowedAtPort {
    /// Returns whether the host could be allowed. For a name, the result also depends on the
    /// addresses that it later resolves to.
    pub(crate) fn may_allow(&self, host: &Host<&str>) -> bool {
        let literal = |address: IpAddr| !self.among(None, &[address]).is_empty();
        match *host {
            Host::Ipv4(address) => literal(address.into()),
            Host::Ipv6(address) => literal(address.into()),
            Host::Domain(name) => self.0.iter().any(|hosts| hosts.cover(Some(name))),
        }
    }

    /// Returns the subset of a host's addresses to which connections are allowed.
    pub(crate) fn among(&self, name: Option<&str>, addresses: &[IpAddr]) -> Vec<IpAddr> {
        let all_global = addresses.iter().all(|one| class(*one) == Class::Global);
        let allows = |hosts: &Hosts, address: IpAddr| match hosts {
            Hosts::Public | Hosts::Below(_) => all_global,
            Hosts::Name(_) => class(address) != Class::Metadata,
            Hosts::Net(net) if class(address) == Class::Metadata => *net == address.into(),
            Hosts::Net(net) => net.contains(&address),
        };
        let allowed = addresses.iter().copied().filter(|address| {
            let mut entries = self.0.iter();
            entries.any(|hosts| hosts.cover(name) && allows(hosts, address.to_canonical()))
        });
        allowed.collect()
    }
}

impl Hosts {
    fn cover(&self, name: Option<&str>) -> bool {
        let name = name.map(undotted);
        match self {
            Self::Public | Self::Net(_) => true,
            Self::Below(ending) => name.is_some_and(|name| name.ends_with(ending)),
            Self::Name(own) => name == Some(own),
        }
    }
}

#[cfg(test)]
mod tests;
