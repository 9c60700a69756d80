//! Guards the roles of a mounted zone, which a local run can neither read nor copy.

use std::path::Path;

use nexus_fuse_engine::MountTable;
use nexus_kernel::Result;

use crate::failure::Context;
use crate::file_state::{FileState, is_directory};
use crate::files::real;
use crate::git;
use crate::paths::{and_more, parent};
use crate::run::Run;
use crate::stage::Change;

/// Returns whether a directory is missing from a zone, where it may have been restricted. Git's own have no roles.
pub(super) fn may_have_had_roles(directory: &Path) -> Result<bool> {
    let found = real::metadata(directory).could_not("inspect a directory", directory)?;
    Ok(found.is_none()
        && git::directory_of(directory).is_none()
        && MountTable::read()?.zone_around(directory).is_some())
}

impl Run {
    /// Warns if steps remove a directory of a zone, or a file that may reappear in another directory.
    pub(super) fn warn_of_roles(&self, steps: &[Change]) -> Result<Option<String>> {
        let steps = || {
            steps
                .iter()
                .filter(|it| git::directory_of(&it.path).is_none())
        };
        let mut removals = steps().filter(|it| it.to.is_none()).peekable();
        if removals.peek().is_none() {
            return Ok(None);
        }
        let written = steps().filter(|it| it.to.as_ref().is_some_and(FileState::is_file));
        let mut destinations = Vec::from_iter(written.map(|it| parent(&it.path)));
        destinations.dedup();
        let mounts = MountTable::read()?;
        let risky = removals.find(|step| {
            let is_elsewhere = |it: &&Path| *it != parent(&step.path);
            (is_directory(step.from.as_ref()) || destinations.iter().any(is_elsewhere))
                && mounts.zone_around(&step.path).is_some()
        });
        Ok(risky.map(|step| {
            format!(
                "warning: the run has moved or removed {} in a mount, where it cannot check roles. A moved file gets \
                 those of its new directory, and a removed directory loses its own; `nexus who` shows them",
                self.shown(&step.path)
            )
        }))
    }

    /// Explains the removals that [`take`](super::steps::take) has returned.
    pub(super) fn note_refused(&self, removals: &[Change]) -> Option<String> {
        let shown = self.shown(&removals.first()?.path);
        let more = and_more(removals.len() - 1);
        Some(format!(
            "{shown} was emptied but stays{more}, because it is a restricted directory or a mount point; remove it with \
             `nexus rm`, or unmount it"
        ))
    }
}
