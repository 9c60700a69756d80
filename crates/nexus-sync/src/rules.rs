//! The rules for one path: which versions survive an update, which of them is in the tree, and what a
//! local change replaces. The outcome depends only on the set of updates, and not on their order.

use crate::records::{
    Base, DIRECTORY, FILE, Location, Revoked, Role, Row, SYSTEM, Source, Update, Value, Version,
};
use crate::store::Observed;
use crate::units::{Member, Shape};
use crate::vector::{Dot, Lineage, Vector};

/// A write keeps this many losers listed. Older ones remain as versions.
const LOSERS_MAX: usize = 16;
const IDENTITIES_MAX: usize = 32;
/// A directory remembers this many lifted barriers. A concurrent change can bring an older one back.
const LIFTED_MAX: usize = 256;

/// A rule that the tests break on purpose, to show that their checks notice.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Rule {
    RankDecides,
    EditBeatsDelete,
    SeenStaysDeleted,
    RestrictionComesFirst,
}

#[cfg(test)]
thread_local!(pub(crate) static BROKEN: std::cell::Cell<Option<Rule>> = const { std::cell::Cell::new(None) });

impl Rule {
    fn holds(self) -> bool {
        #[cfg(test)]
        if BROKEN.get() == Some(self) {
            return false;
        }
        true
    }
}

/// Returns whether a role takes access away.
pub(crate) fn is_barrier(text: &str) -> bool {
    text == "stop" || text.starts_with("denied@")
}

/// Returns the barriers that either list of roles has, and the grants that both have.
pub(crate) fn narrowed(old: &[String], new: &[String]) -> Vec<String> {
    let is_kept = |text: &&String| is_barrier(text) || old.contains(text) && new.contains(text);
    let kept = std::collections::BTreeSet::from_iter(old.iter().chain(new).filter(is_kept));
    kept.into_iter().cloned().collect()
}

impl Role {
    pub(crate) fn is_barrier(&self) -> bool {
        is_barrier(&self.text) && Rule::RestrictionComesFirst.holds()
    }
}

impl Revoked {
    fn covers(&self, role: &Role) -> bool {
        match role.is_barrier() {
            true => self.barriers.contains(&role.dot),
            false => self.grants.covers(role.dot),
        }
    }

    fn lift(&mut self, barrier: Dot) {
        if !self.barriers.contains(&barrier) {
            self.barriers.push(barrier);
            self.barriers
                .drain(..self.barriers.len().saturating_sub(LIFTED_MAX));
        }
    }
}

impl Version {
    pub(crate) fn is_directory(&self) -> bool {
        self.value.kind == DIRECTORY
    }

    pub(crate) fn is_same_entry(&self, other: &Self) -> bool {
        self.identities
            .iter()
            .any(|it| other.identities.contains(it))
    }

    /// Returns whether `other` is a late change of the file that gave up its name to this one.
    pub(crate) fn displaces(&self, other: &Self) -> bool {
        self.displaced != other.displaced
            && self
                .displaced
                .iter()
                .any(|it| other.identities.contains(it))
    }

    /// A directory beats a file, a later content an earlier one, and a merged text its inputs.
    fn rank(&self) -> impl Ord + use<> {
        (
            self.is_directory(),
            self.clock,
            self.written,
            self.inputs.len(),
            self.dot,
        )
    }

    /// Returns whether nothing of the other version's content is lost if this one is kept.
    fn absorbs(&self, other: &Self) -> bool {
        self.value.etag == other.value.etag
            || self.lineage.contains(other.written)
            || self.has_files_of(other)
    }

    /// Returns the versions that users wrote, and that this one stands for.
    pub(crate) fn originals(&self) -> Vec<Dot> {
        match self.inputs.is_empty() {
            true => vec![self.dot],
            false => self.inputs.clone(),
        }
    }

    /// Names the content, given a revision at which the version's row was current.
    pub(crate) fn source(&self, path: &str, revision: u64) -> Source {
        Source::new(path.to_owned(), &self.value, self.location, revision)
    }

    /// Names the content of a file, or those of a unit's members, and says whether the site had each.
    pub(crate) fn sources(&self, path: &str, revision: u64) -> Vec<(Source, bool)> {
        if self.unit.is_none() && !self.is_directory() {
            return vec![(self.source(path, revision), self.location.is_some())];
        }
        let files = self.members().iter().filter(|it| !it.is_directory());
        let source = |it: &Member| (it.source(Shape::of(path), revision), it.location.is_some());
        files.map(source).collect()
    }

