//! Carries the roles of a directory over to the zone that it becomes.

use std::collections::{BTreeMap, HashMap, HashSet};

use nexus_api::Role;
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_relations::{Change, EVERYONE, Filter, Object, Subject, Tuple};
use nexus_service_api::{Context, guest};

use super::files::STOP;
use super::names::{GROUP, subject, unescaped};
use super::relation_store::name_of;
use super::shares::Shares;

/// The inode of a zone's root directory.
pub(super) const ROOT: u64 = 1;

/// The roles of a zone, read for the split of one directory.
pub struct SplitRoles {
    top: u64,
    /// The relationships that apply to the directory, including inherited ones.
    in_force: Vec<Tuple>,
    /// The relationships of all files.
    all: Vec<Tuple>,
}

impl SplitRoles {
    /// Returns the inodes that have a role or a restriction of their own.
    #[must_use]
    pub fn inodes(&self) -> HashSet<u64> {
        let inodes = self.all.iter().filter_map(|tuple| tuple.object.inode());
        inodes.collect()
    }

    /// Drops the grants on a file that has left the directory, because revoking them might not reach its
    /// earlier states in the new zone.
    pub fn keep_only_barriers(&mut self, inode: u64) {
        self.all
            .retain(|it| it.object.inode() != Some(inode) || super::subzones::is_barrier(it));
    }

    /// Returns the relationships of the files below the directory, each with its file's copy.
    fn below<'a>(
        &'a self,
        copies: &'a HashMap<u64, u64>,
    ) -> impl Iterator<Item = (u64, &'a Tuple)> {
        self.all.iter().filter_map(|tuple| {
            let inode = tuple.object.inode().filter(|inode| *inode != self.top)?;
            Some((*copies.get(&inode)?, tuple))
        })
    }
}

#[compile_once]
impl Shares {
    /// Reads the roles for the split of the last directory of `chain`.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the zone's roles are in doubt.
    pub fn roles_for_split(&self, chain: &[u64]) -> Result<SplitRoles> {
        let in_force = self.relation_store.index()?.grants(chain, self.clock.now());
        let files = Filter {
            object_kind: Some("file"),
            ..Filter::default()
        };
        Ok(SplitRoles {
            top: chain.last().copied().unwrap_or(ROOT),
            in_force,
            all: self.tuples_matching(&files)?,
        })
    }

    /// In the new zone, gives the users of the zone `home` the access that they had there. `copies`
    /// maps old inodes to new ones, and `rename` returns the id that a subject has here.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn adopt_roles(
        &self,
        home: &str,
        roles: &SplitRoles,
        copies: &HashMap<u64, u64>,
        rename: &(dyn Fn(&str) -> String + Sync),
    ) -> Result<()> {
        let group = |name| subject(GROUP, &guest::qualify(home, name));
        let role =
            |inode, role: Role, name| Tuple::new(Object::file(inode), role.as_str(), group(name));
        let mut tuples = vec![role(ROOT, Role::Owner, guest::ADMINS)];
        if !roles.in_force.iter().any(|tuple| tuple.relation == STOP) {
            tuples.push(role(ROOT, Role::Editor, guest::EVERYONE));
        }
        let in_force = roles.in_force.iter().map(|tuple| (ROOT, tuple));
        for (inode, tuple) in in_force.chain(roles.below(copies)) {
            let holder = &tuple.subject.object;
            let subject = match &*holder.id {
                _ if tuple.relation == STOP => {
                    // Restrictions did not apply to the administrators, who are now guests.
                    tuples.push(role(inode, Role::Owner, guest::ADMINS));
                    Object::file(inode).into()
                }
                EVERYONE => group(guest::EVERYONE),
                id => subject(&holder.kind, &rename(&unescaped(id))),
            };
            tuples.push(moved(tuple, inode, subject));
        }
        self.write_all(tuples).await
    }

    /// In the old zone, makes the mount point `point` visible to exactly those who could see the
    /// directory.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn keep_mount_point_visible(
        &self,
        point: u64,
        roles: &SplitRoles,
        copies: &HashMap<u64, u64>,
        is_subzone: bool,
    ) -> Result<()> {
        let own = roles
            .all
            .iter()
            .filter(|tuple| tuple.object.inode() == Some(roles.top));
        let own = own.map(|tuple| match &*tuple.relation {
            STOP => moved(tuple, point, Object::file(point).into()),
            _ => moved(tuple, point, tuple.subject.clone()),
        });
        // A subzone would inherit a role on the mount point itself.
        let holder = if is_subzone {
            super::subzones::inside(point)
        } else {
            point
        };
        let is_grant = |tuple: &&Tuple| ![STOP, Role::Denied.as_str()].contains(&&*tuple.relation);
        let deeper = roles.below(copies).map(|(_, tuple)| tuple).filter(is_grant);
        let deeper = deeper.map(|tuple| Tuple {
            relation: Role::Viewer.as_str().to_owned(),
            ..moved(tuple, holder, tuple.subject.clone())
        });
        self.write_all(own.chain(deeper).collect()).await
    }

    /// Restricts a directory that now exists only in the zone's history. It checks no permissions.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn restrict_former(&self, inode: u64) -> Result<()> {
        let stop = Tuple::new(Object::file(inode), STOP, Object::file(inode));
        self.write_all(vec![stop]).await
    }

    async fn write_all(&self, tuples: Vec<Tuple>) -> Result<()> {
        let changes = distinct(tuples).map(Change::Write).collect();
        self.change_all(&Context::system(), changes).await
    }
}

/// Of several relationships that differ only in their expiry, keeps the latest.
pub(super) fn distinct(mut tuples: Vec<Tuple>) -> impl Iterator<Item = Tuple> {
    tuples.sort_by_key(|tuple| (tuple.expires.is_none(), tuple.expires));
    let by_name = tuples.into_iter().map(|tuple| (name_of(&tuple), tuple));
    BTreeMap::from_iter(by_name).into_values()
}

pub(super) fn moved(tuple: &Tuple, inode: u64, subject: Subject) -> Tuple {
    Tuple {
        object: Object::file(inode),
        subject,
        ..tuple.clone()
    }
}
