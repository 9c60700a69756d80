//! Warnings that a move, a copy, a fork, a hard link or a public link makes files readable by more people.

use std::collections::BTreeSet;

use nexus_api::{Role, Sharing};
use nexus_kernel::Result;
use nexus_relations::Access;
use nexus_service_api::{Context, Place, Target};

use super::names::ALL;
use super::shares::Shares;

/// The maximum number of directories that one response warns about by name.
const NAMED_MAX: usize = 10;

impl Shares {
    /// See [`Authorizer::warn_of_new_readers`](nexus_service_api::Authorizer::warn_of_new_readers).
    pub(super) async fn new_readers(
        &self,
        from: Target<'_>,
        to: Target<'_>,
        is_directory: bool,
    ) -> Result<Vec<String>> {
        let has_no_roles = self.relation_store.index()?.engine().is_empty();
        if has_no_roles && self.links_to(to.path).is_empty()
            || self.run_forks_on(to.inodes).await?.is_some()
        {
            return Ok(Vec::new());
        }
        let fork = self.run_forks_on(from.inodes).await?;
        // The directories in a moved directory keep their roles, unless those came from a run fork's origin.
        let keeps_roles = fork.is_none() && from.inodes.last() == to.inodes.last();
        let originals = fork.map_or_else(|| from.inodes.to_vec(), |fork| fork.originals);
        let mut sources = vec![(from.path.to_owned(), originals)];
        if is_directory && !keeps_roles {
            let below = self
                .barriers_below(from.inodes, self.all_barriers()?)
                .await?;
            sources.extend(below.into_iter().filter(|(path, _)| path != from.path));
        }
        let mut warnings = Vec::new();
        for (path, inodes) in sources {
            let below = path
                .strip_prefix(from.path.trim_end_matches('/'))
                .unwrap_or_default();
            let new_path = format!("{}{}", to.path, below.trim_end_matches('/'));
            let before = self.sharing_with_links(&path, &inodes)?;
            let new = gained(&before, &self.sharing_with_links(&new_path, to.inodes)?);
            if !new.is_empty() {
                let new = Vec::from_iter(new).join(", ");
                warnings.push(format!(
                    "{new_path} can now be read by {new}; use `nexus undo --last` to revert this"
                ));
            }
        }
        Ok(shortened(warnings))
    }

    /// Returns warnings about the restricted directories that a public link to `place` exposes.
    pub(crate) async fn shown_by_link(&self, who: &Context, place: &Place) -> Result<Vec<String>> {
        let mut shown = vec![(place.path.clone(), place.inodes.clone())];
        if place.is_directory {
            let below = self
                .barriers_below(&place.inodes, self.all_barriers()?)
                .await?;
            shown.extend(below.into_iter().filter(|(path, _)| *path != place.path));
        }
        let mut warnings = Vec::new();
        for (path, inodes) in shown {
            if self
                .sharing_with_links(&path, &inodes)?
                .restricted_at
                .is_some()
                && self.with_access(who, |effective| effective.access(&inodes) >= Access::View)?
            {
                warnings.push(format!(
                    "{path} is restricted, but can now be read by anyone who has the \
                     link; use `nexus links revoke` to end this"
                ));
            }
        }
        Ok(shortened(warnings))
    }
}

/// Returns the subjects that can read `after` but could not read `before`.
fn gained(before: &Sharing, after: &Sharing) -> BTreeSet<String> {
    let named = |sharing: &Sharing, denied: bool| -> BTreeSet<String> {
        let grants = sharing.grants.iter();
        let grants = grants.filter(|grant| (grant.role == Role::Denied) == denied);
        grants.map(|grant| grant.subject.clone()).collect()
    };
    let is_open =
        |sharing: &Sharing| sharing.restricted_at.is_none() || named(sharing, false).contains(ALL);
    let mut new = &(&named(after, false) - &named(before, false)) - &named(after, true);
    let no_longer_denied = &named(before, true) - &named(after, true);
    if is_open(before) || is_open(after) {
        new.retain(|name| name.starts_with("link:"));
    }
    match (is_open(before), is_open(after)) {
        (false, true) => _ = new.insert("everyone with a key".into()),
        (true, true) => new.extend(no_longer_denied),
        (_, false) => new.extend(&no_longer_denied & &named(after, false)),
    }
    new
}

fn shortened(mut warnings: Vec<String>) -> Vec<String> {
    let more = warnings.len().saturating_sub(NAMED_MAX);
    warnings.truncate(NAMED_MAX);
    warnings.extend((more > 0).then(|| format!("the same applies to {more} more directories")));
    warnings
}
