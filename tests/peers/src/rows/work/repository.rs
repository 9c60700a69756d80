//! The rows that work on a real repository: a clone, a switch, and unpacking its source archive.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::options::Work;
use crate::process::{output, pause};
use crate::rounds::timed;
use crate::rows::git::{git, status};
use crate::rows::mounts::Row;
use crate::site::Site;
use crate::volume::Volume;

/// The number of commits that the switch goes back.
const DISTANCE: usize = 100;
const CHECKOUT: &str = "checkout";

/// A bare copy of the history of `--repository`'s `HEAD`, in one pack as a server would have it.
pub(super) struct Repository<'site> {
    site: &'site Site,
    bare: PathBuf,
    folder: TempDir,
}

impl<'site> Repository<'site> {
    pub(super) fn copy(site: &'site Site) -> Result<Self> {
        let (folder, original) = (site.scratch()?, &site.options.repository);
        let bundle = folder.path().join("bundle").display().to_string();
        let bare = folder.path().join("bare");
        fs::create_dir(&bare)?;
        git(
            site,
            &bare,
            &["init", "-q", "--bare", "--initial-branch=main"],
        )?;
        git(site, original, &["bundle", "create", "-q", &bundle, "HEAD"])
            .and_then(|_| git(site, &bare, &["fetch", "-q", &bundle, "HEAD:main"]))
            .with_context(|| {
                let original = original.display();
                format!("could not copy {original}; name a full git checkout with --repository")
            })?;
        Ok(Self { site, bare, folder })
    }

    pub(super) fn clone_row(&self) -> Result<Row<'_>> {
        let what = format!("git clone of {}", self.describe()?);
        Ok((
            what,
            Box::new(|volume| volume.mounted(|root| self.clone_into(root))),
        ))
    }

    pub(super) fn switch_row(&self) -> Result<Row<'_>> {
        let distance = self.site.options.shrunk(DISTANCE);
        let target = self.git(&["rev-parse", "--verify", &format!("HEAD~{distance}")]);
        let target = target.with_context(|| {
            format!("the row switch needs {distance} earlier commits; go back less with --shrink")
        })?;
        let changed = self.git(&["diff", "--name-only", "--no-renames", &target, "HEAD"])?;
        let changed = changed.lines().count();
        let what = format!("git switch across {distance} commits and {changed} files");
        Ok((what, Box::new(move |volume| self.switch(volume, &target))))
    }

    pub(super) fn unpack_row(&self) -> Result<Row<'_>> {
        let archive = self.folder.path().join("source.tar").display().to_string();
        self.git(&["archive", "--output", &archive, "HEAD"])?;
        let unpack = move |root: &Path| {
            let folder = root.join("unpacked");
            fs::create_dir(&folder)?;
            let tar = |verb| {
                let mut tar = self.site.command("tar");
                output(tar.args([verb, "--file", &archive]).current_dir(&folder))
            };
            let seconds = timed(|| tar("--extract"))?;
            tar("--compare").context("the unpacked files differ from the archive")?;
            Ok(seconds)
        };
        let what = format!("tar --extract of {}", self.describe()?);
        Ok((what, Box::new(move |volume| volume.mounted(&unpack))))
    }

    fn clone_into(&self, root: &Path) -> Result<f64> {
        let checkout = root.join(CHECKOUT);
        let to = checkout.display().to_string();
        let seconds =
            timed(|| self.git(&["clone", "-q", "--no-hardlinks", "--template=", ".", &to]))?;
        // git reads every file again that was written in the same second as its index. This status
        // writes the index in a later second, so that a faster clone does not make a slower switch.
        pause(Duration::from_millis(1100));
        status(self.site, &checkout)?;
        Ok(seconds)
    }

    fn switch(&self, volume: &Volume<'_>, target: &str) -> Result<f64> {
        if !self.site.options.rows().contains(&Work::Clone) {
            volume.mounted(|root| self.clone_into(root))?;
        }
        volume.mounted(|root| {
            let checkout = root.join(CHECKOUT);
            let git = |arguments: &[&str]| git(self.site, &checkout, arguments);
            let seconds = timed(|| git(&["switch", "-q", "--detach", target]))?;
            let head = git(&["rev-parse", "HEAD"])?;
            ensure!(head.trim() == target, "HEAD is {head}, instead of {target}");
            status(self.site, &checkout)?;
            Ok(seconds)
        })
    }

    /// Names the commit and its size, because both change as the repository grows.
    fn describe(&self) -> Result<String> {
        let files = self.git(&["ls-tree", "-r", "HEAD"])?.lines().count();
        let commit = self.git(&["rev-parse", "--short", "HEAD"])?;
        Ok(format!("{files} files (commit {commit})"))
    }

    fn git(&self, arguments: &[&str]) -> Result<String> {
        Ok(git(self.site, &self.bare, arguments)?.trim().to_owned())
    }
}
