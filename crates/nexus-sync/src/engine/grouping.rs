//! Records the local changes of a repository or database as versions of one [unit](crate::units).

use std::collections::BTreeSet;
use std::sync::Arc;

use nexus_fs::identity::{self, GIT_HEAD, GIT_INDEX, GIT_LAYOUT, PAGE_BYTES_MIN};
use nexus_kernel::Result;
use nexus_macros::{compile_once, declare_send};
use nexus_service_api::check_actor;
use nexus_text::sqlite::{self, COMPANIONS, database_of};
use nexus_tree::path;

use super::Engine;
use crate::records::{
    DIRECTORY, FILE, FORMAT, FORMAT_UNITS, Location, Row, Source, UNIT, Value, ancestors,
};
use crate::store::{Batch, LocalCommit, Observed, Touched};
use crate::units::{GIT_LOCK, JOURNAL, MEMBERS_MAX, Member, Shape, Unit, WAL, is_git_store, named};
use crate::vector::Vector;

/// What a scan does about a path that may lie in a unit.
pub(super) enum Claim {
    /// The path has a row of its own.
    None,
    /// Its unit has recorded it.
    Member,
    /// This anchor must be visited first.
    Anchor(String),
}

/// The units that one commit has touched.
#[derive(Default)]
pub(super) struct Visited<'a> {
    anchors: BTreeSet<String>,
    /// The next commit, if it has the same author.
    next: Option<&'a LocalCommit>,
}

impl<'a> Visited<'a> {
    pub(super) fn before(commit: &LocalCommit, next: Option<&'a LocalCommit>) -> Self {
        Self {
            anchors: BTreeSet::new(),
            next: next.filter(|it| it.by == commit.by && !it.touched.is_empty()),
        }
    }

    /// Returns whether the next commit works only inside the same repository. One version then records both.
    fn is_continued(&self, anchor: &str) -> bool {
        let (Shape::Repository(directory), Some(next)) = (Shape::of(anchor), self.next) else {
            return false;
        };
        let mut paths = next.touched.iter().map(|it| &it.path);
        paths.all(|it| it != directory && path::is_within(it, directory))
    }
}

/// Sorts the entries of a directory so that a repository's objects come first, and then its anchor.
pub(super) fn visiting_order(path: &str) -> u8 {
    match path::split(path).unwrap_or_default().1 {
        GIT_HEAD => 1,
        name if is_git_store(name) => 0,
        _ => 2,
    }
}

/// Returns the anchors of the units that a path could belong to, outermost first.
pub(super) fn anchors_around(path: &str) -> Vec<String> {
    let mut anchors = Vec::new();
    for above in ancestors(path).into_iter().chain([path]) {
        let database = database_of(above);
        anchors.extend((database != above && !database.ends_with('/')).then(|| database.into()));
        anchors.extend((above != path).then(|| path::join(above, GIT_HEAD)));
    }
    anchors.retain(|it| it != path);
    anchors
}

#[declare_send]
impl Engine {
    pub(crate) fn has_units(&self) -> bool {
        self.state.format == FORMAT_UNITS
    }

    /// Lets repositories and databases become units from their next change on. All sites must know units.
    pub(crate) async fn start_units(&mut self) -> Result<()> {
        let mut batch = self.begin().await?;
        if batch.state.format != FORMAT {
            return Ok(());
        }
        batch.state.format = FORMAT_UNITS;
        self.commit(batch).await
    }

    pub(super) async fn claim(
        &self,
        batch: &mut Batch,
        path: &str,
        visited: &mut Visited<'_>,
    ) -> Result<Claim> {
        if !self.has_units() {
            return Ok(Claim::None);
        }
        for anchor in anchors_around(path) {
            let row = self.row(batch, &anchor).await?;
            let is_known = row.unit().is_some() || self.oversized.contains(&anchor);
            let can_wait = is_known && visited.is_continued(&anchor);
            let is_file = row.winner().is_some_and(|it| !it.is_directory());
            if is_file && !can_wait && visited.anchors.insert(anchor.clone()) {
                return Ok(Claim::Anchor(anchor));
            } else if row.has_member(path) {
                return Ok(Claim::Member);
            }
        }
        Ok(Claim::None)
    }

