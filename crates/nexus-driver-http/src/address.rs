//! Classifies IP addresses as global, internal or cloud metadata, for the outbound allow list.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{Ipv4Net, Ipv6Net};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// An address on the public internet.
    Global,
    /// A private, loopback or otherwise reserved address.
    Internal,
    /// A cloud metadata service, which gives a machine its credentials.
    Metadata,
}

const METADATA_V4: [Ipv4Addr; 5] = [
    Ipv4Addr::new(169, 254, 169, 254),
    Ipv4Addr::new(169, 254, 170, 2),   // ECS tasks
    Ipv4Addr::new(169, 254, 170, 23),  // EKS pods
    Ipv4Addr::new(100, 100, 100, 200), // Alibaba
    Ipv4Addr::new(168, 63, 129, 16),   // Azure
];

const METADATA_V6: [Ipv6Addr; 2] = [
    Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254),
    Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23),
];

const INTERNAL_V4: [Ipv4Net; 14] = [
    v4(0, 0, 0, 8),
    v4(10, 0, 0, 8),
    v4(100, 64, 0, 10), // carrier-grade NAT
    v4(127, 0, 0, 8),
    v4(169, 254, 0, 16),
    v4(172, 16, 0, 12),
    v4(192, 0, 0, 24),   // protocols
    v4(192, 0, 2, 24),   // documentation
    v4(192, 88, 99, 24), // 6to4 relays
    v4(192, 168, 0, 16),
    v4(198, 18, 0, 15),   // benchmarks
    v4(198, 51, 100, 24), // documentation
    v4(203, 0, 113, 24),  // documentation
    v4(224, 0, 0, 3),     // multicast, reserved, broadcast
];

/// The global unicast range. No IPv6 address outside it is global.
const UNICAST_V6: Ipv6Net = v6(0x2000, 0, 3);

const INTERNAL_V6: [Ipv6Net; 3] = [
    v6(0x2001, 0, 23),     // protocols, Teredo among them
    v6(0x2001, 0xdb8, 32), // documentation
    v6(0x3fff, 0, 20),     // documentation
];

const fn v4(a: u8, b: u8, c: u8, bits: u8) -> Ipv4Net {
    Ipv4Net::new_assert(Ipv4Addr::new(a, b, c, 0), bits)
}

const fn v6(a: u16, b: u16, bits: u8) -> Ipv6Net {
    Ipv6Net::new_assert(Ipv6Addr::new(a, b, 0, 0, 0, 0, 0, 0), bits)
}

pub(crate) fn class(address: IpAddr) -> Class {
    match address {
        IpAddr::V4(v4) if METADATA_V4.contains(&v4) => Class::Metadata,
        IpAddr::V4(v4) if INTERNAL_V4.iter().any(|net| net.contains(&v4)) => Class::Internal,
        IpAddr::V4(_) => Class::Global,
        IpAddr::V6(v6) => match carried(v6) {
            Some(v4) => class(v4.into()),
            None if METADATA_V6.contains(&v6) => Class::Metadata,
            None if INTERNAL_V6.iter().any(|net| net.contains(&v6)) => Class::Internal,
            None if UNICAST_V6.contains(&v6) => Class::Global,
            None => Class::Internal,
        },
    }
}

/// Returns the IPv4 address that is embedded in an IPv4-mapped, NAT64 or 6to4 address.
fn carried(address: Ipv6Addr) -> Option<Ipv4Addr> {
    match address.segments() {
        [0, 0, 0, 0, 0, 0xffff, high, low]
        | [0x64, 0xff9b, 0, 0, 0, 0, high, low]
        | [0x2002, high, low, ..] => Some((u32::from(high) << 16 | u32::from(low)).into()),
        _ => None,
    }
}
