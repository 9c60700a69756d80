//! Configures the sandbox's network namespace through netlink, so that neither `ip` nor `nft` has to be
//! installed. The numbers are those of `linux/rtnetlink.h` and `linux/netfilter/nf_tables.h`.

use std::io;
use std::net::Ipv4Addr;

use rustix::net::{
    self, AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType, netlink,
};

const REQUEST: u16 = libc::NLM_F_REQUEST as u16;
const CHANGE: u16 = REQUEST | libc::NLM_F_ACK as u16;
const CREATE: u16 = CHANGE | (libc::NLM_F_CREATE | libc::NLM_F_APPEND) as u16;
const NESTED: u16 = libc::NLA_F_NESTED as u16;
const INET: u8 = libc::AF_INET as u8;
/// The loopback device is the first in every namespace.
const LOOPBACK: [u8; 4] = 1_u32.to_ne_bytes();
const TABLE: &[u8] = b"nexus\0";
const CHAIN: &[u8] = b"output\0";

type Bytes = Vec<u8>;

fn attribute(kind: u16, value: &[u8]) -> Bytes {
    let mut bytes = [
        &(4 + value.len() as u16).to_ne_bytes(),
        &kind.to_ne_bytes(),
        value,
    ]
    .concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

fn nested(kind: u16, attributes: &[Bytes]) -> Bytes {
    attribute(kind | NESTED, &attributes.concat())
}

fn number(kind: u16, value: i32) -> Bytes {
    attribute(kind, &value.to_be_bytes())
}

fn message(kind: u16, flags: u16, parts: &[&[u8]]) -> Bytes {
    let body = parts.concat();
    [
        &(16 + body.len() as u32).to_ne_bytes()[..],
        &kind.to_ne_bytes(),
        &flags.to_ne_bytes(),
        &[0; 8],
        &body,
    ]
    .concat()
}

/// Sends messages, and waits for `answers` acknowledgements.
fn send(protocol: Option<Protocol>, messages: &[Bytes], answers: usize) -> io::Result<()> {
    let socket = net::socket_with(
        AddressFamily::NETLINK,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        protocol,
    )?;
    net::send(&socket, &messages.concat(), SendFlags::empty())?;
    for _ in 0..answers {
        // The kernel has handled the messages before `send` returns.
        let mut answer = [0; 20];
        net::recv(&socket, &mut answer, RecvFlags::DONTWAIT)?;
        let [.., a, b, c, d] = answer;
        match i32::from_ne_bytes([a, b, c, d]) {
            0 => {}
            error => return Err(io::Error::from_raw_os_error(-error)),
        }
    }
    Ok(())
}

/// Starts the loopback device, gives it one more address, and routes everything to it.
pub(super) fn start_loopback(address: Ipv4Addr) -> io::Result<()> {
    let up = (libc::IFF_UP as u32).to_ne_bytes();
    let route = [
        INET,
        0,
        0,
        0,
        libc::RT_TABLE_MAIN,
        libc::RTPROT_STATIC,
        libc::RT_SCOPE_LINK,
        libc::RTN_UNICAST,
    ];
    let messages = [
        message(libc::RTM_NEWLINK, CHANGE, &[&[0; 4], &LOOPBACK, &up, &up]),
        message(
            libc::RTM_NEWADDR,
            CREATE,
            &[
                &[INET, 32, 0, 0],
                &LOOPBACK,
                &attribute(libc::IFA_LOCAL, &address.octets()),
            ],
        ),
        message(
            libc::RTM_NEWROUTE,
            CREATE,
            &[&route, &[0; 4], &attribute(libc::RTA_OIF, &LOOPBACK)],
        ),
    ];
    send(None, &messages, messages.len())
}

fn expression(name: &str, attributes: &[Bytes]) -> Bytes {
    nested(
        1,
        &[
            attribute(1, format!("{name}\0").as_bytes()),
            nested(2, attributes),
        ],
    )
}

/// Loads the bytes at an offset of a packet's header into register 1, and compares them.
fn compare(header: i32, offset: i32, operator: i32, value: &[u8]) -> Bytes {
    let load = [
        number(1, libc::NFT_REG_1),
        number(2, header),
        number(3, offset),
        number(4, value.len() as i32),
    ];
    let test = [
        number(1, libc::NFT_REG_1),
        number(2, operator),
        nested(3, &[attribute(1, value)]),
    ];
    [expression("payload", &load), expression("cmp", &test)].concat()
}

fn to_port(port: u16) -> Bytes {
    let load = [
        number(1, libc::NFT_REG_1),
        nested(2, &[attribute(1, &port.to_be_bytes())]),
    ];
    [
        expression("immediate", &load),
        expression("redir", &[number(1, libc::NFT_REG_1)]),
    ]
    .concat()
}

/// Does what these commands of `nft` would, in a chain of type `nat` with the hook `output`:
///
/// ```text
/// ip protocol tcp ip daddr != 127.0.0.0/8 ip daddr != OWN redirect to :TCP_PORT
/// udp dport DNS_PORT redirect to :DNS_PORT
/// ```
pub(super) fn redirect(own: Ipv4Addr, tcp_port: u16, dns_port: u16) -> io::Result<()> {
    let (ip, transport) = (
        libc::NFT_PAYLOAD_NETWORK_HEADER,
        libc::NFT_PAYLOAD_TRANSPORT_HEADER,
    );
    let (equal, unequal, tables) = (
        libc::NFT_CMP_EQ,
        libc::NFT_CMP_NEQ,
        libc::NFNL_SUBSYS_NFTABLES as u16,
    );
    let protocol = |number: i32| compare(ip, 9, equal, &[number as u8]);
    let create = |what: i32, attributes: &[Bytes]| {
        message(
            tables << 8 | what as u16,
            CREATE,
            &[&[INET, 0, 0, 0], &attribute(1, TABLE), &attributes.concat()],
        )
    };
    let rule = |expressions: &[Bytes]| {
        create(
            libc::NFT_MSG_NEWRULE,
            &[attribute(2, CHAIN), nested(4, expressions)],
        )
    };
    let batch = |edge: i32| message(edge as u16, REQUEST, &[&[0, 0], &tables.to_be_bytes()]);
    let hook = nested(
        4,
        &[
            number(1, libc::NF_INET_LOCAL_OUT),
            number(2, libc::NF_IP_PRI_NAT_DST),
        ],
    );
    let messages = [
        batch(libc::NFNL_MSG_BATCH_BEGIN),
        create(libc::NFT_MSG_NEWTABLE, &[]),
        create(
            libc::NFT_MSG_NEWCHAIN,
            &[attribute(3, CHAIN), hook, attribute(7, b"nat\0")],
        ),
        rule(&[
            protocol(libc::IPPROTO_TCP),
            compare(ip, 16, unequal, &[127]),
            compare(ip, 16, unequal, &own.octets()),
            to_port(tcp_port),
        ]),
        rule(&[
            protocol(libc::IPPROTO_UDP),
            compare(transport, 2, equal, &dns_port.to_be_bytes()),
            to_port(dns_port),
        ]),
        batch(libc::NFNL_MSG_BATCH_END),
    ];
    send(Some(netlink::NETFILTER), &messages, messages.len() - 2)
}
