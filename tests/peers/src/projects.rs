//! The projects whose pinned dependencies npm and uv install, and the caches that they install from.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::process::output;
use crate::site::Site;

pub(crate) struct Project {
    /// The package manager.
    tool: &'static str,
    /// The names and contents of the manifest and the lock file.
    files: [(&'static str, &'static str); 2],
    /// The arguments that install what the lock file lists.
    install: &'static [&'static str],
    /// The environment variable that names the cache.
    cache_variable: &'static str,
    settings: &'static [(&'static str, &'static str)],
}

pub(crate) const NPM: Project = Project {
    tool: "npm",
    files: [
        ("package.json", include_str!("../projects/npm/package.json")),
        (
            "package-lock.json",
            include_str!("../projects/npm/package-lock.json"),
        ),
    ],
    install: &["install", "--no-audit", "--no-fund", "--ignore-scripts"],
    cache_variable: "npm_config_cache",
    settings: &[("npm_config_update_notifier", "false")],
};

pub(crate) const UV: Project = Project {
    tool: "uv",
    files: [
        (
            "pyproject.toml",
            include_str!("../projects/uv/pyproject.toml"),
        ),
        ("uv.lock", include_str!("../projects/uv/uv.lock")),
    ],
    install: &["sync", "--frozen"],
    cache_variable: "UV_CACHE_DIR",
    settings: &[
        // The cache is on another filesystem than any mount.
        ("UV_LINK_MODE", "copy"),
        ("UV_NO_CONFIG", "1"),
        ("UV_PYTHON_DOWNLOADS", "never"),
    ],
};

impl Project {
    /// Downloads the packages, unless the cache has them. This needs the network.
    pub(crate) fn fill_cache(&self, site: &Site) -> Result<()> {
        let (cache, (_, lock)) = (self.cache(site), self.files[1]);
        let receipt = cache.with_extension("installed");
        if cache.exists() && fs::read_to_string(&receipt).is_ok_and(|filled| filled == lock) {
            return Ok(());
        }
        let (tool, shown) = (self.tool, cache.display());
        eprintln!("downloading the packages for {tool} into {shown}");
        let scratch = site.scratch()?;
        let folder = scratch.path().join(tool);
        self.create(&folder)?;
        // Unlike the measured commands, this one has the user's proxies and certificates.
        let mut command = Command::new(site.environment().join("bin").join(tool));
        self.configure(site, &mut command, &folder);
        output(command.args(self.install)).with_context(|| {
            format!("could not fill the cache of {tool}; check that its registry is reachable")
        })?;
        fs::write(receipt, lock).with_context(|| format!("could not write beside {shown}"))
    }

    /// Creates `folder` with the manifest and the lock file.
    pub(crate) fn create(&self, folder: &Path) -> Result<()> {
        fs::create_dir(folder)?;
        for (name, text) in self.files {
            fs::write(folder.join(name), text)?;
        }
        Ok(())
    }

    /// Installs the dependencies of the project in `folder` from the cache.
    pub(crate) fn install(&self, site: &Site, folder: &Path) -> Result<String> {
        output(self.offline(site, folder).args(self.install))
    }

    /// Builds a command of the package manager that works in `folder` without the network.
    pub(crate) fn offline(&self, site: &Site, folder: &Path) -> Command {
        let mut command = site.installed(self.tool);
        self.configure(site, &mut command, folder);
        command.arg("--offline");
        command
    }

    fn configure(&self, site: &Site, command: &mut Command, folder: &Path) {
        // Both tools look for their interpreter on the PATH.
        let mut path = OsString::from(site.environment().join("bin"));
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        command
            .env("PATH", path)
            .envs(self.settings.iter().copied());
        command.env(self.cache_variable, self.cache(site));
        command.current_dir(folder);
    }

    fn cache(&self, site: &Site) -> PathBuf {
        site.options
            .folder
            .join(format!("peers-{}-cache", self.tool))
    }
}
