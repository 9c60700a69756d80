//! Takes access away ahead of the updates that this site cannot apply, as while it is full.
//!
//! Only the zone's roles change. The rows and the vector stay, so the updates are later applied as usual.

use std::collections::BTreeSet;

use nexus_kernel::Result;

use super::Site;
use super::fetching::Remote;
use crate::messages::{Question, Rows};
use crate::records::{Revoked, Row, Update, Version};
use crate::rules::narrowed;
use crate::store::Store;
use crate::units::{Shape, named};
use crate::vector::Vector;

#[nexus_macros::declare_send]
impl Site {
    /// Applies the revocations and restrictions among the changes that this site lacks of another.
    #[nexus_macros::compile_once]
    pub(super) async fn revoke_ahead(&self, remote: &Remote) -> Result<()> {
        let own = self.present_vector().await;
        let (stuck_at, searched) = self.other(remote.site.id, |it| it.searched.clone());
        let mut searched = if stuck_at == own {
            searched
        } else {
            own.clone()
        };
        loop {
            let page = self.page(remote, Question::More(searched.clone())).await?;
            if page.horizon.is_some() {
                self.revoke_by_rows(remote, &own).await?;
                searched.add(page.vector.dots());
            }
            for update in &page.updates {
                self.narrow_access(remote, update, &own).await?;
                searched.add(update.id);
            }
            self.other(remote.site.id, |it| {
                it.searched = (own.clone(), searched.clone());
            });
            if !page.has_more || page.updates.is_empty() {
                return Ok(());
            }
        }
    }

    /// Once the updates have been applied, publishes any narrowing that they did not confirm. That happens if
    /// a comparison skips both a restriction and its lifting, and the sites must still agree.
    pub(super) async fn settle_revocations(&self, remote: &Remote) -> Result<()> {
        let own = self.present_vector().await;
        let paths = self.other(remote.site.id, |it| match own.covers_all(&it.searched.1) {
            true => std::mem::take(&mut it.narrowed),
            false => BTreeSet::new(),
        });
        for path in paths {
            self.engine.lock().await.refresh(&path).await?;
        }
        Ok(())
    }

    async fn revoke_by_rows(&self, remote: &Remote, own: &Vector) -> Result<()> {
        let mut next = Some(String::new());
        while let Some(after) = next {
            let rows = Rows {
                vector: own.clone(),
                after: after.clone(),
            };
            let page = self.page(remote, Question::Rows(rows)).await?;
            for update in &page.updates {
                self.narrow_access(remote, update, own).await?;
            }
            next = page.last.filter(|last| *last > after);
        }
        Ok(())
    }

    /// An entry that the other site has moved is still at its former path here.
    async fn narrow_access(&self, remote: &Remote, update: &Update, own: &Vector) -> Result<()> {
        let has_rules = |it: &&Version| {
            !it.roles.is_empty() || it.revoked != Revoked::default() || it.unit.is_some()
        };
        for head in update.heads.iter().filter(has_rules) {
            for path in head.former.iter().chain([&update.path]) {
                let row = self.store.row(path).await?;
                let is_here = row.winner().is_some_and(|it| {
                    it.is_directory() == head.is_directory()
                        && (*path == update.path || it.is_same_entry(head))
                });
                if !is_here || row.has_seen(own, head.dot) {
                    continue;
                }
                let mut next = Row::clone(&row);
                next.insert(head.clone());
                let mut changes = vec![(path.clone(), row.role_texts(), next.role_texts())];
                for member in row.unit().map_or(&[][..], Version::members) {
                    let theirs = named(head.members(), &member.name).unwrap_or(member);
                    let path = Shape::of(path).path_of(&member.name);
                    changes.push((path, member.roles.clone(), theirs.roles.clone()));
                }
                for (path, old, new) in changes {
                    let new = narrowed(&old, &new);
                    if new != old {
                        self.other(remote.site.id, |it| it.narrowed.insert(path.clone()));
                        self.store.narrow_roles(&path, &old, &new).await?;
                    }
                }
            }
        }
        Ok(())
    }
}
