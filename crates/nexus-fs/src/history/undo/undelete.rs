//! Selects what has been deleted below a path since a point, for a restore that changes nothing else.

use nexus_kernel::{Result, Revision};

use super::comparison::{Comparison, PAGE};
use super::remainder::Remains;
use super::selection::Act;
use crate::history::fork::is_forked;
use crate::history::identity::{Identity, before};
use crate::path;
use crate::records::DentryRecord;

/// An entry as it was at the point.
pub(super) struct Former {
    pub parent: u64,
    pub path: String,
    pub entry: DentryRecord,
    /// The entry that is in its place now.
    pub occupant: Option<DentryRecord>,
}

impl Comparison<'_> {
    pub(super) async fn add_deleted(&mut self, top: Former) -> Result<()> {
        let within = top.path.clone();
        let (mut identity, mut stack) = (Identity::new(self.session), vec![top]);
        while let Some(former) = stack.pop() {
            let Former {
                parent,
                path,
                entry,
                occupant,
            } = former;
            if occupant.is_some_and(|it| self.kept_mounts.contains(&it.ino)) {
                continue;
            }
            let (ino, mut heir) = (entry.ino, None);
            if occupant == Some(entry) {
                heir = Some(ino);
            } else if self.has_left_zone(ino).await? {
                continue;
            } else if let Some(moved) = self.lives_on(&mut identity, entry).await? {
                if !path::is_within(&moved, &within) {
                    continue;
                }
                heir = Some(ino);
            } else if let Some(other) = occupant {
                if !(entry.is_dir() && other.is_dir()) || self.now.tree.mounts.is_subzone(ino) {
                    self.selection
                        .remaining
                        .insert(Remains::NameTaken.at(Some(path)));
                    continue;
                }
                heir = Some(other.ino);
            } else {
                self.touch(ino, (parent, &path), Act::Delete)?;
            }
            if !entry.is_dir() {
                continue;
            }
            if !is_forked(ino) {
                self.session.await_purge(ino).await?;
            }
            let mut pages = self.then.child_pages(ino, PAGE);
            while let Some(children) = pages.next_page().await? {
                self.session.caller.check_may_continue()?;
                for child in children {
                    let occupant = match heir {
                        Some(heir) => self.now.dentry(heir, &child.name).await?.map(|(it, _)| it),
                        None => None,
                    };
                    if self
                        .then
                        .tree
                        .run_fork_at(child.dentry.ino)
                        .await?
                        .is_none()
                    {
                        let path = path::join(&path, &child.name);
                        stack.push(Former {
                            parent: ino,
                            path,
                            entry: child.dentry,
                            occupant,
                        });
                    }
                }
            }
        }
        Ok(())
    }

    async fn has_left_zone(&self, ino: u64) -> Result<bool> {
        let last = self.now.last_state(ino).await?;
        Ok(last.is_some_and(|it| it.departure(ino).is_some()))
    }

    /// Returns the path of an entry that has only been moved or saved. A file that has lost a hard link
    /// counts as deleted.
    async fn lives_on(
        &self,
        identity: &mut Identity<'_>,
        entry: DentryRecord,
    ) -> Result<Option<String>> {
        let mut ino = entry.ino;
        for save in identity
            .successors(ino, [before(self.since), Revision(u64::MAX)])
            .await?
        {
            if !identity.is_plain_save(&save).await? {
                break;
            }
            ino = save.new;
        }
        let Some((path, _)) = self.now.path_of(ino).await? else {
            return Ok(None);
        };
        let states = self.then.inode(ino).await?.zip(self.now.inode(ino).await?);
        Ok(states
            .is_none_or(|(was, is)| is.record.links >= was.record.links)
            .then_some(path))
    }
}
