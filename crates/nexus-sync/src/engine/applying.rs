//! Applies the updates of other sites to the rows and the tree, in one commit.

use std::collections::HashMap;
use std::sync::Arc;

use nexus_kernel::Result;
use nexus_macros::declare_send;
use nexus_tree::path::is_within;

use super::replaying::rebased;
use super::{Engine, busy};
use crate::messages::refused;
use crate::records::{FORMAT_UNITS, Location, Role, Row, Source, Update, Version, ancestors};
use crate::store::{Batch, Effect};
use crate::units::has_unit;
use crate::vector::Dot;

const ATTEMPTS_MAX: usize = 32;

/// A content that must be staged before an update is applied.
pub(crate) struct Want {
    pub remote: Source,
    /// The same content at this site, or else what the path has now.
    pub local: Option<Source>,
}

impl Want {
    pub(crate) fn is_here(&self) -> bool {
        self.local
            .as_ref()
            .is_some_and(|it| it.etag == self.remote.etag && it.size == self.remote.size)
    }
}

/// Refuses two sizes for one content. Its hash confirms a size only when it is fetched, which happens at most
/// once, and a row with a false size would stop every site that this one passes it on to.
fn check_sizes(wants: &[Want]) -> Result<()> {
    let mut sizes = HashMap::new();
    for source in wants
        .iter()
        .flat_map(|it| it.local.iter().chain([&it.remote]))
    {
        if *sizes.entry(&source.etag).or_insert(source.size) != source.size {
            return Err(refused("a content with the wrong size").with("path", &source.path));
        }
    }
    Ok(())
}

#[declare_send]
impl Engine {
    pub(crate) async fn wanted(&self, updates: &[Update]) -> Result<Vec<Want>> {
        let (mut wants, vector) = (Vec::new(), &self.state.vector);
        let mut rename = None;
        for update in updates {
            let begun = update.moved_from.as_ref().map(|from| (&update.path, from));
            rename = begun.or(rename.filter(|(to, _): &(&String, _)| is_within(&update.path, to)));
            for head in &update.heads {
                if head.is_directory() || vector.covers(head.dot) {
                    continue;
                }
                let row = self.store.row(&update.path).await?;
                if !row.has_seen(vector, head.dot) {
                    let mut rows = vec![row];
                    if let Some((to, from)) = rename {
                        rows.push(self.store.row(&rebased(&update.path, to, from)).await?);
                    }
                    wants.extend(self.wants_of(head, &update.path, &rows));
                }
            }
        }
        check_sizes(&wants).map(|()| wants)
    }

    /// Pairs each content of a head with what the rows have of it.
    fn wants_of(&self, head: &Version, path: &str, rows: &[Arc<Row>]) -> Vec<Want> {
        let (mut by_etag, mut by_path) = (HashMap::new(), HashMap::new());
        for row in rows.iter().rev() {
            for own in &row.heads {
                for (source, _) in own.sources(&row.path, self.state.scanned) {
                    let is_anchor = source.path == row.path;
                    let place = if is_anchor { path } else { &source.path };
                    by_path.insert(place.to_owned(), source.clone());
                    by_etag.insert(source.etag.clone(), source);
                }
            }
        }
        let wants = head.sources(path, 0).into_iter().map(|(remote, is_there)| {
            let local = by_etag
                .get(&remote.etag)
                .or(by_path.get(&remote.path))
                .cloned();
            (Want { remote, local }, is_there)
        });
        let wants = wants.filter(|(want, is_there)| *is_there || want.is_here());
        wants.map(|it| it.0).collect()
    }

    /// Applies as many updates as fit in one commit, and returns their number. If a local commit gets in
    /// between, the next attempt pauses local commits, so a busy site still receives changes.
    pub(crate) async fn apply(&mut self, updates: &[Update]) -> Result<usize> {
        let mut may_replay = true;
        for attempt in 0..ATTEMPTS_MAX {
            self.scan().await?;
            let mut pause = None;
            if attempt > 0 {
                pause = Some(self.store.pause().await);
                self.scan().await?;
            }
            let mut batch = self.begin().await?;
            if may_replay && let Some(count) = self.replayable(&mut batch, updates).await? {
                match self.replay(batch, &updates[..count], pause).await? {
                    Some(true) => return Ok(count),
                    outcome => may_replay = outcome.is_none(),
                }
                continue;
            }
            if let Some(first) = updates.first() {
                self.note_clash(&mut batch, first).await?;
            }
            let count = self.plan(&mut batch, updates, pause.is_some()).await?;
            if count > 0 && (batch.by.is_none() || self.try_commit(batch, pause).await?) {
                return Ok(count);
            }
        }
        Err(busy())
    }

