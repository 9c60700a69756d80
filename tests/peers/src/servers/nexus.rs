//! Starts Nexus with its default settings, as one node or as a cluster of three.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;

use super::new_address;
use crate::http::{self, Connection};
use crate::load::{Client, Store};
use crate::process::{Process, output};
use crate::signer::Signer;
use crate::site::Site;

pub(crate) struct Nexus {
    /// The address of the only node, or of the leader.
    pub(crate) address: SocketAddr,
    key: String,
    _nodes: Vec<Process>,
    folder: TempDir,
}

impl Nexus {
    pub(crate) fn single(site: &Site) -> Result<Self> {
        Self::single_with(site, &[])
    }

    pub(crate) fn single_with(site: &Site, options: &[&str]) -> Result<Self> {
        let (folder, address) = (site.scratch()?, new_address());
        let process = start(site, folder.path(), 0, address, options)?;
        Ok(Self {
            address,
            key: admin_key(&process.printed())?,
            _nodes: vec![process],
            folder,
        })
    }

    /// Starts three nodes, and waits until all are voters and up to date.
    pub(crate) fn cluster(site: &Site) -> Result<Self> {
        let folder = site.scratch()?;
        let cluster = |index, arguments: &[&str]| {
            let mut command = node(site, folder.path(), index);
            output(command.arg("cluster").args(arguments))
        };
        let for_clients = [(); 3].map(|()| new_address());
        let for_members = [(); 3].map(|()| new_address().to_string());
        let printed = cluster(0, &["init", "--address", &for_members[0]])
            .context("could not create a cluster; nexus-node needs the feature driver-raft")?;
        let mut nodes = vec![start(site, folder.path(), 0, for_clients[0], &[])?];
        let mut leader = String::new();
        for index in 1..3 {
            let token = nodes[0].wait_until(|_| cluster(0, &["invite"]))?;
            let address = &for_members[index];
            cluster(index, &["join", "--address", address, token.trim()])?;
            nodes.push(start(site, folder.path(), index, for_clients[index], &[])?);
            leader = nodes[index]
                .wait_until(|_| settled_leader(&cluster(0, &["status", "--json"])?, index + 1))?;
        }
        let index = for_members.iter().position(|address| *address == leader);
        Ok(Self {
            address: for_clients[index.with_context(|| format!("unknown leader {leader}"))?],
            key: admin_key(&printed)?,
            _nodes: nodes,
            folder,
        })
    }

    /// Returns the folder that holds all stored data.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Builds `nexus`, with the admin key.
    pub(crate) fn cli(&self, site: &Site) -> Command {
        let mut command = site.command(&site.options.nexus);
        command.env("NEXUS_URL", format!("http://{}", self.address));
        command.env("NEXUS_API_KEY", &self.key);
        command
    }

    /// Builds `nexus mount`, without its mount point. It reaches the node at `address`.
    pub(crate) fn mount(&self, site: &Site, address: SocketAddr, option: Option<&str>) -> Command {
        let mut command = self.cli(site);
        command.env("NEXUS_URL", format!("http://{address}"));
        command.arg("mount").args(option);
        command
    }

    /// Encodes the request that appends to a file.
    pub(crate) fn append(&self, name: &str, bytes: &[u8]) -> Vec<u8> {
        self.request("POST", name, bytes)
    }

    /// Creates an S3 credential.
    pub(crate) fn signer(&self, site: &Site) -> Result<Signer> {
        let made = self.post("s3/credentials", "{}")?;
        let field = |name: &str| made[name].as_str().context("the credential is incomplete");
        Signer::new(
            site,
            self.address,
            field("access_key_id")?,
            field("secret_access_key")?,
        )
    }

    /// Calls an operation with a JSON body.
    pub(crate) fn post(&self, route: &str, body: &str) -> Result<Value> {
        let headers = [
            format!("Authorization: Bearer {}", self.key),
            "Content-Type: application/json".to_owned(),
        ];
        let request = http::request(
            self.address,
            &format!("POST /api/v2/{route}"),
            &headers,
            body.as_bytes(),
        );
        Ok(serde_json::from_slice(
            &Connection::open(self.address)?.send(&request)?,
        )?)
    }

    pub(crate) fn request(&self, method: &str, name: &str, body: &[u8]) -> Vec<u8> {
        let line = format!("{method} /api/v2/files/{name}");
        let authorization = format!("Authorization: Bearer {}", self.key);
        http::request(self.address, &line, &[authorization], body)
    }
}

impl Store for Nexus {
    fn put(&self, name: &str, value: &[u8]) -> Vec<u8> {
        self.request("PUT", name, value)
    }

    fn connect(&self) -> Result<Client> {
        let mut connection = Connection::open(self.address)?;
        Ok(Box::new(move |request| connection.send(request).map(drop)))
    }
}

/// Builds `nexus-node mount` for the data in `folder`, without its mount point.
pub(crate) fn mount_in_process(site: &Site, folder: &Path) -> Command {
    let mut command = node(site, folder, 0);
    command.arg("mount");
    command
}

fn node(site: &Site, folder: &Path, index: usize) -> Command {
    let mut command = site.command(&site.options.node);
    command.arg("--data").arg(folder.join(index.to_string()));
    command
}

fn start(
    site: &Site,
    folder: &Path,
    index: usize,
    address: SocketAddr,
    options: &[&str],
) -> Result<Process> {
    let mut command = node(site, folder, index);
    command
        .arg("--listen")
        .arg(address.to_string())
        .args(options);
    let mut process = Process::start(&site.logs(), &format!("nexus-node-{index}"), &mut command)?;
    process.wait_until(|process| {
        let is_listening = process.printed().contains("listening on");
        is_listening.then_some(()).context("it does not listen")
    })?;
    Ok(process)
}

fn admin_key(printed: &str) -> Result<String> {
    let mut lines = printed.lines();
    let key = lines.find_map(|line| line.strip_prefix("admin key: "));
    Ok(key.context("nexus-node printed no admin key")?.to_owned())
}

/// Returns the leader's address from a cluster's status, if it has `voters` up-to-date voters.
fn settled_leader(status: &str, voters: usize) -> Result<String> {
    let status: Value = serde_json::from_str(status)?;
    let members = status["members"].as_array().into_iter().flatten();
    let ready: Vec<_> = members
        .filter(|one| one["role"] != "learner" && one["behind"] == 0 && one["answers"] == true)
        .collect();
    ensure!(ready.len() == voters, "a member is not ready: {status}");
    let leader = ready.iter().find(|one| one["role"] == "leader");
    let address = leader.and_then(|leader| leader["address"].as_str());
    Ok(address.context("the cluster has no leader")?.to_owned())
}
