//! Keeps git repositories and SQLite databases valid.
//!
//! Such a [unit](crate::history::identity) is changed only if the plan returns all of it to the state that it
//! had before our first change. Git's objects are not part of the unit. They are never removed,
//! because other repositories and later commits may need them.

use std::collections::{BTreeMap, BTreeSet};

use nexus_kernel::{Kind, Result, Revision};
use nexus_service_api::helpers::none_if;
use nexus_text::sqlite::{LOGS, database_of};

use super::classify::{Classified, Classifier};
use super::conflicts::{Cause, Conflicts};
use super::parents::Parents;
use super::rows::{InodeRows, Rows};
use super::selection::Part;
use super::structure::TreeCheck;
use super::timeline::{Timeline, WriteStatus};
use super::values::Contents;
use crate::history::identity::{
    Directories, GIT_INDEX, Name, PAGE_BYTES_MIN, before, has_same_entries, is_database, is_object,
};
use crate::session::Session;
use crate::view::View;

mod comparison;

use comparison::file_at;

const CHANGED: &str = "this SQLite database can only be reverted together with its journals, and \
    with all later changes to them";
const OPEN: &str =
    "a program has this SQLite database open for writing; close it, and repeat the command";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Top {
    Repository(u64),
    Database(Name),
}

#[derive(Default)]
struct Unit {
    inodes: BTreeSet<u64>,
    /// Our first change that is still in effect, and an inode that we changed.
    first: Option<(Revision, u64)>,
    /// The last transaction that others wrote to a journal that we used too.
    foreign: Option<Revision>,
}

/// The units that an undo touches.
#[derive(Default)]
pub(super) struct Units {
    intact: BTreeMap<Top, Unit>,
    /// The inodes of repositories that are left unchanged without a conflict.
    pub ignored: BTreeSet<u64>,
    /// Indexes in which others have only refreshed git's cache.
    pub refreshed: BTreeSet<u64>,
    /// The git directories that keep selected work.
    pub repositories: Vec<u64>,
    /// The databases that are a conflict because a program has them open.
    pub open: Vec<u64>,
}

impl Unit {
    /// Whoever closes a database last copies everybody's transactions into it and deletes the journal,
    /// so only the writes to the journal tell whose they are.
    fn note_transactions<F: Fn(Revision) -> bool>(
        &mut self,
        classifier: &Classifier<'_, F>,
        ino: u64,
        log: &InodeRows,
    ) {
        for (by, content) in log.timeline.side(Contents::of).writes {
            if content.is_none_or(|it| it.value().is_some_and(|it| it.size == 0)) {
                continue;
            }
            if (classifier.ours)(by) {
                self.first = self.first.into_iter().chain([(by, ino)]).min();
            } else if classifier.is_foreign_change(by) {
                self.foreign = self.foreign.max(Some(by));
            }
        }
    }

    fn note<V>(&mut self, status: &WriteStatus<V>, ino: u64) {
        if let WriteStatus::Touched { first, .. } = status {
            self.first = self.first.into_iter().chain([(*first, ino)]).min();
        }
    }
}

impl Units {
    /// A restore reverts all changes at the paths that the caller named, so it checks only databases.
    pub(super) async fn find<F: Fn(Revision) -> bool + Sync>(
        session: &Session,
        view: View<'_>,
        (rows, classified): (&Rows, &Classified),
        classifier: &Classifier<'_, F>,
        part: &Part<'_>,
    ) -> Result<Self> {
        let (mut units, mut directories) = (Self::default(), Directories::new(view, part.first()));
        for (name, row) in &rows.names {
            let (around, status, inos) = (
                directories.around(name.0).await?,
                &classified.names[name],
                row.inos(),
            );
            let top = match around.repository.filter(|_| !part.is_restore()) {
                Some(top) if around.has_objects && !classified.is_made(top) => {
                    let is_added = status.before() == Some(&None)
                        && inos.iter().all(|it| classified.is_made(*it));
                    let holds_objects =
                        is_object(&name.1) || row.now().is_some_and(|it| it.is_dir());
                    if is_added && holds_objects || !status.conflicts().is_empty() {
                        units.ignored.extend(inos);
                    }
                    continue;
                }
                Some(top) if (name.0, &*name.1) == (top, GIT_INDEX) => {
                    let [by_us, by_others] = stagers(view, rows, name, &classifier.ours).await?;
                    if !by_us {
                        units.ignored.extend(inos);
                        continue;
                    }
                    units
                        .refreshed
                        .extend(row.now().filter(|_| !by_others).map(|it| it.ino));
                    Top::Repository(top)
                }
                Some(top) => Top::Repository(top),
                None => match database_at(session, view, rows, name).await? {
                    Some(database) => Top::Database(database),
                    None => continue,
                },
            };
            let is_log =
                matches!(top, Top::Database(_)) && LOGS.iter().any(|it| name.1.ends_with(it));
            let unit = units.intact.entry(top).or_default();
            let was = status.before().filter(|it| *it != row.now());
            if let Some(entry) = was.and_then(|was| row.now().or(*was)) {
                unit.note(status, entry.ino);
            }
            for ino in inos.iter().filter(|it| rows.inodes.contains_key(it)) {
                if is_log {
                    unit.note_transactions(classifier, *ino, &rows.inodes[ino]);
                }
                if row.before.iter().chain(row.now()).any(|it| it.ino == *ino) {
                    unit.note(&classified.inodes[ino].contents, *ino);
                }
            }
            unit.inodes.extend(inos);
        }
        Ok(units)
    }

