//! Measures git clone into a mount, and the first git status and git grep after mounting again.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::mounts::{ALL, Comparison};
use crate::process::{output, pause};
use crate::report::{Report, Unit};
use crate::rounds::timed;
use crate::site::Site;

const FILES: usize = 2000;
const FILES_PER_DIRECTORY: usize = 20;

pub(super) fn measure(site: &Site, report: &mut Report) -> Result<()> {
    for comparison in Comparison::all(site) {
        let (files, source) = (comparison.scaled(FILES), site.scratch()?);
        let source = source.path();
        generate(site, source, files).context("could not generate a repository")?;
        let figures = [
            format!("git clone of {files} files"),
            format!("first git status of {files} files on a fresh mount"),
            format!("first git grep in {files} files on a fresh mount"),
        ];
        comparison.run(report, ALL, (figures, Unit::Seconds), |volume| {
            let clone = volume.mounted(|root| {
                let to = root.join("clone").display().to_string();
                let clone = ["clone", "-q", "--no-hardlinks", "--template=", ".", &to];
                let seconds = timed(|| git(site, source, &clone))?;
                // git reads every file again that was written in the same second as its index. A
                // faster clone has more of those, so write the index once more.
                pause(Duration::from_millis(1100));
                status(site, Path::new(&to))?;
                Ok(seconds)
            })?;
            let status = volume.mounted(|root| timed(|| status(site, &root.join("clone"))))?;
            let grep = ["grep", "--count", "function_0_0"];
            let grep = volume.mounted(|root| timed(|| git(site, &root.join("clone"), &grep)))?;
            Ok([clone, status, grep])
        })?;
    }
    Ok(())
}

pub(super) fn status(site: &Site, clone: &Path) -> Result<()> {
    let changes = git(site, clone, &["status", "--porcelain"])?;
    ensure!(
        changes.is_empty(),
        "the checkout differs from its commit:\n{changes}"
    );
    Ok(())
}

/// Creates a repository with one commit in one pack. Its files look like programs of 1 to 9 KiB.
fn generate(site: &Site, folder: &Path, files: usize) -> Result<()> {
    for file in 0..files {
        let directory = folder.join(format!("part{}", file / FILES_PER_DIRECTORY));
        fs::create_dir_all(&directory)?;
        let line = |line| format!("int function_{file}_{line}(int x) {{ return x * {line}; }}\n");
        let text: String = (0..20 + file * 37 % 160).map(line).collect();
        fs::write(directory.join(format!("source{file}.c")), text)?;
    }
    for arguments in [
        &["init", "-q"][..],
        &["add", "."],
        &["commit", "-q", "-m", "Add the sources"],
        &["repack", "-adq"],
    ] {
        git(site, folder, arguments)?;
    }
    Ok(())
}

pub(super) fn git(site: &Site, folder: &Path, arguments: &[&str]) -> Result<String> {
    let mut command = site.command("git");
    command.env("GIT_CONFIG_NOSYSTEM", "1");
    // If a repository is missing, git must not find the checkout that contains the scratch folder.
    command.envs(folder.parent().map(|top| ("GIT_CEILING_DIRECTORIES", top)));
    for setting in [
        "user.name=Bench",
        "user.email=bench@localhost",
        "maintenance.auto=false",
        "safe.directory=*",
    ] {
        command.args(["-c", setting]);
    }
    output(command.arg("-C").arg(folder).args(arguments))
}
