//! The git worktrees that a run adds, as agents do for `--worktree`. All of their files are new to the stage, so a
//! review compares them with the commit that the worktree started from.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
use sha1::{Digest, Sha1};

use super::layout::Checkout;
use super::scratch::{Git, Scratch, as_text};
use crate::failure::Context;
use crate::file_state::{Body, FileState};
use crate::paths::{parent, resolved};
use crate::run::{Run, Selection};
use crate::sandbox::layout::PRIVATE;
use crate::stage::Change;

const SYMLINK: u32 = 0o120_000;

impl Git {
    /// Returns the mode and the object of each file of a commit, by its path below `top`.
    pub(super) fn files(
        &self,
        commit: &str,
        top: &Path,
    ) -> Result<BTreeMap<PathBuf, (u32, String)>> {
        let parse = |line: &[u8]| {
            let (about, path) = line.split_at(line.iter().position(|byte| *byte == b'\t')?);
            let about = as_text(about);
            let (mode, object) = about.split_once(" blob ")?;
            Some((
                top.join(OsStr::from_bytes(&path[1..])),
                (u32::from_str_radix(mode, 8).ok()?, object.to_owned()),
            ))
        };
        let listed = self.bytes(&["ls-tree", "-r", "-z", "--full-tree", commit], b"")?;
        Ok(listed.split(|byte| *byte == 0).filter_map(parse).collect())
    }

    /// Returns whether a missing file may just not be checked out.
    pub(super) fn is_sparse(&self) -> bool {
        self.directory.join("info/sparse-checkout").exists()
            || !self.directory.join("index").exists()
    }
}

impl Run {
    /// Returns the worktrees that the run has added to pinned repositories, each with its repository.
    pub(crate) fn new_worktrees(&self) -> Vec<(&Path, Checkout)> {
        let mut added = self.added_worktrees();
        added.retain(|(_, it)| {
            self.state
                .stage
                .get(&it.work_tree.join(".git"))
                .is_some_and(|link| link.before.is_none())
        });
        added
    }

    /// Describes each worktree that the run has added in its private folders.
    pub(crate) fn temporary_worktrees(&self) -> Vec<String> {
        let tops = self
            .added_worktrees()
            .into_iter()
            .map(|(_, it)| it.work_tree);
        let is_private = |top: &PathBuf| {
            PRIVATE.iter().any(|(place, own)| {
                top.strip_prefix(place)
                    .is_ok_and(|rest| self.folder.join(own).join(rest).join(".git").exists())
            })
        };
        tops.filter(is_private).map(|top| format!(
            "what is uncommitted in the git worktree {}, whose folder is never kept; commit it in `nexus run shell {}`",
            self.shown(&top), self.name
        )).collect()
    }

    fn added_worktrees(&self) -> Vec<(&Path, Checkout)> {
        let stage = &self.state.stage;
        let new = |path: &Path| {
            stage
                .get(path)
                .filter(|it| it.before.is_none())?
                .now
                .as_ref()
        };
        let mut found = Vec::new();
        for (repository, _) in stage.pins() {
            let checkout = |name: &OsStr| {
                let git_dir = Path::new("worktrees").join(name);
                let pointer = repository.join(&git_dir).join("gitdir");
                let link = self.contents.text_of(&pointer, new(&pointer)?).ok()??;
                let link = resolved(&parent(&pointer).join(link.trim_end()));
                let work_tree = parent(&link).to_owned();
                let is_apart = !self.state.project.starts_with(&work_tree);
                is_apart.then(|| {
                    (
                        repository,
                        Checkout {
                            git_dir,
                            work_tree,
                            position: String::new(),
                        },
                    )
                })
            };
            found.extend(
                stage
                    .children(&repository.join("worktrees"))
                    .filter_map(checkout),
            );
        }
        found
    }

    /// Returns the new worktrees, and the other linked worktrees of the project's repository.
    pub(crate) fn other_worktrees(&self) -> Vec<PathBuf> {
        let is_project = |it: &Checkout| it.work_tree == self.state.project;
        let own = self
            .state
            .stage
            .pins()
            .filter(|(_, pin)| pin.checkouts.iter().any(is_project));
        let old = own
            .flat_map(|(_, pin)| pin.checkouts.clone())
            .filter(|it| !self.state.project.starts_with(&it.work_tree));
        old.chain(self.new_worktrees().into_iter().map(|it| it.1))
            .map(|it| it.work_tree)
            .collect()
    }

