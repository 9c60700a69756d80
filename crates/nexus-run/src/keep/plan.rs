//! Plans a keep or an undo: compares the requested changes with the current real files, and
//! produces steps, merges and conflicts.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::path::{Path, PathBuf};

use nexus_kernel::Result;
use nexus_text::{LINE_STEPS_MAX, LineCodec, Merged, merge_file};

use super::file_groups::{group_of, unfit, whole_state};
use super::in_mounts::may_have_had_roles;
use super::references::Reference;
use crate::failure::Context;
use crate::file_state::{Body, FileState, favours_group, is_directory};
use crate::files::contents::Contents;
use crate::files::real;
use crate::git;
use crate::paths::parent;
use crate::rules::settings::Settings;
use crate::stage::Change;

const CHANGED: &str = "it was also changed outside the run, and cannot be merged as text";
const WRITTEN: &str = "it belongs to a database that was also written outside the run";
pub(super) const SAME_LINES: &str =
    "the same or neighbouring lines, or related keys, were also changed outside the run";
pub(super) const STALE: &str =
    "it was changed outside the run, and the run replaced it without reading that change";
const PERMISSIONS: &str = "its access control list or its mode was also changed outside the run";
const CAME: &str = "something else with this name was created outside the run";
const WENT: &str = "it was removed outside the run";
const CHANGED_AND_REMOVED: &str = "it was changed outside the run, and would be removed";
const NOT_EMPTY: &str = "it is a directory with files that the run did not see";
const NO_DIRECTORY: &str = "its parent is not a directory outside the run";
const NO_ROLES: &str = "its directory was removed from a mount, and a new one would lack its roles; \
                        restore or create that directory first";

pub(super) struct PendingChange {
    pub(super) change: Change,
    /// A reason for a conflict that comparing the files would not show.
    pub(super) objection: Option<&'static str>,
}

impl From<Change> for PendingChange {
    fn from(change: Change) -> Self {
        Self {
            change,
            objection: None,
        }
    }
}

#[derive(Default)]
pub(super) struct Plan {
    /// The steps, sorted by path. Each starts from the current state of the real file.
    pub(super) steps: Vec<Change>,
    pub(super) merged: Vec<PathBuf>,
    pub(super) not_empty: Vec<PathBuf>,
    pub(super) marked: Vec<PathBuf>,
    /// The conflicts in files that are not worth stopping for.
    pub(super) skipped: Vec<PathBuf>,
    pub(super) conflicts: Vec<(PathBuf, String)>,
    /// The git references that a restoration affects.
    pub(super) references: Vec<Reference>,
}

/// How to resolve conflicts.
#[derive(Default)]
pub(super) struct Policy<'a> {
    pub(super) overwrite: bool,
    pub(super) markers: bool,
    pub(super) is_dry_run: bool,
    /// Whether a git object that exists is replaced like any file, because a command has damaged it.
    pub(super) repairs_objects: bool,
    /// The settings that say which files are noise.
    pub(super) settings: Option<&'a Settings>,
    /// The conflicts that the caller has found already.
    pub(super) conflicts: &'a [(PathBuf, String)],
}

impl Policy<'_> {
    fn is_noise(&self, path: &Path) -> bool {
        self.settings
            .is_some_and(|settings| settings.is_noise(path))
    }
}

enum Decision {
    Nothing,
    Take(Option<FileState>),
    Merge(FileState),
    Mark(FileState),
    Conflict(&'static str),
}

type Steps = BTreeMap<PathBuf, Change>;

impl Plan {
    /// Plans the requested changes.
    pub(super) fn new(
        contents: &Contents,
        pending: Vec<PendingChange>,
        policy: &Policy<'_>,
    ) -> Result<Self> {
        let mut plan = Self {
            conflicts: policy.conflicts.to_vec(),
            ..Self::default()
        };
        let mut steps = Steps::new();
        for wish in pending {
            let path = &wish.change.path;
            let found = real::thing(path).could_not("inspect a file", path)?;
            let found = match whole_state(contents, &wish.change, found, policy.is_dry_run) {
                Ok(found) => found,
                Err(error) => {
                    plan.conflicts.push((wish.change.path, unfit(&error)));
                    continue;
                }
            };
            let to = match decide(contents, &wish, found.as_ref(), policy)
                .could_not("compare a file", path)?
            {
                Decision::Nothing => continue,
                Decision::Take(to) => to,
                Decision::Merge(to) => {
                    plan.merged.push(path.clone());
                    Some(to)
                }
                Decision::Mark(to) => {
                    plan.marked.push(path.clone());
                    Some(to)
                }
                Decision::Conflict(_) if policy.overwrite => wish.change.to,
                Decision::Conflict(reason) => {
                    plan.conflicts.push((wish.change.path, reason.into()));
                    continue;
                }
            };
            steps.insert(
                path.clone(),
                Change {
                    path: wish.change.path,
                    from: found,
                    to,
                },
            );
        }
        plan.spare_full_directories(&mut steps)?;
        plan.provide_directories(&mut steps)?;
        let left: HashSet<_> = plan.left().map(Path::to_owned).collect();
        // With its objects, the user can restore the references of a repository that is left.
        steps.retain(|path, step| {
            !left.contains(group_of(path)) || policy.repairs_objects && adds_object(step)
        });
        plan.merged.retain(|path| steps.contains_key(path));
        plan.not_empty
            .retain(|path| git::directory_of(path).is_none());
        open_directories(&mut steps)?;
        plan.steps = steps.into_values().collect();
        plan.conflicts.sort();
        Ok(plan)
    }

