//! Starts an etcd cluster of three members, and finds its leader.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;
use tempfile::TempDir;

use super::new_address;
use crate::load::{Client, Store};
use crate::process::Process;
use crate::site::Site;
use crate::{grpc, http};

/// The protocol in which clients send their requests.
#[derive(Clone, Copy)]
pub(crate) enum Protocol {
    Grpc,
    /// JSON over HTTP/1.1, which etcd translates into gRPC.
    Json,
}

pub(crate) struct Etcd {
    leader: SocketAddr,
    protocol: Protocol,
    _members: Vec<Process>,
    _folder: TempDir,
}

impl Etcd {
    pub(crate) fn start(site: &Site, protocol: Protocol) -> Result<Self> {
        let folder = site.scratch()?;
        let for_clients = [(); 3].map(|()| new_address());
        let for_members = [(); 3].map(|()| format!("http://{}", new_address()));
        let all = [0, 1, 2].map(|index| format!("etcd-{index}={}", for_members[index]));
        let mut members = Vec::new();
        for (index, member_url) in for_members.iter().enumerate() {
            let name = format!("etcd-{index}");
            let client_url = format!("http://{}", for_clients[index]);
            let mut command = site.installed("etcd");
            command.args(["--name", &name, "--initial-cluster", &all.join(",")]);
            command.arg("--data-dir").arg(folder.path().join(&name));
            command.args(["--listen-client-urls", &client_url]);
            command.args(["--advertise-client-urls", &client_url]);
            command.args(["--listen-peer-urls", member_url]);
            command.args(["--initial-advertise-peer-urls", member_url]);
            command.args(["--logger", "zap", "--log-level", "error"]);
            members.push(Process::start(&site.logs(), &name, &mut command)?);
        }
        let mut leader = None;
        for (member, address) in members.iter_mut().zip(for_clients) {
            if member.wait_until(|_| is_leader(address))? {
                leader = Some(address);
            }
        }
        Ok(Self {
            leader: leader.context("etcd changed its leader while it started; try again")?,
            protocol,
            _members: members,
            _folder: folder,
        })
    }
}

impl Store for Etcd {
    fn put(&self, name: &str, value: &[u8]) -> Vec<u8> {
        let key = name.as_bytes();
        match self.protocol {
            Protocol::Grpc => grpc::request(&[grpc::field(1, key), grpc::field(2, value)].concat()),
            Protocol::Json => {
                let [key, value] = [key, value].map(|bytes| BASE64_STANDARD.encode(bytes));
                let body = format!(r#"{{"key":"{key}","value":"{value}"}}"#);
                http::request(self.leader, "POST /v3/kv/put", &[], body.as_bytes())
            }
        }
    }

    fn connect(&self) -> Result<Client> {
        Ok(match self.protocol {
            Protocol::Grpc => {
                let mut connection = grpc::Connection::open(self.leader, "/etcdserverpb.KV/Put")?;
                Box::new(move |request| connection.send(request))
            }
            Protocol::Json => {
                let mut connection = http::Connection::open(self.leader)?;
                Box::new(move |request| connection.send(request).map(drop))
            }
        })
    }
}

/// Returns whether a member is the leader. Fails while it knows of no leader.
fn is_leader(member: SocketAddr) -> Result<bool> {
    let request = http::request(member, "POST /v3/maintenance/status", &[], b"{}");
    let status: Value = serde_json::from_slice(&http::Connection::open(member)?.send(&request)?)?;
    ensure!(status["leader"].is_string(), "etcd has no leader");
    Ok(status["leader"] == status["header"]["member_id"])
}
