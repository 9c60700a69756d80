//! Finds the programs of the servers, and installs MinIO and Syncthing if they are missing.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::shell::output;

const MINIO_PACKAGE: &str = "minio-server=2025.01.20.14.49.07";
const SYNCTHING_PACKAGE: &str = "syncthing=2.0.15";

pub(crate) struct Programs {
    /// The folder that contains `initdb`, `postgres` and `psql`.
    pub(crate) postgres: PathBuf,
    pub(crate) minio: PathBuf,
    pub(crate) redis: PathBuf,
}

impl Programs {
    /// The first call must be made outside the namespaces, where conda-forge is reachable.
    pub(crate) fn find(minio: Option<&Path>) -> Result<Self> {
        let postgres = postgres().context("--mode needs PostgreSQL; run `cargo xtask setup`")?;
        let redis = on_path("valkey-server").or_else(|| on_path("redis-server"));
        let redis = redis.context("--mode needs Redis or Valkey; run `cargo xtask setup`")?;
        let minio = minio.map_or_else(install_minio, |path| Ok(path.to_owned()))?;
        let found = minio.canonicalize();
        Ok(Self {
            postgres,
            minio: found.with_context(|| format!("could not find {}", minio.display()))?,
            redis,
        })
    }
}

fn on_path(name: &str) -> Option<PathBuf> {
    let folders = std::env::var_os("PATH")?;
    let mut paths = std::env::split_paths(&folders).map(|folder| folder.join(name));
    paths.find(|path| path.exists())
}

fn postgres() -> Option<PathBuf> {
    // Debian keeps the server's programs off the `PATH`, in one folder for each version.
    let initdb = on_path("initdb").or_else(|| {
        let versions = std::fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
        let paths = versions.map(|version| version.path().join("bin/initdb"));
        paths.filter(|path| path.exists()).max()
    })?;
    Some(initdb.canonicalize().ok()?.parent()?.to_owned())
}

fn install_minio() -> Result<PathBuf> {
    install("minio", MINIO_PACKAGE).context(
        "could not install MinIO; put micromamba on the PATH, or name the program with --minio",
    )
}

/// The first call must be made outside the namespaces, where conda-forge is reachable.
pub(crate) fn syncthing() -> Result<PathBuf> {
    install("syncthing", SYNCTHING_PACKAGE).context(
        "could not install Syncthing; put micromamba on the PATH, or choose other parts with --only",
    )
}

/// Returns the path of a program, and installs its package into `.tools` if it is missing.
fn install(name: &str, package: &str) -> Result<PathBuf> {
    let folder = std::path::absolute(format!(".tools/{name}"))?;
    let program = folder.join("bin").join(name);
    if !program.exists() {
        eprintln!("installing {package} into .tools/{name}");
        let mut create = Command::new("micromamba");
        create.args(["create", "--quiet", "--yes", "--override-channels"]);
        create.args(["--channel", "conda-forge", "--prefix"]);
        output(create.arg(folder).arg(package))?;
    }
    Ok(program)
}