    /// Returns the contents that are kept outside the tree.
    pub(crate) fn asides(&self) -> impl Iterator<Item = (&Value, Location)> {
        let members = self.members().iter().map(|it| (&it.value, it.location));
        let all = members.chain([(&self.value, self.location)]);
        all.filter_map(|(value, at)| Some((value, at.filter(|it| it.inode != 0)?)))
    }

    /// Returns the version as another site's, whose locations mean nothing here.
    pub(crate) fn unlocated(&self) -> Self {
        let mut version = self.clone();
        version.location = None;
        for member in version.members_mut() {
            member.location = None;
        }
        version
    }
}

impl Row {
    pub(crate) fn empty(path: &str) -> Self {
        Self {
            path: path.to_owned(),
            ..Self::default()
        }
    }

    pub(crate) fn winner(&self) -> Option<&Version> {
        self.heads.last()
    }

    /// Returns the winner if it is a unit.
    pub(crate) fn unit(&self) -> Option<&Version> {
        self.winner().filter(|it| it.unit.is_some())
    }

    /// Returns whether a path lies in the unit that this row has in the tree.
    pub(crate) fn has_member(&self, path: &str) -> bool {
        self.unit().is_some() && Shape::of(&self.path).name_of(path).is_some()
    }

    /// Returns what the tree has if the row describes it.
    pub(crate) fn observed(&self) -> Option<Observed> {
        self.winner().map(|it| Observed {
            value: it.value.clone(),
            roles: self.role_texts(),
            author: it.author.clone(),
            unit: it.unit.clone(),
            clock: None,
        })
    }

    /// Returns the row after a removal of all its versions.
    pub(crate) fn emptied(&self) -> Self {
        let mut row = Self {
            heads: Vec::new(),
            ..self.clone()
        };
        row.context.add(self.dots());
        row
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.winner().is_some_and(Version::is_directory)
    }

    pub(crate) fn dots(&self) -> Vec<Dot> {
        self.heads.iter().map(|head| head.dot).collect()
    }

    pub(crate) fn head(&self, dot: Dot) -> Option<&Version> {
        self.heads.iter().find(|head| head.dot == dot)
    }

    /// Returns whether the site has ever had a version.
    pub(crate) fn has_seen(&self, vector: &Vector, dot: Dot) -> bool {
        self.head(dot).is_some()
            || (vector.covers(dot) || self.context.covers(dot)) && Rule::SeenStaysDeleted.holds()
    }

    /// Applies an update. A version survives unless one side has seen it and no longer has it.
    pub(crate) fn joined(&self, update: &Update, vector: &Vector) -> Self {
        let mut row = self.clone();
        row.heads.retain(|head| {
            let is_unseen = !update.context.covers(head.dot)
                && (Rule::EditBeatsDelete.holds() || !update.heads.is_empty());
            is_unseen || update.heads.iter().any(|it| it.dot == head.dot)
        });
        for head in update
            .heads
            .iter()
            .filter(|head| !self.has_seen(vector, head.dot))
        {
            row.insert(head.unlocated());
        }
        let alive = row.dots();
        row.heads
            .retain(|head| head.inputs.iter().all(|input| alive.contains(input)));
        row.context.add(update.context.dots());
        row
    }

    pub(crate) fn insert(&mut self, head: Version) {
        let is_below = |it: &Version| {
            it.rank() < head.rank() || !Rule::RankDecides.holds() && !it.is_directory()
        };
        let position = self.heads.partition_point(is_below);
        self.heads.insert(position, head);
    }

    /// Returns the versions whose content is not in the tree, highest rank first. These are the conflicts.
    pub(crate) fn losers(&self) -> Vec<&Version> {
        let Some((winner, others)) = self.heads.split_last() else {
            return Vec::new();
        };
        let mut losers: Vec<&Version> = Vec::new();
        for head in others.iter().rev().filter(|head| head.inputs.is_empty()) {
            if !winner.absorbs(head) && !losers.iter().any(|higher| higher.absorbs(head)) {
                losers.push(head);
            }
        }
        losers
    }

