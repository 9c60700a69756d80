//! Pins the git repositories that a command changes, and keeps the view of them consistent while git
//! is used outside the run.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};

use nexus_kernel::Kind;

use super::View;
use crate::git::layout::{self, Repository};
use crate::journal::Record;
use crate::paths::parent;

/// What the view remembers to avoid looking at the same things again.
#[derive(Default)]
pub(super) struct Repositories {
    /// The directories whose repository, if they have one, is pinned.
    checked: HashSet<PathBuf>,
    /// For each working tree, the real position whose changes are already hidden.
    hidden: HashMap<PathBuf, String>,
}

impl View {
    /// Pins the repository that a path belongs to. Call it before the path is changed.
    pub(super) fn pin_repository_of(&mut self, path: &Path) -> io::Result<()> {
        let unchecked = parent(path).ancestors().take_while(|above| {
            !self.repositories.checked.contains(*above) && !self.run.places.home.starts_with(above)
        });
        let mut checked = Vec::new();
        for directory in unchecked.collect::<Vec<_>>() {
            checked.push(directory.to_owned());
            if self.shows_real(directory)
                && let Some(repository) = Repository::at(directory)
            {
                self.run.pin(&repository)?;
                break;
            }
        }
        self.repositories.checked.extend(checked);
        Ok(())
    }

    /// Hides the files that commits and checkouts outside the run have changed since the last call.
    pub(crate) fn hide_outside_commits(&mut self) -> io::Result<()> {
        let mut moved = Vec::new();
        for (repository, pin) in self.run.state.stage.pins() {
            for checkout in &pin.checkouts {
                let (top, position) = (
                    &checkout.work_tree,
                    layout::position(repository, &checkout.git_dir),
                );
                if position
                    != *self
                        .repositories
                        .hidden
                        .get(top)
                        .unwrap_or(&checkout.position)
                {
                    moved.push((
                        top.clone(),
                        position,
                        self.run.hide_outside_commits(repository, pin, checkout),
                    ));
                }
            }
        }
        for (top, position, sets) in moved {
            match sets {
                Ok(sets) if sets.is_empty() => {}
                Ok(sets) => {
                    self.detach(&sets);
                    self.run.append(Record::Pinned { sets })?;
                }
                // Git was changing the real repository, so the next call tries again.
                Err(error) if error.kind() == Kind::Conflict => continue,
                Err(error) => self.run.notice(format!(
                    "git in the run may show commits from outside it as changes in {}: {error}",
                    self.run.shown(&top)
                ))?,
            }
            self.repositories.hidden.insert(top, position);
        }
        Ok(())
    }
}
