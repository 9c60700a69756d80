//! The roles that pass between a subzone and its parent, as [texts](Shares::role_texts).
//!
//! The parent hands down the roles at the mount point. The subzone reports who has a role further down,
//! and the parent records that on placeholders inside the mount point, so that they can see the way there.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use nexus_api::Role;
use nexus_kernel::{Error, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_relations::{Change, EVERYONE, Filter, Object, Tuple};
use nexus_service_api::{Context, guest};

use super::copies::{parse, text_of};
use super::files::STOP;
use super::names::{GROUP, subject, unescaped};
use super::relation_store::name_of;
use super::shares::Shares;
use super::splitting::{ROOT, distinct, moved};

/// The high bits of a placeholder's number. A mount point has none of them, because it is not in a fork.
const INSIDE: u64 = 0x7f_ffff << 40;
/// The most placeholders of one mount point. Each stands for the files that are under the same denials.
const PLACEHOLDERS_MAX: usize = 256;

/// Returns the first inode number that stands for files of the subzone at this mount point.
pub(super) const fn inside(point: u64) -> u64 {
    INSIDE | point
}

const fn placeholder(point: u64, index: usize) -> u64 {
    inside(point) - ((index as u64) << 40)
}

pub(super) const fn is_placeholder(inode: u64) -> bool {
    inode & INSIDE >= placeholder(0, PLACEHOLDERS_MAX - 1)
}

pub(super) fn is_barrier(tuple: &Tuple) -> bool {
    [STOP, Role::Denied.as_str()].contains(&&*tuple.relation)
}

fn texts_of(tuples: Vec<Tuple>) -> Vec<String> {
    let mut texts = Vec::from_iter(distinct(tuples).map(|tuple| text_of(&tuple)));
    texts.sort();
    texts
}

fn tuples_of(inode: u64, texts: &[String]) -> Result<Vec<Tuple>> {
    texts.iter().map(|text| parse(inode, text)).collect()
}

/// Returns the home of a role's holder, and its id there, if that is a zone of this cluster.
fn holder_of(tuple: &Tuple) -> Option<(&str, &str)> {
    guest::split(&tuple.subject.object.id).filter(|(home, _)| !home.contains('.'))
}

/// Returns a role as another zone writes it on its root directory.
fn abroad(tuple: &Tuple, rename: &dyn Fn(&str) -> String) -> Tuple {
    let holder = &tuple.subject.object;
    let subject = match &*holder.id {
        _ if tuple.relation == STOP => Object::file(ROOT).into(),
        EVERYONE => subject(GROUP, &rename(guest::EVERYONE)),
        id => subject(&holder.kind, &rename(&unescaped(id))),
    };
    moved(tuple, ROOT, subject)
}

/// Returns a subzone's role as its parent `home` writes it. Administrators need none there, and everyone
/// can only be a viewer.
fn at_home(home: &str, tuple: &Tuple, inode: u64) -> Vec<Tuple> {
    let subjects = match holder_of(tuple).filter(|(from, _)| *from == home) {
        Some((_, guest::EVERYONE)) if tuple.relation == Role::Viewer.as_str() => ["user", "agent"]
            .map(|kind| Object::new(kind, EVERYONE).into())
            .into(),
        Some((_, guest::EVERYONE | guest::ADMINS)) => Vec::new(),
        Some((_, id)) => vec![subject(&tuple.subject.object.kind, &unescaped(id))],
        None => vec![tuple.subject.clone()],
    };
    subjects
        .into_iter()
        .map(|it| moved(tuple, inode, it))
        .collect()
}

/// These methods check no permissions. They fail with `Unavailable` if the roles are in doubt.
#[compile_once]
impl Shares {
    /// Returns a value that changes whenever a role is changed or a directory is moved.
    pub fn stamp(&self) -> Result<(Revision, Option<u64>)> {
        Ok((
            self.relation_store.index()?.engine().revision(),
            self.places.moves(),
        ))
    }

    /// Returns the roles that the subzone at the end of `chain` inherits. `rename` returns the id that a
    /// subject has there. Expired roles are included, so that the result does not depend on the time.
    pub fn roles_for_subzone(
        &self,
        chain: &[u64],
        rename: &dyn Fn(&str) -> String,
    ) -> Result<Vec<String>> {
        let in_force = self
            .relation_store
            .index()?
            .grants(chain, Timestamp(i64::MIN));
        let group = |name| subject(GROUP, &rename(name));
        let role = |role: Role, name| Tuple::new(Object::file(ROOT), role.as_str(), group(name));
        let mut tuples = vec![role(Role::Owner, guest::ADMINS)];
        if !in_force.iter().any(|tuple| tuple.relation == STOP) {
            tuples.push(role(Role::Editor, guest::EVERYONE));
        }
        tuples.extend(in_force.iter().map(|tuple| abroad(tuple, rename)));
        Ok(texts_of(tuples))
    }

    /// Returns an inode's own roles for another zone. `rename` returns the id that a subject has there.
    pub async fn roles_to_carry(
        &self,
        inode: u64,
        rename: &(dyn Fn(&str) -> String + Sync),
    ) -> Result<Vec<String>> {
        let tuples = self.roles_on(inode).await?;
        Ok(texts_of(
            tuples.iter().map(|it| abroad(it, rename)).collect(),
        ))
    }

    /// In the zone `home`, replaces the roles of an inode with [carried](Self::roles_to_carry) ones.
    pub async fn set_carried_roles(&self, inode: u64, home: &str, roles: &[String]) -> Result<()> {
        let mut new = Vec::new();
        for tuple in tuples_of(inode, roles)? {
            let here = at_home(home, &tuple, inode);
            if here.is_empty() && holder_of(&tuple) != Some((home, guest::ADMINS)) {
                return Err(Error::unsupported(
                    "in its own zone, `+everyone` can only be a viewer; unshare that role first",
                ));
            }
            new.extend(here);
        }
        self.replace(inode, self.roles_on(inode).await?, new).await
    }

    /// Returns the roles on the root directory that a split may have copied: a restriction, and those of
    /// guests from this cluster.
    pub async fn roles_from_split(&self) -> Result<Vec<String>> {
        let mut tuples = self.roles_on(ROOT).await?;
        tuples.retain(|tuple| tuple.relation == STOP || holder_of(tuple).is_some());
        Ok(texts_of(tuples))
    }

    /// Returns the roles on an inode that a mount in the zone `holder` gives to administrators.
    pub async fn roles_from_mount(&self, inode: u64, holder: &str) -> Result<Vec<String>> {
        let admins = [holder, nexus_api::ROOT_ZONE].map(|zone| Some((zone, guest::ADMINS)));
        let mut tuples = self.roles_on(inode).await?;
        tuples.retain(|tuple| admins.iter().any(|it| *it == holder_of(tuple)));
        Ok(texts_of(tuples))
    }

    async fn roles_on(&self, inode: u64) -> Result<Vec<Tuple>> {
        tuples_of(inode, &self.role_texts(&Context::system(), inode).await?)
    }

    /// Removes the `old` roles from an inode, and gives it the `new` ones.
    pub async fn replace_roles(&self, inode: u64, old: &[String], new: &[String]) -> Result<()> {
        self.replace(inode, tuples_of(inode, old)?, tuples_of(inode, new)?)
            .await
    }

    async fn replace(&self, inode: u64, mut old: Vec<Tuple>, new: Vec<Tuple>) -> Result<()> {
        let present = self.role_texts(&Context::system(), inode).await?;
        let is_present = |tuple: &Tuple| present.binary_search(&text_of(tuple)).is_ok();
        let kept: HashSet<String> = new.iter().map(name_of).collect();
        old.retain(|tuple| is_present(tuple) && !kept.contains(&name_of(tuple)));
        let added = distinct(new)
            .filter(|tuple| !is_present(tuple))
            .map(Change::Write);
        let mut changes = Vec::from_iter(distinct(old).map(Change::Delete).chain(added));
        // Many changes take several commits, so those that take access away come first.
        changes.sort_by_key(|change| match change {
            Change::Delete(tuple) => is_barrier(tuple),
            Change::Write(tuple) => !is_barrier(tuple),
        });
        self.change_all(&Context::system(), changes).await
    }

    /// In a subzone, returns the roles of each placeholder: some denials, and a viewer's role for each guest
    /// that has a role under them, below the root directory. Also returns the chains that this depends on.
    pub async fn grants_below_root(&self) -> Result<(Vec<Vec<String>>, Vec<Vec<u64>>)> {
        let files = Filter {
            object_kind: Some("file"),
            ..Filter::default()
        };
        let viewer = |id: String| {
            text_of(&Tuple::new(
                Object::file(ROOT),
                Role::Viewer.as_str(),
                subject(GROUP, &id),
            ))
        };
        let mut free = BTreeSet::from_iter(self.group_that_enters().map(viewer));
        let (mut denied, mut chains) = (BTreeMap::<_, BTreeSet<_>>::new(), Vec::new());
        for mut tuple in self.tuples_matching(&files)? {
            let inode = tuple.object.inode().unwrap_or(ROOT);
            if inode == ROOT || is_barrier(&tuple) || holder_of(&tuple).is_none() {
                continue;
            }
            (tuple.object, tuple.relation) = (Object::file(ROOT), Role::Viewer.as_str().to_owned());
            let text = text_of(&tuple);
            if !free.contains(&text)
                && let Some((_, chain)) = self.way_to_grant(inode).await?
            {
                match self.denials_of_guests(&chain[1..])? {
                    denials if denials.is_empty() => free.insert(text),
                    denials => denied.entry(denials).or_default().insert(text),
                };
                chains.push(chain);
            }
        }
        let mut placeholders = vec![Vec::from_iter(free)];
        placeholders.extend(
            denied
                .into_iter()
                .map(|(denials, grants)| denials.into_iter().chain(grants).collect()),
        );
        if placeholders.len() > PLACEHOLDERS_MAX {
            // Together, their denials hide the mount point from more guests, and never from fewer.
            let rest = placeholders.split_off(PLACEHOLDERS_MAX - 1);
            placeholders.push(rest.concat());
        }
        Ok((placeholders, chains))
    }

    fn denials_of_guests(&self, chain: &[u64]) -> Result<Vec<String>> {
        let mut tuples = self
            .relation_store
            .index()?
            .grants(chain, Timestamp(i64::MIN));
        tuples.retain(|it| it.relation == Role::Denied.as_str() && holder_of(it).is_some());
        Ok(texts_of(
            tuples
                .iter()
                .map(|it| moved(it, ROOT, it.subject.clone()))
                .collect(),
        ))
    }

    /// Returns whether the chains of some [grants](Self::grants_below_root) are still in the tree.
    pub async fn are_in_tree(&self, chains: &[Vec<u64>]) -> Result<bool> {
        for chain in chains {
            let now = self.way_to_grant(*chain.last().unwrap_or(&ROOT)).await?;
            if now.is_none_or(|(_, now)| now != *chain) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// In the zone `home`, records the [grants](Self::grants_below_root) in the subzone at `point`.
    pub async fn set_grants_inside(
        &self,
        point: u64,
        home: &str,
        grants: &[Vec<String>],
    ) -> Result<()> {
        let mut count = grants.len().min(PLACEHOLDERS_MAX);
        while count < PLACEHOLDERS_MAX
            && !self.roles_on(placeholder(point, count)).await?.is_empty()
        {
            count += 1;
        }
        // The last comes first, so that a failure leaves no gap before those that must be emptied.
        for index in (0..count).rev() {
            let inode = placeholder(point, index);
            let roles = tuples_of(inode, grants.get(index).map_or(&[], Vec::as_slice))?;
            let new = roles
                .iter()
                .flat_map(|it| at_home(home, it, inode))
                .collect();
            self.replace(inode, self.roles_on(inode).await?, new)
                .await?;
        }
        Ok(())
    }

    /// Like `Places::way_to`, for an inode that may be a placeholder.
    pub(super) async fn way_to_grant(&self, inode: u64) -> Result<Option<(String, Vec<u64>)>> {
        if !is_placeholder(inode) {
            return self.places.way_to(inode).await;
        }
        let way = self.places.way_to(inode & !INSIDE).await?;
        Ok(way.map(|(path, chain)| (path, [&chain[..], &[inode]].concat())))
    }

    /// In the zone `home`, moves the [roles](Self::roles_from_split) of a zone that becomes a subzone
    /// to its mount point. The directory is restricted if it would otherwise open to more people.
    pub async fn take_back_roles(&self, point: u64, home: &str, roles: &[String]) -> Result<()> {
        let roles = tuples_of(point, roles)?;
        let is_open = roles.iter().any(|it| {
            holder_of(it) == Some((home, guest::EVERYONE))
                && it.relation == Role::Editor.as_str()
                && it.expires.is_none()
        });
        let mut new = Vec::from_iter(roles.iter().flat_map(|it| at_home(home, it, point)));
        let (_, chain) = self
            .places
            .way_to(point)
            .await?
            .ok_or_else(guest::mount_ended)?;
        let in_force = |chain| {
            self.relation_store
                .index()
                .map(|it| it.grants(chain, self.clock.now()))
        };
        let (here, above) = (
            in_force(&chain)?,
            texts_of(in_force(&chain[..chain.len() - 1])?),
        );
        if here.iter().any(|tuple| tuple.relation == STOP) {
            // The other roles had no effect, because their holders could not see the mount point.
            new.retain(|it| is_barrier(it) || here.iter().any(|seen| seen.subject == it.subject));
        }
        let copies = texts_of(new.clone());
        let has_all_above =
            above.iter().any(|it| it == STOP) && above.iter().all(|it| copies.contains(it));
        let mut old = self.roles_on(point).await?;
        if (is_open || has_all_above) && old.iter().all(|it| it.relation != STOP) {
            // The copy of a role above would outlive its original.
            new.retain(|tuple| !above.contains(&text_of(tuple)));
        } else {
            new.push(parse(point, STOP)?);
        }
        old.retain(|tuple| !is_barrier(tuple));
        self.replace(point, old, new).await
    }

    /// Takes from the directory that a split has left in the history whatever access its mount point has
    /// lost since it had the roles `before`.
    pub async fn narrow_former(&self, former: u64, point: u64, before: &[String]) -> Result<()> {
        let now = tuples_of(former, &self.role_texts(&Context::system(), point).await?)?;
        let mut lost = tuples_of(former, before)?;
        lost.retain(|tuple| !is_barrier(tuple) && !now.contains(tuple));
        self.replace(former, lost, now.into_iter().filter(is_barrier).collect())
            .await
    }
}
