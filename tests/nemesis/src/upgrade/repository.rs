//! A git repository in the eventual zone. Git works on a copy that `nexus cp` makes.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result};

use super::site::Site;
use crate::enclosure::FOLDER;
use crate::shell::output;

pub(super) const PATH: &str = "/team/repository";

pub(super) fn create(site: &Site) -> Result<()> {
    site.run(&format!("mkdir {PATH}"))?;
    download(site)?;
    git("init --template=")?;
    upload(site)
}

/// Commits a new file, and returns the log.
pub(super) fn commit(site: &Site, file: &str) -> Result<String> {
    download(site)?;
    fs::write(format!("{}/{file}", copy()), file)?;
    git(&format!("add {file}"))?;
    git(&format!("commit --message {file}"))?;
    upload(site)?;
    git("log --oneline")
}

/// Returns the log, and fails unless the repository is sound and its index matches its last commit.
pub(super) fn check(site: &Site) -> Result<String> {
    download(site)?;
    let log = git("fsck --strict")
        .and_then(|_| git("diff --cached --quiet"))
        .and_then(|_| git("log --oneline"));
    log.with_context(|| format!("the repository at {} is damaged", site.name))
}

fn copy() -> String {
    format!("{FOLDER}/repository")
}

fn download(site: &Site) -> Result<()> {
    if fs::exists(copy())? {
        fs::remove_dir_all(copy())?;
    }
    site.run(&format!("cp -r nx:{PATH} {}", copy())).map(drop)
}

fn upload(site: &Site) -> Result<()> {
    site.run(&format!("cp -r {} nx:{PATH}", copy())).map(drop)
}

fn git(line: &str) -> Result<String> {
    let mut command = Command::new("git");
    command.current_dir(copy()).env_clear();
    command.envs(std::env::var_os("PATH").map(|folders| ("PATH", folders)));
    command.env("GIT_CONFIG_NOSYSTEM", "1");
    // Maintenance would run in the background, during the upload.
    for setting in [
        "user.name=Ann",
        "user.email=ann@example.com",
        "maintenance.auto=false",
    ] {
        command.args(["-c", setting]);
    }
    output(command.args(line.split(' ')))
}