    /// A commit has one author, and changes a path only once. An update that may end in a conflict has
    /// a commit to itself, under a pause, because planning it already stores the losing content.
    #[nexus_macros::compile_once]
    async fn plan(&self, batch: &mut Batch, updates: &[Update], is_paused: bool) -> Result<usize> {
        for (done, update) in updates.iter().enumerate() {
            if let Some(id) = update.id {
                match id.counter.saturating_sub(batch.state.vector.of(id.origin)) {
                    0 => continue,
                    1 if id.origin != self.origin => {}
                    _ => return Err(refused("changes out of order")),
                }
            }
            if done > 0 && update.moved_from.is_some() {
                return Ok(done);
            }
            let is_changed = batch
                .rows
                .get(&update.path)
                .is_some_and(|slot| slot.new.is_some());
            if batch
                .by
                .as_ref()
                .is_some_and(|by| *by != update.by || is_changed || batch.is_full())
            {
                return Ok(done);
            }
            self.check_vector(&update.context)?;
            let old = self.row(batch, &update.path).await?;
            let row = old.joined(update, &batch.state.vector);
            if self.is_in_unit(batch, &update.path).await? {
                batch.by.get_or_insert_with(|| update.by.clone());
                self.pass_over(batch, &old, &row, update).await?;
                continue;
            }
            let mut parents = Vec::new();
            if row.heads.iter().any(|head| old.head(head.dot).is_none()) {
                parents = self.missing_parents(batch, update).await?;
            }
            let replaces_directory = !row.heads.is_empty() && old.is_undermined_by(&row);
            let has_unit = has_unit(&old.heads) || has_unit(&row.heads);
            let is_alone =
                replaces_directory || has_unit || !parents.is_empty() || !row.losers().is_empty();
            if is_alone && (batch.by.is_some() || !is_paused) {
                return Ok(done);
            }
            batch.by.get_or_insert_with(|| update.by.clone());
            for (path, barriers) in parents {
                let (above, dot) = (self.row(batch, &path).await?, self.next_dot(batch));
                let mut revived = Row::clone(&above);
                revived.insert(above.revived(dot, barriers));
                self.settle(batch, &above, revived, None, Some(dot)).await?;
            }
            self.receive(batch, &old, row, update).await?;
            if is_alone {
                return Ok(done + 1);
            }
        }
        Ok(updates.len())
    }

    /// Returns the ancestors that are not directories here, or that lack the barriers which protected
    /// the update at its origin.
    pub(super) async fn missing_parents(
        &self,
        batch: &mut Batch,
        update: &Update,
    ) -> Result<Vec<(String, Vec<Role>)>> {
        let mut missing = Vec::new();
        for path in ancestors(&update.path) {
            let row = self.row(batch, path).await?;
            let barriers = update
                .barriers
                .iter()
                .filter(|it| it.length == path.len() as u64 && row.lacks(&it.role));
            let barriers: Vec<Role> = barriers.map(|it| it.role.clone()).collect();
            if !row.is_directory() || !barriers.is_empty() {
                missing.push((path.to_owned(), barriers));
            }
        }
        Ok(missing)
    }

    /// Completes a joined row. Whatever depends on more than the row itself becomes an update of this
    /// site, so that the others reach the same result.
    #[nexus_macros::compile_once]
    async fn receive(
        &self,
        batch: &mut Batch,
        old: &Row,
        mut row: Row,
        update: &Update,
    ) -> Result<()> {
        self.count(batch, update);
        let is_deleted_by_user = update.heads.is_empty() && !update.by.actor.is_empty();
        let is_only_revived = row.is_directory()
            && row
                .heads
                .iter()
                .all(|it| it.is_revived || !it.is_directory());
        let mut own = None;
        if old.is_undermined_by(&row) && self.has_entries(batch, &row.path).await? {
            row.insert(old.revived(*own.insert(self.next_dot(batch)), Vec::new()));
        } else if is_deleted_by_user
            && is_only_revived
            && !self.has_entries(batch, &row.path).await?
        {
            own = Some(self.next_dot(batch));
            row.context.add(row.dots());
            row.heads.retain(|head| !head.is_directory());
        } else if let Some(version) = self.own_version(batch, old, &mut row, update).await? {
            let dot = *own.insert(self.next_dot(batch));
            row.insert(Version { dot, ..version });
        }
        self.settle(batch, old, row, Some(update), own).await
    }

    /// Returns the version that this site adds to a joined row, if it adds one.
    async fn own_version(
        &self,
        batch: &mut Batch,
        old: &Row,
        row: &mut Row,
        update: &Update,
    ) -> Result<Option<Version>> {
        if let Some(version) = self.survivor(batch, old, row, update).await? {
            return Ok(Some(version));
        }
        match self.roles_left_behind(batch, old, row).await? {
            None => self.merge(old, row).await,
            found => Ok(found),
        }
    }

    /// Notes that the batch applies an update.
    pub(super) fn count(&self, batch: &mut Batch, update: &Update) {
        batch.state.vector.add(update.id);
        batch.note_units(std::slice::from_ref(update));
        if update.id.is_none() {
            batch.state.horizon.add(self.compared.dots());
        }
    }