    /// Returns the versions that users wrote, and that have the winner's kind.
    fn of_winning_kind(&self) -> impl Iterator<Item = &Version> {
        let is_directory = self.is_directory();
        self.heads
            .iter()
            .filter(move |head| head.inputs.is_empty() && head.is_directory() == is_directory)
    }

    fn has_revoked(&self, role: &Role) -> bool {
        self.of_winning_kind()
            .any(|head| head.revoked.covers(role) && !head.roles.contains(role))
    }

    /// Returns whether a grant is suspended, because it would open a restricted directory that another site
    /// created separately under the same name.
    fn suspends(&self, head: &Version, role: &Role) -> bool {
        let has = |it: &Version, text: &str| it.roles.iter().any(|role| role.text == text);
        let mut others = self
            .of_winning_kind()
            .filter(|it| !it.identities.is_empty() && !it.is_same_entry(head));
        self.path != "/"
            && !is_barrier(&role.text)
            && others.any(|it| has(it, "stop") && !has(it, &role.text))
    }

    pub(crate) fn has_suspended_grants(&self) -> bool {
        self.of_winning_kind()
            .any(|head| head.roles.iter().any(|role| self.suspends(head, role)))
    }

    /// Returns the identities of a version that a change with this dot writes.
    fn identities(&self, dot: Dot, is_directory: bool) -> Vec<u64> {
        let same = self
            .heads
            .iter()
            .filter(|it| it.is_directory() == is_directory);
        let mut all: Vec<u64> = same.flat_map(|it| &it.identities).copied().collect();
        all.sort_unstable();
        all.dedup();
        all.truncate(IDENTITIES_MAX);
        if all.is_empty() {
            let hash =
                blake3::hash(format!("{} {} {}", dot.origin, dot.counter, self.path).as_bytes());
            all.extend(
                hash.as_bytes()
                    .first_chunk()
                    .copied()
                    .map(u64::from_be_bytes),
            );
        }
        all
    }

    /// Returns the roles in force: those that a concurrent version has, and that none has revoked.
    pub(crate) fn roles(&self) -> Vec<Role> {
        if self.heads.iter().all(|head| head.roles.is_empty()) {
            return Vec::new();
        }
        let all = self.of_winning_kind().flat_map(|head| {
            head.roles
                .iter()
                .filter(move |role| !self.suspends(head, role))
        });
        let mut roles: Vec<Role> = all
            .filter(|role| !self.has_revoked(role))
            .cloned()
            .collect();
        roles.sort_by(|one, other| (&one.text, one.dot).cmp(&(&other.text, other.dot)));
        roles.dedup();
        roles
    }

    /// Returns the roles as the zone stores them. Of several that differ in their expiry, one counts.
    pub(crate) fn role_texts(&self) -> Vec<String> {
        let mut names = std::collections::BTreeSet::new();
        let texts = self.roles().into_iter().map(|role| role.text);
        texts
            .filter(|text| names.insert(text.split('[').next().map(str::to_owned)))
            .collect()
    }

    /// Returns whether a directory here lacks a barrier that nobody has lifted.
    pub(crate) fn lacks(&self, barrier: &Role) -> bool {
        let is_known = || {
            self.of_winning_kind()
                .any(|head| head.roles.contains(barrier))
                || self.has_revoked(barrier)
        };
        !(self.is_directory() && is_known())
    }

    /// Returns whether the entries of this directory would lose it, or lose its protection.
    pub(crate) fn is_undermined_by(&self, next: &Self) -> bool {
        self.is_directory()
            && (!next.is_directory()
                || self
                    .roles()
                    .iter()
                    .any(|it| it.is_barrier() && next.lacks(it)))
    }

    pub(crate) fn revoked(&self) -> Revoked {
        let mut revoked = Revoked::default();
        for head in self.of_winning_kind() {
            revoked.grants.add(head.revoked.grants.dots());
            head.revoked
                .barriers
                .iter()
                .for_each(|dot| revoked.lift(*dot));
        }
        revoked
    }

    /// Returns the lineage of the content in the tree.
    pub(crate) fn lineage(&self) -> Lineage {
        let mut lineage = Lineage::default();
        let absorbed = self
            .heads
            .iter()
            .filter(|head| self.winner().is_some_and(|it| it.absorbs(head)));
        absorbed
            .filter(|head| head.inputs.is_empty())
            .for_each(|head| lineage.unite(&head.lineage));
        lineage
    }

