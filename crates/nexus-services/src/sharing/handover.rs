//! Passes what somebody owned to their successor.

use nexus_api::Role;
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_relations::{Change, Filter, Object, Tuple};
use nexus_service_api::{Action, Context};

use super::names::{escaped, subject};
use super::shares::Shares;

/// These methods check no permissions. Users and agents are given as `kind:id`.
#[doc(hidden)]
#[compile_once]
impl Shares {
    /// Returns the inodes and paths on which `actor` has the owner's role, except personal directories.
    pub async fn owned_by(&self, actor: &str) -> Result<Vec<(u64, String)>> {
        let mut owned = Vec::new();
        for tuple in self.owner_roles(actor, None)? {
            if let Some(inode) = tuple.object.inode()
                && let Some((path, _)) = self.places.way_to(inode).await?
                && !self.is_personal(&path).await?
            {
                owned.push((inode, path));
            }
        }
        Ok(owned)
    }

    /// Returns whether the creator of a path owns it without a role.
    pub async fn is_owned_by_creator(&self, who: &Context, path: &str) -> Result<bool> {
        let place = self.places.find(who, Action::Stat, path).await?;
        Ok(self.owns_as_creator(&place, &self.maker_of(&place))?
            && self.run_forks_on(&place.inodes).await?.is_none())
    }

    /// Makes `to` an owner of an inode instead of `from`, until the same time.
    pub async fn hand_over(&self, who: &Context, inode: u64, from: &str, to: &str) -> Result<()> {
        let lock = self.relation_store.lock_for_write(who).await;
        let (file, (kind, id)) = (Object::file(inode), parts(to));
        let old = self.owner_roles(from, Some(&file))?.pop();
        let held = self.owner_roles(to, Some(&file))?.pop();
        let new = Tuple {
            expires: old.as_ref().and_then(|it| it.expires),
            ..Tuple::new(file, Role::Owner.as_str(), subject(kind, id))
        };
        let end = |role: &Tuple| role.expires.map_or(i64::MAX, |it| it.0);
        let is_gain = held.is_none_or(|held| end(&held) < end(&new));
        let mut changes = Vec::from_iter(old.map(Change::Delete));
        changes.extend(is_gain.then_some(Change::Write(new)));
        lock.change(changes).await.map(drop)
    }

    fn owner_roles(&self, actor: &str, file: Option<&Object>) -> Result<Vec<Tuple>> {
        let (kind, id) = parts(actor);
        let mut roles = self.tuples_matching(&Filter {
            object_kind: Some("file"),
            object_id: file.map(|it| it.id.as_str()),
            subject_kind: Some(kind),
            subject_id: Some(&*escaped(id)),
            ..Filter::default()
        })?;
        let now = self.clock.now();
        roles.retain(|it| {
            it.relation == Role::Owner.as_str() && it.expires.is_none_or(|end| end > now)
        });
        Ok(roles)
    }
}

fn parts(actor: &str) -> (&str, &str) {
    actor.split_once(':').unwrap_or(("user", actor))
}