    /// Records the unit that has its anchor at a row's path. Returns false if there is none.
    #[compile_once]
    pub(super) async fn observe_unit(
        &mut self,
        batch: &mut Batch,
        old: &Arc<Row>,
        seen: Option<&Observed>,
        commit: &LocalCommit,
    ) -> Result<bool> {
        let (shape, revision) = (Shape::of(&old.path), commit.revision);
        self.oversized.remove(&old.path);
        let Some(seen) = seen.filter(|_| self.has_units()) else {
            return Ok(false);
        };
        if !self.has_format(shape, &seen.value, revision).await? {
            return Ok(false);
        }
        let mut earlier = Arc::clone(old);
        if let Some(source) = commit.source_of(&old.path).filter(|_| old.heads.is_empty()) {
            earlier = self.row(batch, &source).await?;
        }
        let entries = self.entries_of(shape, revision).await?;
        let members = self
            .members_among(shape, entries, &earlier, revision)
            .await?;
        if members.len() > MEMBERS_MAX {
            self.oversized.insert(old.path.clone());
            return Ok(false);
        }
        let rows = match old.unit() {
            None => self.member_rows(batch, &old.path).await?,
            Some(_) => Vec::new(),
        };
        // A conflict must stay listed, and the other sites must hear of the removal of a lock that they have.
        let is_lock = |row: &Row| !shape.is_database() && row.path.ends_with(GIT_LOCK);
        if rows.iter().any(|it| is_lock(it) || !it.losers().is_empty()) {
            return Ok(false);
        }
        let mut state = self.state_of(batch, shape, members, &earlier).await?;
        state.roles.clone_from(&seen.roles);
        state.author = match check_actor(&commit.by.actor) {
            Ok(_) if !commit.is_replayed => commit.by.actor.clone(),
            _ => seen.author.clone(),
        };
        if old.means_the_same(&state) {
            let mut row = Row::clone(old);
            row.heads.last_mut().expect("a unit is a head").unit = state.unit;
            if row != **old {
                batch.put(row);
            }
        } else {
            self.record(batch, Arc::clone(old), Some(state), commit)
                .await?;
            self.remove_rows(batch, rows, revision).await?;
        }
        Ok(true)
    }

