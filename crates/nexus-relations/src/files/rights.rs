//! Computes and explains the access that one user or agent has to files at a given time.

use std::collections::BTreeMap;

use nexus_kernel::Timestamp;

use super::groups::Membership;
use super::index::{Index, inode};
use super::marks::Marks;
use super::model::{Access, Principal};
use crate::check::Decision;
use crate::engine::Engine;
use crate::explain::{Explanation, Obstacle};
use crate::schema::RuleId;
use crate::store::{Edge, Holders, ObjectId};
use crate::tuple::{Object, Tuple};

/// The rights of one principal at one time. A chain is the list of inode numbers from the root down
/// to a file.
///
/// This type borrows the [`Files`](crate::Files), so no change can happen between calls. None of
/// its methods can fail.
#[derive(Clone, Copy)]
pub struct Rights<'a> {
    engine: &'a Engine,
    index: &'a Index,
    principal: ObjectId,
    everyone: ObjectId,
    groups: &'a [Membership],
    marks: Marks,
    /// Whether `principal` is a group, so that these are the rights that its members have.
    is_group: bool,
    now: Timestamp,
}

impl<'a> Rights<'a> {
    pub(super) fn new(
        engine: &'a Engine,
        index: &'a Index,
        who: Principal<'_>,
        now: Timestamp,
    ) -> Self {
        let (store, model) = (engine.store(), &index.model);
        let (principal, everyone) = match who {
            Principal::User(id) => (store.find(model.user, id), index.all_users),
            Principal::Agent(id) => (store.find(model.agent, id), index.all_agents),
        };
        let principal = principal.unwrap_or(ObjectId::UNKNOWN);
        let (groups, marks) = index.groups.of(store, model.member, principal);
        let marks = marks.with(principal).with(everyone);
        Self {
            engine,
            index,
            principal,
            everyone,
            groups,
            marks,
            is_group: false,
            now,
        }
    }

    /// Returns the rights that every member of a group has, or `None` if no relationship names the
    /// group. They do not include grants to everyone, or to other groups that contain this one.
    pub(super) fn of_group(
        engine: &'a Engine,
        index: &'a Index,
        group: &str,
        now: Timestamp,
    ) -> Option<Self> {
        let principal = engine.store().find(index.model.group, group)?;
        Some(Self {
            engine,
            index,
            principal,
            everyone: ObjectId::UNKNOWN,
            groups: &[],
            marks: Marks::default().with(principal),
            is_group: true,
            now,
        })
    }

    /// Returns the same rights without the grants to everyone.
    #[must_use]
    pub fn without_everyone(self) -> Self {
        Self {
            everyone: ObjectId::UNKNOWN,
            ..self
        }
    }

    /// Returns the ids of the groups that the principal is in, directly or through other groups.
    pub fn groups(&self) -> impl Iterator<Item = String> {
        let groups = self.groups.iter().filter(|way| self.now <= way.last);
        groups.map(|way| self.engine.object(way.group).id)
    }

    /// Returns the principal's access to the last file of a chain.
    #[must_use]
    pub fn access(&self, chain: &[u64]) -> Access {
        self.access_given(chain, Access::None)
    }

    /// Like [`Rights::access`], for a principal that inherits `from_above` at the start of the
    /// chain.
    #[must_use]
    pub fn access_given(&self, chain: &[u64], from_above: Access) -> Access {
        self.unless_denied(chain, from_above)
            .unwrap_or(Access::None)
    }

