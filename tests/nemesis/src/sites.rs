//! Starts several separate clusters on one network, for trying federation by hand.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use rcgen::generate_simple_self_signed;
use sha2::{Digest, Sha256};

use crate::cluster::{self, Cluster, Setup};
use crate::{enclosure, network};

/// Starts the clusters, and prints how to use them. The nodes run until this process ends.
pub(crate) fn start(program: &Path, sites: usize, nodes: usize) -> Result<()> {
    for site in 1..=sites {
        let numbers = (site - 1) * nodes + 1..=site * nodes;
        let urls = numbers
            .clone()
            .map(|node| format!("https://{}", network::door(node)));
        let urls = Vec::from_iter(urls);
        // All members of a cluster present one certificate, which an invitation pins.
        let hosts = numbers
            .clone()
            .map(|node| network::door(node).ip().to_string());
        let made = generate_simple_self_signed(Vec::from_iter(hosts))?;
        let file = |name: &str, content: String| -> Result<String> {
            let path = PathBuf::from(enclosure::FOLDER).join(format!("site{site}.{name}"));
            fs::write(&path, content)?;
            Ok(path.display().to_string())
        };
        let settings = vec![
            ("NEXUS_TLS_CERTIFICATE", file("crt", made.cert.pem())?),
            (
                "NEXUS_TLS_KEY",
                file("key", made.signing_key.serialize_pem())?,
            ),
        ];
        let setup = Setup {
            program: program.to_owned(),
            settings,
            ..Setup::default()
        };
        let cluster = Cluster::found(setup, numbers.clone())?;
        let fingerprint = Sha256::digest(made.cert.der());
        let fingerprint =
            Vec::from_iter(fingerprint.iter().map(|byte| format!("{byte:02x}"))).concat();
        let (url, key) = (urls.join(","), cluster.key());
        let variables =
            format!("export NEXUS_URL={url} NEXUS_API_KEY={key} NEXUS_FINGERPRINT={fingerprint}\n");
        println!("site {site}: use it with `. {}`", file("env", variables)?);
        for (node, url) in numbers.zip(urls) {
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
