//! Checks whether a caller may erase the history of a file.

use std::collections::BTreeSet;

use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_service_api::{Action, PrincipalKind};

use super::{Lifetime, all};
use crate::history::authorship::author;
use crate::records::InodeRecord;
use crate::session::Session;
use crate::view::View;
use crate::{keys, path};

/// The origins of the contents that an erasure would destroy.
#[derive(Default)]
pub(super) struct Contributions {
    writers: BTreeSet<String>,
    files: BTreeSet<u64>,
    commits: BTreeSet<Revision>,
}

impl Contributions {
    pub(super) fn add(&mut self, file: u64, states: &[(InodeRecord, Lifetime)]) {
        for (state, (since, _)) in states.iter().filter(|(state, _)| state.size > 0) {
            // The creator's text can live on in later versions after its own were collected.
            self.writers
                .extend([author(state).to_owned(), state.owner.clone()]);
            self.files.insert(file);
            self.commits.insert(*since);
        }
    }
}

impl Session {
    /// Fails if an agent would cause the erasure of content that somebody else wrote.
    pub(super) async fn check_authors(
        &self,
        erased: &Contributions,
        is_bounded: bool,
    ) -> Result<()> {
        let refused = || {
            Error::denied(
                "an agent cannot forget this file, because somebody else wrote one of its \
                 versions or an earlier file at its path; remove it with `rm`, which keeps the \
                 history, or ask a person to forget it",
            )
        };
        let mut causes = BTreeSet::from([self.caller.actor()]);
        // The system erases a file when it expires. Anybody who wrote the file may have caused that,
        // and so may anybody who renamed an expiring file over another.
        if is_bounded && self.context().principal.kind == PrincipalKind::System {
            causes.extend(erased.writers.iter().cloned());
            if erased.files.len() > 1 {
                for commit in &erased.commits {
                    causes.insert(self.zone.committer(*commit).await?.ok_or_else(refused)?);
                }
            }
        }
        for agent in causes.iter().filter_map(|actor| self.zone.agent(actor)) {
            let mut writers = erased.writers.iter();
            if writers.any(|writer| self.zone.agent(writer).as_ref() != Some(&agent)) {
                return Err(refused());
            }
        }
        Ok(())
    }

    /// Fails unless the file has always been below one of `directories`, at a path where the caller
    /// may delete. Every file passes if `directories` is `None`.
    pub(super) async fn check_bounds(
        &self,
        view: View<'_>,
        ino: u64,
        states: &[(InodeRecord, Lifetime)],
        directories: Option<&[String]>,
    ) -> Result<()> {
        let Some(directories) = directories else {
            return Ok(());
        };
        let refused = || {
            Error::denied(
                "this file has not always been one of your memories, so only an \
                 administrator can erase its history; `rm` removes the file and keeps the \
                 history",
            )
        };
        let floor = view.tree.oldest_readable();
        for (state, (since, until)) in states {
            if state.links > 1 {
                return Err(refused());
            }
            // The file's directory may have moved during this state. Check both ends of the state,
            // as far as history reaches, and every revision that a snapshot or fork has pinned.
            let pins = all(view, keys::pins_between(*since, until.next())).await?;
            let moments: BTreeSet<_> = pins
                .iter()
                .map(|pin| keys::pinned_revision(&pin.key))
                .chain([*since, *until].map(|end| end.max(floor)))
                .collect();
            for at in moments {
                // A deleted tree has no path while it is being purged.
                let Some((directory, mut inodes)) = view.as_of(at).path_of(state.parent).await?
                else {
                    continue;
                };
                inodes.push(ino);
                match self
                    .caller
                    .permit(
                        Action::Delete,
                        &path::join(&directory, &state.name),
                        &inodes,
                    )
                    .await
                {
                    Ok(())
                        if directories
                            .iter()
                            .any(|allowed| path::is_within(&directory, allowed)) => {}
                    Err(error) if error.kind() != Kind::PermissionDenied => return Err(error),
                    _ => return Err(refused()),
                }
            }
        }
        Ok(())
    }
}