    /// Returns a function that computes [`Rights::access_given`] for an entry of a directory from
    /// its inode. The directory's chain is walked only once.
    pub fn access_in(&self, directory: &[u64], given: Access) -> impl Fn(u64) -> Access + use<'a> {
        let (rights, inherited) = (*self, self.unless_denied(directory, given));
        move |inode| match inherited {
            Some(inherited) if rights.index.shared.may_have(inode) => {
                rights.access_given(&[inode], inherited)
            }
            Some(inherited) => inherited,
            None => Access::None,
        }
    }

    /// Returns the principal's access, or `None` if the principal is denied, which no grant further
    /// down can override.
    #[must_use]
    pub fn unless_denied(&self, chain: &[u64], from_above: Access) -> Option<Access> {
        let (store, model) = (self.engine.store(), &self.index.model);
        let (mut access, mut inherits, mut is_denied) = (Access::None, true, false);
        for shared in self.index.upwards(chain) {
            if (inherits || shared.denies) && self.marks.may_meet(&shared.marks) {
                self.for_naming(shared.file, self.now, |edge| {
                    if store.counts(edge, self.now) {
                        is_denied |= edge.relation == model.denied;
                        if inherits {
                            access = access.max(model.grants(edge.relation));
                        }
                    }
                });
            }
            inherits &= !shared.stops;
        }
        match (is_denied, inherits) {
            (true, _) => None,
            (false, true) => Some(access.max(from_above)),
            (false, false) => Some(access),
        }
    }

    /// Returns whether something below a directory could be hidden from the principal. `false`
    /// guarantees that the principal may view the directory and everything below it. This crate
    /// does not know the tree, so each of the [`Rights::barriers`] that is not on the chain is
    /// assumed to be below.
    #[must_use]
    pub fn may_hide_below(&self, chain: &[u64]) -> bool {
        self.access(chain) == Access::None || self.barriers().any(|inode| !chain.contains(&inode))
    }

    /// Returns the inodes that the principal cannot view even with access to the parent: those with
    /// a denial, and those where inheritance stops without a grant for the principal. They are
    /// unordered and may repeat.
    pub fn barriers(&self) -> impl Iterator<Item = u64> {
        self.barriers_to(Access::View)
    }

    /// Like [`Rights::barriers`], for any access level.
    pub fn barriers_to(&self, wanted: Access) -> impl Iterator<Item = u64> {
        let stops = self.index.stops.iter().copied();
        let closed = stops.filter(move |inode| self.access(&[*inode]) < wanted);
        closed.chain(self.denials())
    }

    /// Returns the inodes at which the principal is denied.
    pub fn denials(&self) -> impl Iterator<Item = u64> {
        self.named_as(self.index.model.denied)
    }

    /// Returns the inodes with a grant for the principal, one of its groups or everyone, each with
    /// the highest level granted. A denial on the inode or above it may override the grant, so call
    /// [`Rights::access`] before showing one.
    #[must_use]
    pub fn granted(&self) -> BTreeMap<u64, Access> {
        let model = &self.index.model;
        let mut granted = BTreeMap::new();
        for relation in [model.viewer, model.editor, model.owner] {
            let access = model.grants(relation);
            granted.extend(self.named_as(relation).map(|inode| (inode, access)));
        }
        granted
    }

    /// Explains why the principal does or does not have `wanted` access to the last file of a
    /// chain. A proof is the nearest grant, followed by the memberships that lead to the principal.
    /// An exclusion is a denial with its memberships, or a stop with the proof that it cuts off.
    #[must_use]
    pub fn explain(&self, chain: &[u64], wanted: Access) -> Explanation {
        let Some(relation) = wanted.relation() else {
            return Explanation::new(Decision::Yes, Vec::new(), Vec::new());
        };
        let (store, model) = (self.engine.store(), &self.index.model);
        let (mut proof, mut stop) = (None, None::<Tuple>);
        let (mut obstacles, mut lost) = (Vec::new(), Vec::new());
        let has_expired = |tuple: &&Tuple| tuple.expires.is_some_and(|end| end <= self.now);
        for shared in self.index.upwards(chain) {
            self.for_naming(shared.file, Timestamp(i64::MIN), |edge| {
                let mut way = self.way(shared.file, edge);
                match (way.iter().find(has_expired), &stop) {
                    (None, _) if edge.relation == model.denied => {
                        obstacles.push(Obstacle::Excluded(way));
                    }
                    _ if model.grants(edge.relation) < wanted || proof.is_some() => {}
                    (None, None) => proof = Some(way),
                    (None, Some(stop)) => {
                        way.insert(0, stop.clone());
                        lost.push(Obstacle::Excluded(way));
                    }
                    (Some(expired), None) => lost.push(Obstacle::Expired(expired.clone())),
                    (Some(_), Some(_)) => {}
                }
            });
            let here = self.index.stop(store, shared.file);
            stop = stop.or_else(|| Some(self.engine.tuple(shared.file, here?)));
        }
        match proof {
            Some(proof) if obstacles.is_empty() => {
                return Explanation::new(Decision::Yes, proof, obstacles);
            }
            Some(_) => {}
            None => {
                obstacles.extend(lost);
                obstacles.extend(chain.last().map(|inode| Obstacle::Missing {
                    object: Object::file(*inode),
                    relation: relation.to_owned(),
                }));
            }
        }
        Explanation::new(Decision::No, Vec::new(), obstacles)
    }

    /// Returns a tuple that names the principal or one of its groups, followed by the memberships
    /// that lead to the principal.
    fn way(&self, file: ObjectId, edge: &Edge) -> Vec<Tuple> {
        let (store, member) = (self.engine.store(), self.index.model.member);
        let mut way = vec![self.engine.tuple(file, edge)];
        let mut group = edge.subject;
        while let Some(&Membership { through, .. }) = self.membership(group) {
            let edge = store.edge(group, member, self.holders(through), through);
            way.extend(edge.map(|edge| self.engine.tuple(group, edge)));
            group = through;
        }
        way
    }

    /// Visits the tuples of a file, including expired ones, that name the principal, everyone, or a
    /// group that the principal is in at `moment`. Iterates over the file's tuples or the
    /// principal's groups, whichever is cheaper.
    fn for_naming(&self, file: ObjectId, moment: Timestamp, mut visit: impl FnMut(&'a Edge)) {
        let (store, roles) = (self.engine.store(), self.index.model.roles());
        let look_ups = roles.len() * (2 + self.groups.len());
        if let Some(edges) = store
            .few_edges(file)
            .filter(|edges| edges.len() <= look_ups)
        {
            let names_them = |edge: &&Edge| match edge.holders {
                _ if self.is_group => edge.subject == self.principal,
                Holders::ITSELF => edge.subject == self.principal || edge.subject == self.everyone,
                _ => self
                    .membership(edge.subject)
                    .is_some_and(|way| moment <= way.last),
            };
            return edges.iter().filter(names_them).for_each(visit);
        }
        for subject in self.subjects(moment) {
            let edge = |role| store.edge(file, role, self.holders(subject), subject);
            roles.into_iter().filter_map(edge).for_each(&mut visit);
        }
    }

    /// Returns the inodes on which the principal has `relation`.
    fn named_as(&self, relation: RuleId) -> impl Iterator<Item = u64> {
        let store = self.engine.store();
        self.subjects(self.now)
            .flat_map(move |subject| store.edges_into(subject, Some(relation)))
            .filter(|(_, edge)| store.counts(edge, self.now))
            .map(|(file, _)| inode(store, file))
    }

    /// Returns the subjects that match the principal at a given time: itself, its wildcard and its
    /// groups.
    fn subjects(&self, moment: Timestamp) -> impl Iterator<Item = ObjectId> {
        let groups = self.groups.iter().filter(move |way| moment <= way.last);
        [self.principal, self.everyone]
            .into_iter()
            .chain(groups.map(|way| way.group))
    }

    fn holders(&self, subject: ObjectId) -> Holders {
        if !self.is_group && (subject == self.principal || subject == self.everyone) {
            Holders::ITSELF
        } else {
            Holders::of(self.index.model.member)
        }
    }

    fn membership(&self, group: ObjectId) -> Option<&Membership> {
        let at = self.groups.binary_search_by_key(&group, |way| way.group);
        at.ok().map(|at| &self.groups[at])
    }
}