    /// Refuses a part of a new worktree, which has no real files to go with.
    pub(crate) fn check_whole_worktrees(&self, selection: &Selection) -> Result<()> {
        let mut tops = self.new_worktrees().into_iter().map(|(_, it)| it.work_tree);
        match tops.find(|top| selection.leads_through(top) && !selection.has(top)) {
            None => Ok(()),
            Some(top) => Err(Error::invalid(format!(
                "a git worktree that the run created is kept or dropped as a whole; `nexus run keep {} --branch` puts its work on a branch",
                self.name
            )).with("worktree", self.shown(&top))),
        }
    }

    /// Replaces the creation of each new worktree by what the run changed in it. The changes stay sorted by path.
    pub(crate) fn without_checked_out_files(&self, mut changes: Vec<Change>) -> Vec<Change> {
        for (repository, checkout) in self.new_worktrees() {
            let (top, link) = (&checkout.work_tree, checkout.work_tree.join(".git"));
            let created = changes
                .iter()
                .find(|it| it.path == link && it.from.is_none());
            // In such a place, even unchanged files take effect.
            let is_code = self
                .settings()
                .is_ok_and(|it| it.code(top).is_some() || it.has_roles_below(top));
            // If git fails, every file is shown as new.
            if let Some(like) = created.filter(|_| !is_code).and_then(|it| it.to.as_ref())
                && let Ok(work) = self.work_in(repository, &checkout, like)
            {
                changes.retain(|it| !it.path.starts_with(top) && !top.starts_with(&it.path));
                changes.extend(work);
                changes.sort_by(|a, b| a.path.cmp(&b.path));
            }
        }
        changes
    }

    /// `like` gives the owners of the committed files.
    fn work_in(
        &self,
        repository: &Path,
        checkout: &Checkout,
        like: &FileState,
    ) -> Result<Vec<Change>> {
        let (scratch, top) = (Scratch::new(self, repository)?, &checkout.work_tree);
        let known = scratch
            .copy("pinned", &self.pinned_state(repository))?
            .tips()?;
        let git = scratch
            .copy("own", &self.own_state(repository))?
            .checkout(&checkout.git_dir);
        let git = git.ok_or_else(|| Error::not_found("the worktree has no HEAD"))?;
        let head = Vec::from_iter(git.head()?.commit);
        let new = git.walk(&["--boundary", "--first-parent"], &head, &known)?;
        let start = match new.is_empty() {
            true => head.first().map(String::as_str),
            false => new.lines().find_map(|line| line.strip_prefix('-')),
        };
        let mut committed = start
            .map(|it| git.files(it, top))
            .transpose()?
            .unwrap_or_default();
        let old = |(mode, object): (u32, String)| -> Result<FileState> {
            let bytes = git.bytes(&["cat-file", "blob", &object], b"")?;
            if mode == SYMLINK {
                return Ok(FileState {
                    mode: 0o777,
                    ..like.with(Body::Link(OsStr::from_bytes(&bytes).into()))
                });
            }
            let content = self
                .contents
                .create_by(|file| file.write_all(&bytes))
                .could_not("restore a file from git", top)?;
            Ok(FileState {
                mode: like.mode | mode & 0o111 & like.mode >> 2,
                ..like.with(Body::Staged(content))
            })
        };
        let mut work = Vec::new();
        for mut change in self
            .state
            .stage
            .below(top)
            .map(|(path, it)| it.change_at(path))
            .filter(Change::is_of_file)
        {
            if let (Some(blob), None, Some(now)) =
                (committed.remove(&change.path), &change.from, &change.to)
            {
                if now.git_mode() == Some(blob.0)
                    && self.object_of(now).is_ok_and(|it| it == blob.1)
                {
                    continue;
                }
                change.from = Some(old(blob)?);
            }
            work.push(change);
        }
        for (path, blob) in committed
            .into_iter()
            .filter(|it| !git.is_sparse() && !it.0.exists())
        {
            work.push(Change {
                path,
                from: Some(old(blob)?),
                to: None,
            });
        }
        Ok(work)
    }

    /// Returns the name that a staged file has in a SHA-1 repository, which saves reading it from git.
    fn object_of(&self, state: &FileState) -> io::Result<String> {
        let mut file = self
            .contents
            .open(state.content().ok_or(io::ErrorKind::NotFound)?)?;
        let (mut hash, mut buffer) = (
            Sha1::new_with_prefix(format!("blob {}\0", file.metadata()?.len())),
            [0; 16 << 10],
        );
        while let length @ 1.. = file.read(&mut buffer)? {
            hash.update(&buffer[..length]);
        }
        Ok(hash
            .finalize()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect())
    }
}
