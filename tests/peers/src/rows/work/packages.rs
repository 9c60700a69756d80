//! The rows that install the dependencies of a project from a cache on the local disk.

use std::path::Path;

use anyhow::{Context, Result};

use crate::process::output;
use crate::projects::{NPM, Project, UV};
use crate::rounds::timed;
use crate::rows::mounts::Row;
use crate::site::Site;
use crate::volume::Volume;

/// Compares every installed file with the hash that its wheel recorded.
const CHECK_HASHES: &str = "
import base64, hashlib, importlib.metadata
files = [file for one in importlib.metadata.distributions() for file in one.files if file.hash]
assert files, 'nothing is installed'
for file in files:
    digest = hashlib.new(file.hash.mode, file.read_binary()).digest()
    assert base64.urlsafe_b64encode(digest).decode().rstrip('=') == file.hash.value, file
";

pub(super) fn npm(site: &Site) -> Row<'_> {
    let checks: &[&[&str]] = &[
        &["ls", "--all"],
        &[
            "exec",
            "--",
            "eslint",
            "--no-config-lookup",
            "node_modules/express/index.js",
        ],
    ];
    let run = move |volume: &Volume<'_>| {
        volume.mounted(|root| install(site, &NPM, &root.join("npm"), checks))
    };
    (
        "npm install of eslint and express".to_owned(),
        Box::new(run),
    )
}

pub(super) fn uv(site: &Site) -> Row<'_> {
    let checks: &[&[&str]] = &[
        &["sync", "--frozen", "--check"],
        &["run", "--no-sync", "python", "-B", "-c", CHECK_HASHES],
    ];
    let run = move |volume: &Volume<'_>| {
        volume.mounted(|root| install(site, &UV, &root.join("uv"), checks))
    };
    (
        "uv sync of httpx, networkx, pytest and rich".to_owned(),
        Box::new(run),
    )
}

/// Times the installation, and then runs the package manager with each of `checks`.
fn install(site: &Site, project: &Project, folder: &Path, checks: &[&[&str]]) -> Result<f64> {
    project.create(folder)?;
    let seconds = timed(|| project.install(site, folder))?;
    for check in checks {
        output(project.offline(site, folder).args(*check)).context("the installation is wrong")?;
    }
    Ok(seconds)
}