    /// Sets aside the conflicts that are not worth stopping for.
    pub(super) fn skip_noise(&mut self, policy: &Policy<'_>) {
        let noise = self
            .conflicts
            .extract_if(.., |(path, _)| policy.is_noise(path));
        self.skipped = noise.map(|(path, _)| path).collect();
    }

    /// Returns the file groups that stay unchanged because they contain a conflict.
    pub(super) fn left(&self) -> impl Iterator<Item = &Path> {
        let conflicts = self.conflicts.iter().map(|(path, _)| path);
        conflicts.map(|path| group_of(path))
    }

    /// Cancels the removal of any directory that would not be empty.
    fn spare_full_directories(&mut self, steps: &mut Steps) -> Result<()> {
        let goes =
            |step: &&Change| is_directory(step.from.as_ref()) && !is_directory(step.to.as_ref());
        let going: Vec<_> = steps
            .values()
            .rev()
            .filter(goes)
            .map(|step| step.path.clone())
            .collect();
        for directory in going {
            let names = real::names(&directory).could_not("list a directory", &directory)?;
            if names.iter().all(|name| {
                steps
                    .get(&directory.join(name))
                    .is_some_and(|step| step.to.is_none())
            }) {
                continue;
            }
            match steps.remove(&directory).and_then(|step| step.to) {
                None if !directory.ends_with(".git") => self.not_empty.push(directory),
                _ => self.conflicts.push((directory, NOT_EMPTY.into())),
            }
        }
        Ok(())
    }