    /// Returns whether the file at an anchor is a database, or lies in a git directory.
    pub(super) async fn has_format(
        &self,
        shape: Shape<'_>,
        anchor: &Value,
        revision: u64,
    ) -> Result<bool> {
        if let Shape::Database(path) = shape {
            let source = Source::new(path.to_owned(), anchor, None, revision);
            return Ok(anchor.kind == FILE
                && anchor.size > 0
                && anchor.size.is_multiple_of(PAGE_BYTES_MIN)
                && self.store.starts_with(&source, &sqlite::HEADER).await?);
        }
        for (name, is_directory) in GIT_LAYOUT {
            let at = Touched::tree(&shape.path_of(name));
            let seen = self.store.look(&at, revision).await?;
            if seen.is_none_or(|it| (it.value.kind == DIRECTORY) != is_directory) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the paths in a unit that have no parent in it. They need not exist.
    pub(super) async fn tops_of(&self, shape: Shape<'_>, revision: u64) -> Result<Vec<Touched>> {
        let mut tops = match shape {
            Shape::Repository(directory) => self.store.list(directory, revision).await?,
            Shape::Database(_) => database_files(shape),
        };
        tops.retain(|it| shape.name_of(&it.path).is_some());
        Ok(tops)
    }

    /// Returns what the tree has in a unit, sorted by name. It stops soon after there are too many.
    #[compile_once]
    pub(crate) async fn entries_of(&self, shape: Shape<'_>, revision: u64) -> Result<Vec<Member>> {
        let (mut pending, mut entries) = (self.tops_of(shape, revision).await?, Vec::new());
        while let Some(at) = pending.pop().filter(|_| entries.len() <= 2 * MEMBERS_MAX) {
            let seen = self.store.look(&at, revision).await?;
            let Some((name, seen)) = shape.name_of(&at.path).zip(seen) else {
                continue;
            };
            if seen.value.kind == DIRECTORY {
                pending.extend(self.store.list(&at.path, revision).await?);
            }
            entries.push(Member {
                name: name.to_owned(),
                value: seen.value,
                roles: seen.roles,
                location: Some(Location::default()),
                staged: bytes::Bytes::new(),
            });
        }
        entries.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(entries)
    }

    /// Leaves out locks, and the logs that SQLite would ignore.
    pub(super) async fn members_among(
        &self,
        shape: Shape<'_>,
        entries: Vec<Member>,
        earlier: &Row,
        revision: u64,
    ) -> Result<Vec<Member>> {
        let mut members = Vec::new();
        for mut entry in entries.into_iter().filter(|it| !shape.is_lock(it)) {
            let (source, is_file) = (entry.source(shape, revision), entry.value.kind == FILE);
            if entry.name == shape.anchor_name() {
                entry.roles.clear();
            } else if is_file && shape.is_database() {
                let is_cleared =
                    entry.name == JOURNAL && self.store.starts_with(&source, &[0]).await?;
                if source.size == 0 || is_cleared {
                    continue;
                }
            } else if is_file && entry.name == GIT_INDEX {
                let known = earlier.unit().and_then(|it| named(it.members(), GIT_INDEX));
                entry.staged = match known.filter(|it| it.value.etag == source.etag) {
                    Some(known) => known.staged.clone(),
                    None => self.staged_in(&source).await?.unwrap_or_default(),
                };
            }
            members.push(entry);
        }
        Ok(members)
    }

    async fn staged_in(&self, index: &Source) -> Result<Option<bytes::Bytes>> {
        if index.size > identity::INDEX_BYTES_MAX {
            return Ok(None);
        }
        let content = self.store.read(index).await?.unwrap_or_default();
        let entries = identity::staged(&content).map(|it| it.concat().concat());
        Ok(entries.map(|it| blake3::hash(&it).as_bytes().to_vec().into()))
    }

    /// Describes members as the next state of a row.
    pub(super) async fn state_of(
        &self,
        batch: &mut Batch,
        shape: Shape<'_>,
        members: Vec<Member>,
        earlier: &Row,
    ) -> Result<Observed> {
        let files = || members.iter().map(|it| &it.value);
        let mut state = Observed {
            value: Value {
                kind: UNIT,
                etag: shape.digest(&members),
                size: files().map(|it| it.size).sum(),
                modified: files().map(|it| it.modified).max().unwrap_or_default(),
                ..Value::default()
            },
            ..Observed::default()
        };
        let mut unit = Unit::default();
        if let Some((version, before)) = earlier.unit().and_then(|it| Some((it, it.unit.as_ref()?)))
        {
            let both = [&before.members[..], &members[..]];
            let is_same =
                [&version.value.etag, &shape.digest(both[0])].contains(&&state.value.etag);
            unit.since = before.since.clone();
            if is_same || shape.is_rearranged(both) {
                state.value.etag = version.value.etag.clone();
                unit.made_of.clone_from(&before.made_of);
            } else if !shape.is_work(both) {
                state.clock = Some(version.clock);
            }
        } else {
            unit.since = batch.state.vector.clone();
            (unit.made_of, state.clock) = self.origin_of(batch, shape, &members).await?.unzip();
        }
        state.unit = Some(Unit { members, ..unit });
        Ok(state)
    }

    /// If rows describe all members, returns the changes that wrote them, and the clock of the latest.
    async fn origin_of(
        &self,
        batch: &mut Batch,
        shape: Shape<'_>,
        members: &[Member],
    ) -> Result<Option<(Vector, i64)>> {
        let (mut changes, mut clock) = (Vector::default(), 0);
        for member in members
            .iter()
            .filter(|it| !it.is_directory() && !it.is_git_cache())
        {
            let row = self.row(batch, &shape.path_of(&member.name)).await?;
            let Some(version) = row.winner().filter(|it| it.value.etag == member.value.etag) else {
                return Ok(None);
            };
            changes.add(version.originals());
            clock = clock.max(version.clock);
        }
        Ok(Some((changes, clock)))
    }

    /// Returns the rows that a new unit replaces, with each directory after its entries.
    pub(super) async fn member_rows(
        &self,
        batch: &mut Batch,
        anchor: &str,
    ) -> Result<Vec<Arc<Row>>> {
        let (shape, mut rows) = (Shape::of(anchor), Vec::new());
        let mut pending = match shape {
            Shape::Repository(directory) => self.recorded_in(batch, directory).await?,
            Shape::Database(_) => database_files(shape),
        };
        let mut visited = BTreeSet::from([anchor.to_owned()]);
        while let Some(Touched { path, .. }) = pending.pop() {
            if shape.name_of(&path).is_some() && visited.insert(path.clone()) {
                let row = self.row(batch, &path).await?;
                if row.is_directory() {
                    pending.extend(self.recorded_in(batch, &path).await?);
                }
                rows.extend((!row.heads.is_empty()).then_some(row));
            }
        }
        rows.reverse();
        Ok(rows)
    }

    /// Removes the rows of members. Their files stay, at all sites that have the unit.
    pub(super) async fn remove_rows(
        &self,
        batch: &mut Batch,
        rows: Vec<Arc<Row>>,
        revision: u64,
    ) -> Result<()> {
        for old in rows {
            let dot = self.next_dot(batch);
            self.log_row(batch, &old, old.emptied(), (None, Some(dot)), revision)
                .await?;
        }
        Ok(())
    }
}

fn database_files(shape: Shape<'_>) -> Vec<Touched> {
    let names = [""].into_iter().chain(COMPANIONS);
    names.map(|it| Touched::tree(&shape.path_of(it))).collect()
}

impl Row {
    /// Returns whether a state differs from the unit in the tree only in ways that are not sent. The site
    /// that wrote a database does send its checkpoints, so that the file is complete without its log.
    fn means_the_same(&self, state: &Observed) -> bool {
        let Some((shown, unit)) = self.unit().zip(state.unit.as_ref()) else {
            return false;
        };
        let has_log = |members| named(members, WAL).is_some();
        let is_checkpoint = has_log(shown.members()) && !has_log(&unit.members);
        shown.value.etag == state.value.etag
            && state.roles == self.role_texts()
            && !(is_checkpoint && shown.site.is_empty())
    }
}