    /// Returns a version that keeps what this site has, if the update would cost work that its site could
    /// not know of.
    async fn survivor(
        &self,
        batch: &mut Batch,
        old: &Row,
        row: &mut Row,
        update: &Update,
    ) -> Result<Option<Version>> {
        let Some(seen) = row.heads.is_empty().then(|| old.observed()).flatten() else {
            return self.match_units(batch, old, row, update).await;
        };
        let dot = batch.state.vector.next_of(self.origin);
        let is_needed = self.may_need_object(batch, update).await?;
        Ok(match old.is_directory() {
            true => is_needed.then(|| old.revived(dot, Vec::new())),
            // A program would go on writing to a file without a name.
            false if is_needed || self.store.is_being_written(&old.path).await? => {
                old.written(seen, dot, self.store.now()).pop()
            }
            false => None,
        })
    }

    async fn has_entries(&self, batch: &Batch, directory: &str) -> Result<bool> {
        let stored = self.store.list(directory, batch.state.scanned).await?;
        let is_unchanged =
            |path: &String| batch.rows.get(path).is_none_or(|slot| slot.new.is_none());
        Ok(stored.iter().any(|entry| is_unchanged(&entry.path))
            || batch
                .changed_in(directory)
                .iter()
                .any(|row| !row.heads.is_empty()))
    }

    /// Adds a row to the batch, with its effect on the tree and its entries in the log.
    #[nexus_macros::compile_once]
    async fn settle(
        &self,
        batch: &mut Batch,
        old: &Row,
        mut row: Row,
        received: Option<&Update>,
        own: Option<Dot>,
    ) -> Result<()> {
        let path = &old.path;
        let source = row.winner().map(|it| self.source_of(old, it));
        let source = source.unwrap_or_else(|| Source {
            path: path.clone(),
            ..Source::default()
        });
        let follows = self.keep_contents(old, &mut row).await?;
        let is_new = |loser: &&Version| {
            let mut listed = old.losers().into_iter();
            listed.all(|it| it.value.etag != loser.value.etag)
        };
        let (state, effects) = (row.observed(), batch.effects.len());
        if has_unit(&old.heads) || has_unit(&row.heads) {
            self.place_unit(batch, old, &mut row, follows).await?;
        } else if follows.is_some() || !old.describes(state.as_ref()) {
            batch.effects.push(Effect {
                source,
                state,
                old_roles: old.role_texts(),
                is_replacement: old.is_undermined_by(&row),
                follows,
            });
        }
        batch.has_conflict |= batch.effects.len() > effects && row.losers().iter().any(is_new);
        let is_new_unit = old.unit().is_none() && row.unit().is_some();
        self.log_row(batch, old, row, (received, own), 0).await?;
        if is_new_unit {
            let rows = self.member_rows(batch, path).await?;
            self.remove_rows(batch, rows, 0).await?;
        }
        Ok(())
    }

    /// Adds a row to the batch, and logs the received update and the change of this site that led to it.
    pub(super) async fn log_row(
        &self,
        batch: &mut Batch,
        old: &Row,
        mut row: Row,
        (received, own): (Option<&Update>, Option<Dot>),
        revision: u64,
    ) -> Result<()> {
        if let Some(mut update) = received.filter(|it| it.id.is_some()).cloned() {
            for head in &mut update.heads {
                *head = head.unlocated();
                if let Some(here) = row.head(head.dot) {
                    // The received value was not checked if the row already had this version.
                    head.value.clone_from(&here.value);
                    (head.location, head.unit) = (here.location, here.unit.clone());
                }
            }
            row.newest = self.log(batch, update, old, revision);
        }
        if own.is_some() {
            let update = self.update_of(batch, &row, own).await?;
            row.newest = self.log(batch, update, old, revision);
        }
        batch.put(row);
        Ok(())
    }

    /// Names the content of a head, which is staged unless the old row has it.
    pub(super) fn source_of(&self, old: &Row, head: &Version) -> Source {
        let same = old.heads.iter().find(|it| it.value.etag == head.value.etag);
        same.unwrap_or(head).source(&old.path, self.state.scanned)
    }

    /// Gives every head a location, but not the members of a unit. Returns the last content that had to be set aside.
    async fn keep_contents(&self, old: &Row, row: &mut Row) -> Result<Option<Location>> {
        let Some(shown) = row.winner().map(|it| it.value.etag.clone()) else {
            return Ok(None);
        };
        let (mut placed, mut follows) = (vec![(shown, Location::default())], None);
        for head in &mut row.heads {
            let source = self.source_of(old, head);
            let location = match placed.iter().find(|it| it.0 == source.etag) {
                Some((_, location)) => *location,
                None if head.unit.is_some() => Location::default(),
                None if source.location.inode != 0 => source.location,
                None if old.winner().is_some_and(|it| it.value.etag == source.etag) => {
                    self.store.locate(&old.path, self.state.scanned).await?
                }
                None => {
                    let aside = self.store.set_aside(&source, &head.author, follows).await?;
                    *follows.insert(aside)
                }
            };
            head.location = Some(location);
            placed.push((source.etag, location));
        }
        Ok(follows)
    }
}

impl Batch {
    /// Starts units at this site if another site has.
    pub(super) fn note_units(&mut self, updates: &[Update]) {
        if updates.iter().any(|it| has_unit(&it.heads)) {
            self.state.format = FORMAT_UNITS;
        }
    }
}