    /// Adds steps that recreate the parents of new entries, if they were removed outside the run.
    fn provide_directories(&mut self, steps: &mut Steps) -> Result<()> {
        let is_new = |step: &&Change| step.from.is_none();
        let made: Vec<_> = steps
            .values()
            .filter(is_new)
            .map(|step| step.path.clone())
            .collect();
        let mut provided = PathBuf::new();
        for path in made {
            if parent(&path) == provided {
                continue;
            }
            if !steps.contains_key(parent(&path)) && may_have_had_roles(parent(&path))? {
                steps.remove(&path);
                self.conflicts.push((path, NO_ROLES.into()));
            } else if provide(steps, parent(&path))
                .could_not("inspect a directory", parent(&path))?
                .is_some()
            {
                provided = parent(&path).to_owned();
            } else {
                steps.remove(&path);
                self.conflicts.push((path, NO_DIRECTORY.into()));
            }
        }
        Ok(())
    }
}

/// Returns whether a step adds a git object to a store that exists.
fn adds_object(step: &Change) -> bool {
    let store = step.path.ancestors().find(|it| it.ends_with("objects"));
    step.from.is_none() && git::is_object(&step.path) && store.is_some_and(real::is_directory)
}

/// Adds a no-op step for each read-only parent directory, so that it is made writable temporarily,
/// as the run may have done.
fn open_directories(steps: &mut Steps) -> Result<()> {
    let above: BTreeSet<_> = steps.keys().map(|path| parent(path).to_owned()).collect();
    let me = rustix::process::geteuid().as_raw();
    for path in above {
        let found = real::thing(&path).could_not("inspect a directory", &path)?;
        if let Some(closed) =
            found.filter(|found| found.is_directory() && found.uid == me && found.mode & 0o200 == 0)
        {
            steps.entry(path.clone()).or_insert(Change {
                path,
                from: Some(closed.clone()),
                to: Some(closed),
            });
        }
    }
    Ok(())
}

/// Ensures that a directory will exist at `path` and returns it. Returns `None` if a non-directory
/// is in the way.
fn provide(steps: &mut Steps, path: &Path) -> io::Result<Option<FileState>> {
    if let Some(step) = steps.get(path) {
        return Ok(step.to.clone().filter(FileState::is_directory));
    }
    if let Some(found) = real::thing(path)? {
        return Ok(Some(found).filter(FileState::is_directory));
    }
    let like_above = provide(steps, parent(path))?;
    if like_above.is_some() {
        steps.insert(
            path.to_owned(),
            Change {
                path: path.to_owned(),
                from: None,
                to: like_above.clone(),
            },
        );
    }
    Ok(like_above)
}

fn decide(
    contents: &Contents,
    wish: &PendingChange,
    found: Option<&FileState>,
    policy: &Policy<'_>,
) -> io::Result<Decision> {
    let Change { path, from, to } = &wish.change;
    if contents.are_same(path, found, to.as_ref())? {
        return Ok(Decision::Nothing);
    }
    let is_repair = policy.repairs_objects && from.is_some() && found.is_some();
    if git::is_object(path) && to.is_some() && !is_repair {
        return Ok(if found.is_some() {
            Decision::Nothing
        } else {
            Decision::Take(to.clone())
        });
    }
    // `git gc` writes this list anew each time.
    if path.ends_with("info/refs") && git::directory_of(path).is_some() {
        return Ok(Decision::Take(to.clone()));
    }
    if let Some(reason) = wish.objection {
        return Ok(Decision::Conflict(reason));
    }
    if contents.are_same(path, found, from.as_ref())? {
        return Ok(Decision::Take(to.clone()));
    }
    Ok(match (from, found, to) {
        // An interrupted keep may already have removed the old entry.
        (Some(from), None, Some(to)) if from.is_directory() != to.is_directory() => {
            Decision::Take(Some(to.clone()))
        }
        (_, None, _) => Decision::Conflict(WENT),
        (Some(from), Some(found), None)
            if !has_other_mode(from, found) && contents.have_same_body(path, from, found)? =>
        {
            Decision::Take(None)
        }
        (_, Some(_), None) => Decision::Conflict(CHANGED_AND_REMOVED),
        (None, Some(found), Some(to)) if contents.have_same_body(path, found, to)? => {
            Decision::Nothing
        }
        (None, Some(_), Some(_)) => Decision::Conflict(CAME),
        (Some(from), Some(found), Some(to)) => merge(contents, path, [from, found, to], policy)?,
    })
}

/// Returns whether an entry has been made private, has been taken from its group, has another access control list or,
/// if `from` is a real file, has been made executable or the reverse. The entry may live on under another name, which
/// would have the old permissions. Some filesystems make every file executable.
fn has_other_mode(from: &FileState, found: &FileState) -> bool {
    // An entry that a keep could not give its owner may lack its group, too.
    let has_other_group = from.uid == found.uid && from.gid != found.gid;
    from.is_more_readable_than(found)
        || has_other_group && favours_group(from.mode)
        || !from.has_lists_of(found)
        || from.stamp().is_some() && from.git_mode() != found.git_mode()
}

/// Performs a three-way merge. The content, mode, owners and access control lists each come from the side that
/// changed them.
fn merge(
    contents: &Contents,
    path: &Path,
    [from, found, to]: [&FileState; 3],
    policy: &Policy<'_>,
) -> io::Result<Decision> {
    let pick = |of: fn(&FileState) -> u32| {
        if of(to) == of(from) {
            of(found)
        } else {
            of(to)
        }
    };
    // A mode has another meaning beside another list, so the two cannot come from different sides.
    let pairs = [(from, found), (from, to), (found, to)];
    if pairs.iter().all(|(a, b)| !a.has_permissions_of(b))
        && pairs.iter().any(|(a, b)| !a.has_lists_of(b))
    {
        return Ok(Decision::Conflict(PERMISSIONS));
    }
    let listed = if from.has_lists_of(to) { found } else { to };
    let with = |body| FileState {
        access_lists: listed.access_lists.clone(),
        mode: pick(|thing| thing.mode),
        uid: pick(|thing| thing.uid),
        gid: pick(|thing| thing.gid),
        ..to.with(body)
    };
    if contents.have_same_body(path, from, found)? || contents.have_same_body(path, found, to)? {
        return Ok(Decision::Take(Some(with(to.body.clone()))));
    }
    let mut codec = LineCodec::default();
    let mut text = |thing| {
        let bytes = contents.mergeable(path, thing)?;
        io::Result::Ok(bytes.and_then(|bytes| codec.decode(&bytes)))
    };
    let (Some(base), Some(ours), Some(theirs)) = (text(from)?, text(found)?, text(to)?) else {
        return Ok(Decision::Conflict(if contents.is_database(path, to) {
            WRITTEN
        } else {
            CHANGED
        }));
    };
    let staged = |text: String| {
        let bytes = codec.encode(text).ok_or(io::ErrorKind::InvalidData)?;
        io::Result::Ok(with(Body::Staged(contents.create_with(bytes)?)))
    };
    // In a history and in git's configuration, the order of what both sides appended does not matter.
    let is_history = policy.is_noise(path) && Settings::is_history(path);
    let is_list = is_history || path.ends_with("config") && git::directory_of(path).is_some();
    if let Some(added) = theirs
        .strip_prefix(&base)
        .filter(|_| is_list && ours.ends_with('\n') && ours.starts_with(&base))
    {
        let text = if ours.ends_with(added) {
            ours
        } else {
            ours + added
        };
        return Ok(Decision::Merge(staged(text)?));
    }
    // Nobody would resolve markers in these files, and their programs could not read them.
    let may_mark = policy.markers && !policy.is_noise(path) && git::directory_of(path).is_none();
    let name = path.to_string_lossy();
    Ok(
        match merge_file(&name, [&base, &ours, &theirs], LINE_STEPS_MAX) {
            Some(Merged::Clean(text)) => Decision::Merge(staged(text)?),
            Some(Merged::Marked(text)) if may_mark => Decision::Mark(staged(text)?),
            Some(Merged::Marked(_)) => Decision::Conflict(SAME_LINES),
            None => Decision::Conflict(CHANGED),
        },
    )
}
