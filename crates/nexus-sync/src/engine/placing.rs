//! Applies the updates that concern a [unit](crate::units), so that the tree always has one side's whole unit.

use std::collections::BTreeMap;

use nexus_fs::identity::{GIT_HEAD, PAUSE_MAX};
use nexus_kernel::{Error, Result};
use nexus_macros::{compile_once, declare_send};
use nexus_tree::path;

use super::Engine;
use super::grouping::anchors_around;
use crate::records::{Location, Row, Source, Update, Version, ancestors};
use crate::rules::narrowed;
use crate::store::{Batch, Effect, Observed};
use crate::units::{MEMBERS_MAX, Member, Shape, is_git_store, named};

/// The last content that was set aside for each member, by name.
type Follows = BTreeMap<String, Location>;

#[declare_send]
impl Engine {
    /// Returns whether a unit in the tree has a path among its members, other than as its anchor.
    pub(super) async fn is_in_unit(&self, batch: &mut Batch, path: &str) -> Result<bool> {
        if self.has_units() {
            for anchor in anchors_around(path) {
                if self.row(batch, &anchor).await?.has_member(path) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Takes an update of a single member out of the rows. Its site did not have the unit, and will make a
    /// unit of its own files when this one arrives there.
    pub(super) async fn pass_over(
        &self,
        batch: &mut Batch,
        old: &Row,
        row: &Row,
        update: &Update,
    ) -> Result<()> {
        self.count(batch, update);
        let own = (!row.heads.is_empty()).then(|| self.next_dot(batch));
        self.log_row(batch, old, row.emptied(), (Some(update), own), 0)
            .await
    }

    /// Returns whether a removal is among the objects of a repository that has changed without its site's
    /// knowledge. That change may need the object.
    pub(super) async fn may_need_object(
        &self,
        batch: &mut Batch,
        removal: &Update,
    ) -> Result<bool> {
        let Some(seen) = &removal.seen else {
            return Ok(false);
        };
        for (directory, name) in ancestors(&removal.path)
            .into_iter()
            .zip(path::names(&removal.path))
        {
            if is_git_store(name) {
                let row = self.row(batch, &path::join(directory, GIT_HEAD)).await?;
                if row
                    .heads
                    .iter()
                    .any(|it| it.unit.is_some() && !seen.covers(it.dot))
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Where a unit meets files that have rows of their own, returns the version that keeps both whole.
    #[compile_once]
    pub(super) async fn match_units(
        &self,
        batch: &mut Batch,
        old: &Row,
        row: &mut Row,
        update: &Update,
    ) -> Result<Option<Version>> {
        if let Some(shown) = old.unit() {
            let rival = row
                .winner()
                .filter(|it| it.unit.is_none() && !it.is_directory());
            let rival = rival.filter(|_| !update.context.covers(shown.dot));
            return Ok(rival.map(|rival| Version {
                clock: rival.clock + 1,
                ..shown.clone()
            }));
        }
        let is_new = |it: &&Version| it.unit.is_some() && old.head(it.dot).is_none();
        let arrival = update.heads.last().and_then(|it| row.head(it.dot));
        let Some(arrival) = arrival.filter(is_new).or(row.unit()).cloned() else {
            return Ok(None);
        };
        let (shape, revision) = (Shape::of(&old.path), self.state.scanned);
        let entries = self.entries_of(shape, revision).await?;
        let members = self.members_among(shape, entries, old, revision).await?;
        if old.is_directory() || members.iter().all(Member::is_directory) {
            return Ok(None);
        } else if members.len() > MEMBERS_MAX {
            let message = "another site has a smaller repository at this path; run `git pack-refs \
                           --all` here, or move this one away";
            return Err(Error::conflict(message).with("path", &old.path));
        }
        let is_whole = match old.winner() {
            Some(anchor) => self.has_format(shape, &anchor.value, revision).await?,
            None => false,
        };
        let mut state = self.state_of(batch, shape, members, old).await?;
        if let Some(anchor) = old.winner() {
            (state.roles, state.author) = (old.role_texts(), anchor.author.clone());
        }
        let clock = if is_whole { state.clock } else { Some(0) };
        let dot = batch.state.vector.next_of(self.origin);
        let written = old.written(state, dot, self.store.now()).pop();
        let own = written.filter(|it| !arrival.has_files_of(it));
        if own.is_some() {
            let is_kept = |head: &Version| old.losers().iter().any(|it| it.dot == head.dot);
            row.context.add(old.dots());
            row.heads
                .retain(|it| old.head(it.dot).is_none() || is_kept(it));
        }
        Ok(own.map(|it| Version {
            clock: clock.unwrap_or(it.clock),
            ..it
        }))
    }

    /// Adds the effects of a row that has or had a version of a unit, and gives the members their locations.
    #[compile_once]
    pub(super) async fn place_unit(
        &self,
        batch: &mut Batch,
        old: &Row,
        row: &mut Row,
        anchor_follows: Option<Location>,
    ) -> Result<()> {
        let shape = Shape::of(&old.path);
        let mut present = self.entries_of(shape, self.state.scanned).await?;
        let is_in_tree = old.unit().or(row.unit()).is_some();
        present.retain(|it| is_in_tree || it.name == shape.anchor_name());
        let mut is_changed = is_in_tree && differs(shape, &present, &row.as_members());
        if is_changed && let Err(in_use) = self.lock_unit(batch, shape, &present).await {
            let both = old.unit().zip(row.heads.last_mut());
            let (shown, winner) = both
                .filter(|it| it.0.value.etag == it.1.value.etag)
                .ok_or(in_use)?;
            (winner.unit, is_changed) = (shown.unit.clone(), false);
        }
        let wanted = row.as_members();
        let mut follows =
            Follows::from_iter(anchor_follows.map(|it| (shape.anchor_name().to_owned(), it)));
        self.keep_members(old, row, &present, &mut follows).await?;

        // Locks go too. A git command that still holds one then fails, instead of writing outdated files.
        for entry in present.iter().rev().filter(|_| is_changed || !is_in_tree) {
            if named(&wanted, &entry.name).is_none() {
                batch.effects.push(removal(entry.source(shape, 0)));
            }
        }
        let shown = old.unit().zip(row.winner());
        let has_lost = shown.is_some_and(|(it, winner)| !winner.lineage.contains(it.written));
        for member in &wanted {
            let (before, follows) = (
                named(&present, &member.name),
                follows.get(&member.name).copied(),
            );
            let mut roles = member.roles.clone();
            if let Some(before) = before.filter(|_| has_lost && member.name != shape.anchor_name())
            {
                roles = narrowed(&before.roles, &roles);
                batch
                    .state
                    .unrecorded
                    .extend((roles != member.roles).then(|| old.path.clone()));
            }
            if follows.is_none()
                && before.is_some_and(|it| it.value == member.value && it.roles == roles)
            {
                continue;
            }
            // SQLite notices a later state of its file, but may take a rival's state for its own.
            let is_rewritten = before.is_some_and(|it| it.value.etag != member.value.etag);
            batch.effects.push(Effect {
                source: self.source_of_member(old, member, &present),
                state: Some(Observed {
                    value: member.value.clone(),
                    roles,
                    author: row.winner().map(|it| it.author.clone()).unwrap_or_default(),
                    ..Observed::default()
                }),
                old_roles: before.map(|it| it.roles.clone()).unwrap_or_default(),
                is_replacement: is_rewritten && (has_lost || !shape.is_database()),
                follows,
            });
        }
        Ok(())
    }

    /// Keeps programs out of a unit until the commit, or fails if one is using it.
    async fn lock_unit(
        &self,
        batch: &mut Batch,
        shape: Shape<'_>,
        present: &[Member],
    ) -> Result<()> {
        let (path, is_used) = match shape {
            Shape::Database(path) => {
                let lock = self.store.lock_out(path).await?;
                let is_used = lock.is_none();
                batch.locks.extend(lock);
                (path, is_used)
            }
            Shape::Repository(path) => {
                let mut is_used = false;
                for lock in present.iter().filter(|it| shape.is_lock(it)) {
                    is_used |= lock.value.modified.abs_diff(self.store.now()) < PAUSE_MAX
                        || self
                            .store
                            .is_being_written(&shape.path_of(&lock.name))
                            .await?;
                }
                (path, is_used)
            }
        };
        if !is_used {
            return Ok(());
        }
        Err(Error::unavailable(format!(
            "a program at this site is using {}, which another site has changed; that change and all \
             later ones arrive when the program has closed it",
            path::shown(path)
        )))
    }

    /// Names the content of a member that goes into the tree. It is staged unless this site has it.
    fn source_of_member(&self, old: &Row, member: &Member, present: &[Member]) -> Source {
        let (shape, revision) = (Shape::of(&old.path), self.state.scanned);
        let here = named(present, &member.name).filter(|it| it.value.etag == member.value.etag);
        let mut source = here.unwrap_or(member).source(shape, revision);
        if here.is_none()
            && let Some(aside) = old.aside(&source.etag)
        {
            source.location = aside;
        }
        source
    }

    /// Stores the members of the versions that are not in the tree.
    async fn keep_members(
        &self,
        old: &Row,
        row: &mut Row,
        present: &[Member],
        follows: &mut Follows,
    ) -> Result<()> {
        let (shape, wanted) = (Shape::of(&old.path), row.as_members());
        let Some((winner, others)) = row.heads.split_last_mut() else {
            return Ok(());
        };
        for member in winner.members_mut() {
            member.location = Some(Location::default());
        }
        for head in others {
            let author = head.author.clone();
            for member in head
                .members_mut()
                .iter_mut()
                .filter(|it| !it.is_directory())
            {
                if member.location.is_some_and(|it| it.inode != 0) {
                    continue;
                }
                let mut source = self.source_of_member(old, member, present);
                if source.location.inode != 0 {
                    member.location = Some(source.location);
                } else if named(present, &member.name)
                    .is_some_and(|it| it.value.etag == source.etag)
                {
                    member.location =
                        Some(self.store.locate(&source.path, self.state.scanned).await?);
                } else {
                    // As a version of a file in the tree, the content is within the reach of an erasure.
                    let file = named(&wanted, &member.name).filter(|it| !it.is_directory());
                    let name = file.map_or(shape.anchor_name(), |it| &it.name);
                    source.path = shape.path_of(name);
                    let aside = self
                        .store
                        .set_aside(&source, &author, follows.get(name).copied());
                    member.location = Some(aside.await?);
                    follows.extend(member.location.map(|it| (name.to_owned(), it)));
                }
            }
        }
        Ok(())
    }

    /// Stores the staged members of a loser that a rename brings along.
    pub(super) async fn set_members_aside(&self, loser: &mut Version, anchor: &str) -> Result<()> {
        let author = loser.author.clone();
        for member in loser
            .members_mut()
            .iter_mut()
            .filter(|it| !it.is_directory())
        {
            let source = member.source(Shape::of(anchor), self.state.scanned);
            member.location = Some(self.store.set_aside(&source, &author, None).await?);
        }
        Ok(())
    }
}

/// Returns whether the tree lacks a member, or has another content that matters.
fn differs(shape: Shape<'_>, present: &[Member], wanted: &[Member]) -> bool {
    let is_among =
        |one: &Member, all| named(all, &one.name).is_some_and(|it| it.value.etag == one.value.etag);
    let is_idle = |it: &Member| {
        !wanted.is_empty() && (shape.is_lock(it) || shape.is_database() && it.value.size == 0)
    };
    !wanted.iter().all(|it| is_among(it, present))
        || !present.iter().all(|it| is_among(it, wanted) || is_idle(it))
}

fn removal(source: Source) -> Effect {
    Effect {
        source: Source {
            path: source.path,
            ..Source::default()
        },
        state: None,
        old_roles: Vec::new(),
        is_replacement: false,
        follows: None,
    }
}

impl Row {
    /// Returns the entries that the winner puts in the tree. A winner that is not a unit is only the anchor.
    fn as_members(&self) -> Vec<Member> {
        let (Some(winner), anchor) = (self.winner(), Shape::of(&self.path).anchor_name()) else {
            return Vec::new();
        };
        let mut members = winner.members().to_vec();
        members.extend(winner.unit.is_none().then(|| Member {
            name: anchor.to_owned(),
            value: winner.value.clone(),
            ..Member::default()
        }));
        for member in members.iter_mut().filter(|it| it.name == anchor) {
            member.roles = self.role_texts();
        }
        members
    }

    /// Returns where a version that is not in the tree keeps a content.
    fn aside(&self, etag: &[u8]) -> Option<Location> {
        let mut all = self.heads.iter().flat_map(Version::asides);
        all.find(|it| it.0.etag == etag).map(|it| it.1)
    }
}
