//! Reads which inode had a name when.

use nexus_kernel::{Entry, KeyRange, Result, Revision, Scan};

use super::{Identity, Name};
use crate::keys;
use crate::path::DEPTH_MAX;
use crate::records::{self, DentryRecord, Ended};

/// The time during which an inode had a name.
#[derive(Clone, Debug)]
pub(super) struct Tenure {
    pub name: Name,
    pub entry: DentryRecord,
    pub since: Revision,
    /// `None` if the inode still has the name.
    pub end: Option<Revision>,
}

impl Tenure {
    fn ended(name: &Name, row: Entry) -> Result<Self> {
        let end = Revision(keys::last_number(&row.key));
        let ended: Ended = records::decode(row.value.bytes)?;
        Ok(Self {
            name: name.clone(),
            since: Revision(ended.since),
            entry: records::decode(ended.into_state(end)?)?,
            end: Some(end),
        })
    }
}

impl Identity<'_> {
    /// Returns the tenure of a name at a revision or, if the name was free then, the next one.
    pub(super) async fn tenure_from(&self, name: &Name, at: Revision) -> Result<Option<Tenure>> {
        // The live row is read first, so a concurrent change cannot hide a tenure from both reads.
        let live = Box::pin(self.view.dentry(name.0, &name.1)).await?;
        let range = keys::dentry_history_after(name.0, &name.1, at);
        if let Some(row) = self.view.tree.first_row(range).await? {
            return Tenure::ended(name, row).map(Some);
        }
        Ok(live.map(|(entry, since)| Tenure {
            name: name.clone(),
            entry,
            since,
            end: None,
        }))
    }

    /// Returns the last tenure of a name that had ended by a revision.
    pub(super) async fn tenure_until(&self, name: &Name, at: Revision) -> Result<Option<Tenure>> {
        let range = KeyRange {
            start: keys::dentry_history(name.0, &name.1),
            end: keys::dentry_history_after(name.0, &name.1, at).start,
        };
        let row = self
            .view
            .tree
            .scan(Scan::backward(range, 1))
            .await?
            .entries
            .pop();
        row.map(|row| Tenure::ended(name, row)).transpose()
    }

    /// Returns the first tenure of a name that began at or after a revision.
    async fn tenure_since(&self, name: &Name, at: Revision) -> Result<Option<Tenure>> {
        match self.tenure_from(name, at).await? {
            Some(held) if held.since < at => match held.end {
                Some(end) => self.tenure_from(name, end).await,
                None => Ok(None),
            },
            later => Ok(later),
        }
    }

    /// Returns the next tenure of a name that was freed. The name continues in a directory that was
    /// deleted and created again, as git does when it replaces a directory's only file.
    pub(super) async fn next_tenure(&self, name: &Name, freed: Revision) -> Result<Option<Tenure>> {
        let (mut name, mut below) = (name.clone(), Vec::new());
        let mut found = self.tenure_since(&name, freed).await?;
        while found.is_none() && below.len() < DEPTH_MAX && self.view.inode(name.0).await?.is_none()
        {
            let Some(directory) = self.view.last_state(name.0).await? else {
                break;
            };
            below.push(name.1);
            name = (directory.parent, directory.name);
            found = self.tenure_since(&name, freed).await?;
        }
        while let (Some(directory), Some(name)) = (&found, below.pop()) {
            found = self
                .tenure_since(&(directory.entry.ino, name), freed)
                .await?;
        }
        Ok(found)
    }

    /// Returns the tenure whose [`next_tenure`](Self::next_tenure) is this one, if it ended in a
    /// close step.
    pub(super) async fn close_tenure_before(&mut self, next: &Tenure) -> Result<Option<Tenure>> {
        let (mut name, mut below) = (next.name.clone(), Vec::new());
        let mut found = self.tenure_until(&name, next.since).await?;
        while found.is_none() && below.len() < DEPTH_MAX {
            let directory = self.view.last_state(name.0).await?;
            let Some(directory) = directory.filter(|it| !it.name.is_empty()) else {
                break;
            };
            below.push(name.1);
            name = (directory.parent, directory.name);
            found = self.tenure_until(&name, next.since).await?;
        }
        while let (Some(directory), Some(name)) = (&found, below.pop()) {
            found = self
                .tenure_until(&(directory.entry.ino, name), next.since)
                .await?;
        }
        match found.as_ref().and_then(|it| it.end) {
            Some(end) if self.are_close(end, next.since).await? => Ok(found),
            _ => Ok(None),
        }
    }
}
