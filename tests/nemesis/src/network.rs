//! Creates a network namespace for each node on a shared bridge, and rules that drop packets
//! between nodes. Clients connect from the bridge, so they can reach a node even when it is cut off
//! from the others.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::process::Command;

use anyhow::Result;

use crate::shell::{output, run};

/// The address from which clients connect.
pub(crate) const BRIDGE: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 254);

/// Returns the name of a node and its namespace. Nodes are numbered from 1.
pub(crate) fn name(node: usize) -> String {
    format!("n{node}")
}

pub(crate) fn host(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, node as u8)
}

/// Returns the address at which clients reach a node.
pub(crate) fn door(node: usize) -> SocketAddr {
    (host(node), 2026).into()
}

/// Returns the address at which the other nodes reach a node.
pub(crate) fn address(node: usize) -> String {
    format!("{}:2027", host(node))
}

/// The inverse of [`address`].
pub(crate) fn node_at(address: &str) -> Option<usize> {
    Some(address.parse::<SocketAddrV4>().ok()?.ip().octets()[3].into())
}

pub(crate) fn make_bridge() -> Result<()> {
    run("ip link set lo up")?;
    run("ip link add nodes up type bridge")?;
    run(&format!("ip address add {BRIDGE}/24 dev nodes"))
}

pub(crate) fn attach(node: usize) -> Result<()> {
    let (name, host) = (name(node), host(node));
    run(&format!("ip netns add {name}"))?;
    run(&format!(
        "ip link add {name} up master nodes type veth peer name eth0 netns {name}"
    ))?;
    run(&format!("ip -n {name} address add {host}/24 dev eth0"))?;
    run(&format!("ip -n {name} link set eth0 up"))?;
    run(&format!("ip -n {name} link set lo up"))?;
    nft(node, "add table ip faults")?;
    let hook = "{ type filter hook input priority 0; }";
    nft(node, &format!("add chain ip faults input {hook}"))
}

/// A command that runs the program named next in the network of a node, as the same process.
pub(crate) fn at(node: usize) -> Command {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", &name(node)]);
    command
}

/// Drops packets where they arrive, so that the sender is told nothing.
pub(crate) fn drop_packets(from: usize, to: usize, percent: u32) -> Result<()> {
    let some = match percent {
        100 => String::new(),
        _ => format!("numgen random mod 100 < {percent}"),
    };
    let rule = format!("ip saddr {} {some} drop", host(from));
    nft(to, &format!("add rule ip faults input {rule}"))
}

/// Sends the connections that a node makes to `dialled`, which may be on its loopback, to `proxy`.
pub(crate) fn divert(node: usize, dialled: SocketAddr, proxy: SocketAddr) -> Result<()> {
    output(at(node).args([
        "sh",
        "-c",
        "echo 1 > /proc/sys/net/ipv4/conf/eth0/route_localnet",
    ]))?;
    let (host, port) = (dialled.ip(), dialled.port());
    nft(
        node,
        &format!(
            "add chain ip faults diverted {{ type nat hook output priority -100; }}; \
         add chain ip faults leaving {{ type nat hook postrouting priority 100; }}; \
         add rule ip faults diverted ip daddr {host} tcp dport {port} dnat to {proxy}; \
         add rule ip faults leaving ip daddr {BRIDGE} snat to {}",
            self::host(node)
        ),
    )
}

pub(crate) fn heal(node: usize) -> Result<()> {
    nft(node, "flush chain ip faults input")
}

fn nft(node: usize, line: &str) -> Result<()> {
    output(at(node).args(["nft", line])).map(drop)
}
