//! The `known_nodes` file, which records how each TLS node was verified on first use. A line is
//! `HOST:PORT FINGERPRINT` for a pinned certificate, or `HOST:PORT system` for a node whose
//! certificate was signed by a trusted authority and must be so on every later connection.

use std::path::Path;

use nexus_client::{Error, Result, Trust};

use crate::report::warn;
use crate::user_files;

const FILE: &str = "known_nodes";
const SYSTEM: &str = "system";

/// Returns the `HOST:PORT` of an `https://` URL. A list of URLs is identified by its first URL.
pub(crate) fn name(url: &str) -> Option<String> {
    let url = url.split(',').next()?;
    let uri: http::Uri = url.parse().ok().filter(|_| url.starts_with("https://"))?;
    let port = uri.port_u16().unwrap_or(443);
    Some(format!("{}:{port}", uri.host()?.to_ascii_lowercase()))
}

/// Returns the rule for verifying the node at `url`. On first use, fetches the node's certificate
/// and records the result.
pub(crate) async fn trust(url: &str) -> Result<Trust> {
    let Some(node) = name(url) else {
        return Ok(Trust::System);
    };
    if let Some(known) = known(&node)? {
        return Ok(known);
    }
    let met = Trust::at_first_use(url).await?;
    let stored = store(&node, met);
    if let Trust::Pinned(fingerprint) = met {
        // Without a stored fingerprint, every connection would trust any certificate.
        stored.map_err(|error| error.with("hint", "or give --fingerprint each time"))?;
        warn(&format!(
            "first connection to {node}; its certificate fingerprint {fingerprint} has \
             been saved; compare it with the fingerprint that the node printed"
        ));
    }
    Ok(met)
}

/// Stores a fingerprint that the user gave and the node matched. Errors are ignored, because the
/// user can give the fingerprint again.
pub(crate) fn remember(url: &str, trust: Trust) {
    if let Some(node) = name(url)
        && known(&node).is_ok_and(|known| known != Some(trust))
    {
        let _ = store(&node, trust);
    }
}

/// Returns the hint for a rejected certificate.
pub(crate) fn advice() -> String {
    let file = user_files::path(FILE).unwrap_or_else(|| FILE.into());
    format!(
        "confirm the node's fingerprint, then pass it with --fingerprint or \
         NEXUS_FINGERPRINT to save it; to treat the node as new, delete its line in {}",
        file.display()
    )
}

pub(crate) fn shown(trust: Trust) -> String {
    match trust {
        Trust::Pinned(fingerprint) => fingerprint.to_string(),
        _ => SYSTEM.to_owned(),
    }
}

fn known(node: &str) -> Result<Option<Trust>> {
    let Some(file) = user_files::path(FILE) else {
        return Ok(None);
    };
    match text(&file)?.lines().find_map(|line| entry_for(node, line)) {
        None => Ok(None),
        Some(SYSTEM) => Ok(Some(Trust::System)),
        Some(said) => {
            let wrong = |error: Error| error.with("file", file.display()).with("node", node);
            Ok(Some(Trust::Pinned(said.parse().map_err(wrong)?)))
        }
    }
}

fn store(node: &str, trust: Trust) -> Result<()> {
    let changed = user_files::change(FILE, |file| {
        let (old, own) = (text(file)?, format!("{node} {}\n", shown(trust)));
        let others = old.lines().filter(|line| entry_for(node, line).is_none());
        Ok(others.chain([&*own]).collect::<Vec<_>>().join("\n"))
    });
    changed.map(drop)
}

fn text(file: &Path) -> Result<String> {
    Ok(user_files::read(file)?.unwrap_or_default().0)
}

fn entry_for<'a>(node: &str, line: &'a str) -> Option<&'a str> {
    let mut words = line.split_whitespace();
    (words.next()? == node).then(|| words.next().unwrap_or_default())
}