    pub(crate) fn as_base(&self) -> Option<Base> {
        let winner = self.winner().filter(|it| it.value.kind == FILE)?;
        Some(Base {
            dots: winner.originals(),
            lineage: self.lineage(),
            etag: winner.value.etag.clone(),
            size: winner.value.size,
            aside: winner.location.filter(|it| it.inode != 0),
        })
    }

    /// Returns a version that keeps this directory alive, or creates one if the row has none.
    pub(crate) fn revived(&self, dot: Dot, mut roles: Vec<Role>) -> Version {
        let plain = Value {
            kind: DIRECTORY,
            mode: 0o755,
            owner: SYSTEM.to_owned(),
            ..Value::default()
        };
        let mut version = Version {
            value: plain,
            author: SYSTEM.to_owned(),
            ..Version::default()
        };
        if let Some(winner) = self.winner().filter(|it| it.is_directory()) {
            version = Version {
                revoked: self.revoked(),
                ..winner.clone()
            };
            roles.extend(self.roles());
        }
        Version {
            dot,
            roles,
            is_revived: true,
            ..version
        }
    }

    /// Returns whether the row describes what is in the tree.
    pub(crate) fn describes(&self, seen: Option<&Observed>) -> bool {
        self.winner().map(|it| &it.value) == seen.map(|it| &it.value)
            && seen.is_none_or(|it| it.roles == self.role_texts())
    }

    /// Returns the heads after a local write. It replaces every version except the losers.
    pub(crate) fn written(&self, seen: Observed, dot: Dot, time: i64) -> Vec<Version> {
        let losers = self
            .losers()
            .into_iter()
            .filter(|it| it.value.etag != seen.value.etag);
        let mut heads: Vec<Version> = losers.take(LOSERS_MAX).cloned().collect();
        heads.reverse();
        let inherited = self
            .winner()
            .map(|it| (it.former.clone(), it.displaced.clone()));
        let (former, displaced) = inherited.unwrap_or_default();
        let (time, outranked) = seen.clock.map_or((time, &self.heads), |it| (it, &heads));
        let mut version = Version {
            dot,
            written: dot,
            clock: outranked.iter().map(|it| it.clock + 1).fold(time, i64::max),
            author: seen.author,
            identities: self.identities(dot, seen.value.kind == DIRECTORY),
            former,
            displaced,
            value: seen.value,
            unit: seen.unit,
            revoked: self.revoked(),
            kept: heads.iter().map(|it| it.dot).collect(),
            location: Some(Location::default()),
            ..Version::default()
        };
        for head in self.of_winning_kind() {
            let suspended = head.roles.iter().filter(|role| self.suspends(head, role));
            version.revoked.grants.add(suspended.map(|role| role.dot));
        }
        for role in self.roles() {
            match seen.roles.binary_search(&role.text) {
                Ok(_) => version.roles.push(role),
                Err(_) if role.is_barrier() => version.revoked.lift(role.dot),
                Err(_) => version.revoked.grants.add([role.dot]),
            }
        }
        let is_new = |text: &String| {
            version
                .roles
                .binary_search_by(|it| it.text.cmp(text))
                .is_err()
        };
        let added: Vec<_> = seen
            .roles
            .into_iter()
            .filter(is_new)
            .map(|text| Role { text, dot })
            .collect();
        version.roles.extend(added);
        if !version.is_directory() {
            self.inherit_content(&mut version);
        }
        heads.push(version);
        heads
    }

    /// Relates the content of a new version to that in the tree.
    fn inherit_content(&self, version: &mut Version) {
        version.lineage = self.lineage();
        let parent = self.winner().map(|it| it.dot).unwrap_or_default();
        version.lineage.push(parent, version.dot);
        let same = self
            .winner()
            .filter(|it| it.value.etag == version.value.etag);
        version.appends = same.and_then(|it| it.appends.clone());
        // A change of attributes must not outrank a concurrent edit.
        if let Some(same) = same.filter(|it| it.inputs.is_empty()) {
            (version.written, version.clock) = (same.written, same.clock);
            (version.author, version.site) = (same.author.clone(), same.site.clone());
            version.renamed_from.clone_from(&same.renamed_from);
        }
    }
}
