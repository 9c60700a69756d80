//! Warnings that a move, a copy, a fork or a hard link makes files readable by more people.

use nexus_api::NewReaders;
use nexus_kernel::Result;
use nexus_service_api::{Target, guest};

use super::shares::Shares;

/// The maximum number of directories that one response warns about by name.
const NAMED_MAX: usize = 10;

impl Shares {
    /// See [`Authorizer::warn_of_new_readers`](nexus_service_api::Authorizer::warn_of_new_readers).
    pub(super) async fn warnings_of_new_readers(
        &self,
        from: Target<'_>,
        to: Target<'_>,
        is_directory: bool,
    ) -> Result<Vec<String>> {
        let found = self.new_readers(from, to, is_directory).await?;
        let warnings = found.into_iter().map(|NewReaders { path, readers }| {
            let new = readers.join(", ");
            format!("{path} can now be read by {new}; to revert this, find the change with `nexus log` and undo it")
        });
        Ok(shortened(warnings.collect()))
    }

    /// See [`Authorizer::restricted_below`](nexus_service_api::Authorizer::restricted_below).
    pub(super) async fn restricted_below(
        &self,
        top: Target<'_>,
    ) -> Result<Vec<(String, Vec<u64>)>> {
        let mut found = self
            .barriers_below(top.inodes, self.all_barriers()?)
            .await?;
        found.retain(|(path, _)| path != top.path);
        Ok(found)
    }

    /// Returns who gains read access to `to`, and to each restricted directory in it.
    pub(super) async fn new_readers(
        &self,
        from: Target<'_>,
        to: Target<'_>,
        is_directory: bool,
    ) -> Result<Vec<NewReaders>> {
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
            sources.extend(self.restricted_below(from).await?);
        }
        // The tree's administrators can read all of a subzone, although restrictions stop their role there.
        let admins = self
            .surroundings()
            .map(|it| format!("group:{}{}", it.placement.id_prefix, guest::ADMINS));
        let mut found = Vec::new();
        for (path, inodes) in sources {
            let below = path
                .strip_prefix(from.path.trim_end_matches('/'))
                .unwrap_or_default();
            let new_path = format!("{}{}", to.path, below.trim_end_matches('/'));
            let before = self.sharing_with_links(&path, &inodes)?;
            let mut new = before.new_readers(&self.sharing_with_links(&new_path, to.inodes)?);
            new.retain(|name| Some(name) != admins.as_ref());
            if !new.is_empty() {
                found.push(NewReaders {
                    path: new_path,
                    readers: Vec::from_iter(new),
                });
            }
        }
        Ok(found)
    }
}

fn shortened(mut warnings: Vec<String>) -> Vec<String> {
    let more = warnings.len().saturating_sub(NAMED_MAX);
    warnings.truncate(NAMED_MAX);
    warnings.extend((more > 0).then(|| format!("the same applies to {more} more directories")));
    warnings
}
