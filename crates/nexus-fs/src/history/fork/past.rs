//! Examines a directory at an earlier revision before it is forked. The indexes of roles and of the names
//! that lead into forks describe only the present, so its entries have to be read.

use nexus_api::Rights;
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_service_api::Action;

use super::create::{add_fork_of, is_skipped};
use super::mounts::mounts_of;
use crate::forks::part_of;
use crate::session::Session;
use crate::view::View;
use crate::{keys, path};

/// The number of names read at a time.
const PAGE: usize = 1_000;

pub(super) struct PastTree {
    pub revision: Revision,
    /// The parts that occur in the tree, starting with that of its top directory.
    pub parts: Vec<u64>,
}

impl Session {
    /// Checks that the caller may read all that a directory had at a revision, and finds its parts.
    pub(super) async fn past_tree(&self, from: &str, revision: Revision) -> Result<PastTree> {
        let view = View::latest(&self.zone).as_of(revision);
        let place = self.caller.resolve(&view, from, true).await?;
        self.caller.permit_at(Action::Read, &place).await?;
        let top = place.found()?.ino;
        let mut parts = vec![part_of(top)];
        add_fork_of(view, part_of(top), &mut parts).await?;
        let first_fork = self.zone.first_row(keys::all_parts()).await?;
        let had_forks = first_fork.is_some_and(|row| row.value.revision <= revision);
        let mut rest = Vec::new();
        if had_forks || self.caller.context.principal.rights != Rights::Admin {
            rest.push((place.path.to_string(), place.chain.to_vec(), top));
        }
        while let Some((directory, above, ino)) = rest.pop() {
            let mut pages = view.child_pages(ino, PAGE);
            while let Some(children) = pages.next_page().await? {
                self.caller.check_may_continue()?;
                for child in children {
                    let (ino, part) = (child.dentry.ino, part_of(child.dentry.ino));
                    if !parts.contains(&part) {
                        if is_skipped(view, ino, true).await? {
                            continue;
                        }
                        parts.push(part);
                        add_fork_of(view, part, &mut parts).await?;
                    }
                    let path = path::join(&directory, &child.name);
                    let chain = [&above[..], &[ino]].concat();
                    let permitted = self.caller.permit(Action::Read, &path, &chain).await;
                    permitted.map_err(|error| match error.kind() {
                        Kind::PermissionDenied | Kind::NotFound => Error::denied(
                            "you may not read all that the directory had at that point; fork a \
                             part of it",
                        ),
                        _ => error,
                    })?;
                    rest.extend(child.dentry.is_dir().then_some((path, chain, ino)));
                }
            }
        }
        if !mounts_of(view, top).await?.is_empty() {
            return Err(Error::unsupported(
                "an earlier state can be forked only within one zone, and this directory contains a \
                 zone or a mount; fork a directory inside or beside that",
            ));
        }
        Ok(PastTree { revision, parts })
    }
}
