//! Follows a file from inode to inode, forwards or backwards in time.

use nexus_kernel::{Result, Revision};
use nexus_macros::compile_once;

use super::{Handover, Identity, Name, Verdict};
use crate::path;

impl Identity<'_> {
    /// Returns the handover of a name that was freed at a revision, if it has been filled since.
    #[compile_once]
    async fn handover_from(&mut self, name: &Name, freed: Revision) -> Result<Option<Handover>> {
        let Some(new) = self.next_tenure(name, freed).await? else {
            return Ok(None);
        };
        match self.tenure_until(name, freed).await? {
            Some(old) if old.end == Some(freed) => self.judge(&old, &new).await,
            _ => Ok(None),
        }
    }

    /// Returns the save by which the inode that had a name at a revision replaced another inode.
    #[compile_once]
    pub(crate) async fn predecessor(
        &mut self,
        name: &Name,
        at: Revision,
    ) -> Result<Option<Handover>> {
        let Some(new) = self
            .tenure_from(name, at)
            .await?
            .filter(|it| it.since <= at)
        else {
            return Ok(None);
        };
        let Some(old) = self.close_tenure_before(&new).await? else {
            return Ok(None);
        };
        let handover = self.judge(&old, &new).await?;
        Ok(handover.filter(|it| it.verdict == Verdict::Same))
    }

    /// Returns the first handover after a revision by which an inode was, or may have been, replaced.
    #[compile_once]
    pub(crate) async fn successor(
        &mut self,
        ino: u64,
        after: Revision,
    ) -> Result<Option<Handover>> {
        let mut next = self.state_from(ino, after).await?;
        while let Some(state) = next
            && let Some(end) = state.end
        {
            self.session.caller.check_may_continue()?;
            next = self.state_from(ino, end).await?;
            let keeps_names = next.as_ref().is_some_and(|next| {
                (next.since, next.record.links, next.name())
                    == (end, state.record.links, state.name())
            });
            // An inode records only one of its names.
            let mut names = Vec::from_iter((!keeps_names).then(|| state.name()));
            if state.record.links > 1 {
                names.extend(self.names_changed_by(end).await?);
            }
            for name in names {
                if let Some(found) = self.handover_from(&name, end).await?
                    && found.old == ino
                    && found.verdict != Verdict::Different
                {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    /// Returns the handovers through which a file passed after the first revision and up to the
    /// second, starting with its inode at the first.
    pub(crate) async fn successors(
        &mut self,
        mut ino: u64,
        [mut after, until]: [Revision; 2],
    ) -> Result<Vec<Handover>> {
        let mut chain = Vec::new();
        while let Some(next) = self.successor(ino, after).await?
            && next.filled <= until
        {
            (ino, after) = (next.new, next.filled);
            chain.push(next);
        }
        Ok(chain)
    }

    /// Works like [`successors`](Self::successors), for the file that had a name at the first revision.
    pub(crate) async fn successors_at(
        &mut self,
        name: &Name,
        span: [Revision; 2],
    ) -> Result<Vec<Handover>> {
        match self.tenure_from(name, span[0]).await? {
            Some(tenure) if tenure.since <= span[0] => {
                self.successors(tenure.entry.ino, span).await
            }
            _ => Ok(Vec::new()),
        }
    }

    async fn names_changed_by(&self, revision: Revision) -> Result<Vec<Name>> {
        /// A save changes few names, so a larger commit is not searched.
        const CHANGES_MAX: usize = 16;
        let changes = self.record(revision).await?.map(|record| record.changes);
        let changes = changes
            .filter(|it| it.len() <= CHANGES_MAX)
            .unwrap_or_default();
        let places = changes.into_iter().filter(|it| !it.keeps_names());
        let places =
            places.flat_map(|it| [Some((it.parent, it.path)), it.old_parent.zip(it.old_path)]);
        let names = places
            .flatten()
            .filter_map(|(parent, path)| Some((parent.0, path::split(&path)?.1.to_owned())));
        Ok(names.collect())
    }
}
