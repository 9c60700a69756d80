//! Starts several separate clusters on one network, as the sites of a federation.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use rcgen::generate_simple_self_signed;
use sha2::{Digest, Sha256};

use crate::cluster::{self, Cluster, Setup};
use crate::{enclosure, network};

/// What a client needs to use a site.
pub(crate) struct Access {
    pub(crate) url: String,
    key: String,
    fingerprint: String,
}

impl Access {
    pub(crate) fn variables(&self) -> [(&str, &str); 3] {
        [
            ("NEXUS_URL", &self.url),
            ("NEXUS_API_KEY", &self.key),
            ("NEXUS_FINGERPRINT", &self.fingerprint),
        ]
    }
}

pub(crate) fn numbers(site: usize, nodes: usize) -> std::ops::RangeInclusive<usize> {
    (site - 1) * nodes + 1..=site * nodes
}

fn file(site: usize, name: &str, content: String) -> Result<String> {
    let path = PathBuf::from(enclosure::FOLDER).join(format!("site{site}.{name}"));
    fs::write(&path, content)?;
    Ok(path.display().to_string())
}

/// Starts the cluster of one site, with TLS. Its nodes run until this process ends.
pub(crate) fn found(program: &Path, site: usize, nodes: usize) -> Result<Access> {
    let urls = numbers(site, nodes).map(|node| format!("https://{}", network::door(node)));
    // All members of a cluster present one certificate, which an invitation pins.
    let hosts = numbers(site, nodes).map(|node| network::door(node).ip().to_string());
    let made = generate_simple_self_signed(Vec::from_iter(hosts))?;
    let settings = vec![
        ("NEXUS_TLS_CERTIFICATE", file(site, "crt", made.cert.pem())?),
        (
            "NEXUS_TLS_KEY",
            file(site, "key", made.signing_key.serialize_pem())?,
        ),
    ];
    let setup = Setup {
        program: program.to_owned(),
        settings,
        is_site: true,
        ..Setup::default()
    };
    let fingerprint = Sha256::digest(made.cert.der());
    Ok(Access {
        url: Vec::from_iter(urls).join(","),
        key: Cluster::found(setup, numbers(site, nodes))?
            .key()
            .to_owned(),
        fingerprint: Vec::from_iter(fingerprint.iter().map(|byte| format!("{byte:02x}"))).concat(),
    })
}

/// Starts the clusters, and prints how to use them.
pub(crate) fn start(program: &Path, sites: usize, nodes: usize) -> Result<()> {
    for site in 1..=sites {
        let access = found(program, site, nodes)?;
        let variables = access
            .variables()
            .map(|(name, value)| format!("export {name}={value}\n"));
        println!(
            "site {site}: use it with `. {}`",
            file(site, "env", variables.concat())?
        );
        for (node, url) in numbers(site, nodes).zip(access.url.split(',')) {
            println!(
                "  {}  {url}  log {}",
                network::name(node),
                cluster::log(node).display()
            );
        }
    }
    let second = format!(
        "{}-{}",
        network::door(nodes + 1).ip(),
        network::door(2 * nodes).ip()
    );
    let each = format!("for n in $(seq {nodes}); do ip netns exec n$n nft");
    println!("Cut site 1 from site 2, and heal the cut:");
    println!("  {each} add rule ip faults input ip saddr {second} drop; done");
    println!("  {each} flush chain ip faults input; done");
    Ok(())
}