    /// Returns the inodes of the units that a plan would damage. A database becomes a conflict. A
    /// repository does not, so that its working files can be undone. `point` is that of a restore.
    pub(super) async fn exclude_damaged(
        &mut self,
        check: &TreeCheck<'_, '_>,
        (parents, point): (&Parents, Option<Revision>),
        conflicts: &mut Conflicts,
    ) -> Result<BTreeSet<u64>> {
        let mut excluded = BTreeSet::new();
        for (top, unit) in std::mem::take(&mut self.intact) {
            let Some((first, mut changed)) = unit.first else {
                continue;
            };
            let then = check.tx.view().as_of(point.unwrap_or(before(first)));
            let mut is_open = false;
            let is_restored = match &top {
                Top::Repository(top) => check.restores_repository(then, *top).await,
                Top::Database(name) => {
                    let now = check.tx.view().dentry(name.0, &name.1).await?;
                    changed = now.map_or(changed, |(entry, _)| entry.ino);
                    is_open = check.session.zone.handles.is_being_written(changed);
                    self.open.extend(is_open.then_some(changed));
                    check
                        .restores_database(then, name, &parents.generations(name.0))
                        .await
                }
            };
            let is_shared = unit.foreign > Some(first) && !check.discarded.contains(&changed);
            if !is_open && !is_shared && none_if(Kind::NotFound, is_restored)? == Some(true) {
                self.intact.insert(top, unit);
                continue;
            }
            if let Top::Repository(top) = top {
                self.repositories.push(top);
                self.ignored.extend(&unit.inodes);
                excluded.extend(check.classified.is_made(top).then_some(top));
            } else {
                let cause = Cause::explained(None, false, if is_open { OPEN } else { CHANGED });
                conflicts.entry(changed).or_default().insert(cause);
            }
            excluded.extend(unit.inodes);
        }
        Ok(excluded)
    }
}

/// Returns whether we, and whether others, have changed what a git index stages.
async fn stagers(
    view: View<'_>,
    rows: &Rows,
    index: &Name,
    ours: &(dyn Fn(Revision) -> bool + Sync),
) -> Result<[bool; 2]> {
    let row = &rows.names[index];
    let mut writes = BTreeSet::from_iter(row.writes.iter().map(|(by, _)| *by));
    for file in row.inos().iter().filter_map(|ino| rows.inodes.get(ino)) {
        writes.extend(
            file.timeline
                .side(Contents::of)
                .writes
                .iter()
                .map(|(by, _)| *by),
        );
    }
    let mut staged = [false; 2];
    for by in writes {
        let side = &mut staged[usize::from(!ours(by))];
        let is_refresh = async {
            match (
                file_at(view.as_of(before(by)), index).await?,
                file_at(view.as_of(by), index).await?,
            ) {
                (Some(was), Some(is)) => has_same_entries(view.tree, [&was, &is]).await,
                (was, is) => Ok(was == is),
            }
        };
        *side = *side || none_if(Kind::NotFound, is_refresh.await)? != Some(true);
    }
    Ok(staged)
}

/// Returns the database to which a name belongs, if it has a journal or is open. Any other database is
/// safe like every binary file.
async fn database_at(
    session: &Session,
    view: View<'_>,
    rows: &Rows,
    name: &Name,
) -> Result<Option<Name>> {
    let database = (name.0, database_of(&name.1).to_owned());
    let inos = rows
        .names
        .get(&database)
        .map(Timeline::inos)
        .unwrap_or_default();
    let files = inos.iter().filter_map(|ino| rows.inodes.get(ino));
    let ends = files.flat_map(|file| [file.known().next(), file.known().next_back()]);
    let mut states = Vec::from_iter(ends.flatten().map(|(state, _)| state));
    let untouched = match database == *name {
        true => None,
        false => file_at(view, &database).await?,
    };
    states.extend(&untouched);
    states.retain(|state| state.size > 0 && state.size % PAGE_BYTES_MIN == 0);
    if states.is_empty() {
        return Ok(None);
    }
    let mut is_in_use = database != *name
        || inos
            .iter()
            .any(|ino| session.zone.handles.is_being_written(*ino));
    for ending in LOGS {
        let log = (name.0, format!("{}{ending}", database.1));
        is_in_use = is_in_use
            || rows.names.contains_key(&log)
            || view.dentry(log.0, &log.1).await?.is_some();
    }
    for state in states {
        if is_in_use && is_database(view.tree, state).await? {
            return Ok(Some(database));
        }
    }
    Ok(None)
}
