//! Summarises a run's changes in a few lines, grouping them by directory without hiding the
//! important ones.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::path::{Path, PathBuf};

use nexus_kernel::Result;
use serde::{Deserialize, Serialize};

use crate::diff::count_lines;
use crate::failure::Context;
use crate::file_state::{Body, FileState, is_directory};
use crate::network::traffic::Traffic;
use crate::paths::readable;
use crate::run::{Happened, Run};
use crate::stage::Change;
use crate::warnings::Warning;

/// A directory that needs more lines than its limit is collapsed to one line for each kind of
/// change.
const LINES_AT_THE_TOP: usize = 40;
const LINES_IN_THE_PROJECT: usize = 8;
const LINES_ELSEWHERE: usize = 3;

/// A summary of the changes in a run.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Summary {
    /// The name of the run.
    pub run: String,
    /// The point from which the changes are counted.
    pub since: usize,
    /// The latest point.
    pub point: usize,
    /// The number of changed files, links and empty directories.
    pub files: u64,
    /// The changes grouped by directory, with those in the project first.
    pub lines: Vec<Line>,
    /// Every changed path.
    pub changes: Vec<(Mark, String)>,
    /// The paths to which a rule denied access.
    pub refused: Vec<String>,
    /// Whether the machine stopped while a command was running, so that files may lack their last
    /// writes.
    pub may_be_torn: bool,
    /// Whether a command ran without network rules. Its traffic is unknown.
    pub network_is_open: bool,
    /// The hosts that were reached or refused under network rules.
    pub hosts: Vec<Traffic>,
    /// Remarks, such as that a limit was reached.
    pub notices: Vec<String>,
    /// The files with tokens that were read, each with the programs that read it.
    #[serde(default)]
    pub tokens_read: BTreeMap<String, BTreeSet<String>>,
    /// The agents whose conversations were saved outside the run.
    #[serde(default)]
    pub conversations_saved: BTreeSet<String>,
    /// Whether the run is in place, so that the real files already have its changes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_place: bool,
}

impl Summary {
    pub(crate) fn with(self, run: &Run, happened: &Happened) -> Self {
        Self {
            network_is_open: happened.is_open,
            hosts: happened.traffic.clone(),
            notices: [happened.notices.clone(), self.notices].concat(),
            tokens_read: happened
                .read
                .iter()
                .map(|(path, by)| (run.shown(path), by.clone()))
                .collect(),
            conversations_saved: happened.saved.clone(),
            ..self
        }
    }
}

/// The kind of change to a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Mark {
    /// The path was created.
    Added,
    /// The path's content, type, mode or owner changed.
    Modified,
    /// The path was removed.
    Deleted,
}

/// One line of a summary: a file, a whole directory (`src/`), or several entries of a directory
/// (`src/**`).
#[derive(Debug, Deserialize, Serialize)]
pub struct Line {
    /// The kind of change.
    pub mark: Mark,
    /// The path, relative to the project or starting with `~`.
    pub path: String,
    /// The number of files.
    pub files: u64,
    /// The current total size of the files.
    pub bytes: u64,
    /// For a text file, the numbers of added and removed lines.
    pub lines: Option<(usize, usize)>,
    /// A warning, a note on a changed type, mode or owner, or the target of a link.
    pub remark: Option<String>,
    /// Whether the path is outside the project.
    pub outside: bool,
}

impl Change {
    fn mark(&self) -> Mark {
        match (&self.from, &self.to) {
            (None, _) => Mark::Added,
            (_, None) => Mark::Deleted,
            _ => Mark::Modified,
        }
    }

    /// Describes any change other than to the file's content.
    fn remark(&self) -> Option<String> {
        match (self.from.as_ref(), self.to.as_ref()?) {
            (Some(from), to) if from.kind() != to.kind() => {
                Some(format!("was a {}, is a {}", from.kind(), to.kind()))
            }
            (
                _,
                FileState {
                    body: Body::Link(target),
                    ..
                },
            ) => Some(format!("link to {}", readable(target))),
            (Some(from), to) if !from.has_lists_of(to) => {
                Some(format!("access control list changed, mode {:o}", to.mode))
            }
            (Some(from), to) if from.mode != to.mode => {
                Some(format!("mode {:o} to {:o}", from.mode, to.mode))
            }
            (Some(from), to) if !from.has_owners_of(to) => {
                Some(format!("owner {}:{}", to.uid, to.gid))
            }
            _ => None,
        }
    }

    fn changes_access(&self) -> bool {
        let both = self.from.as_ref().zip(self.to.as_ref());
        both.is_some_and(|(from, to)| {
            from.kind() == to.kind() && !(from.has_permissions_of(to) && from.has_owners_of(to))
        })
    }

    fn is_of_directory(&self) -> bool {
        is_directory(self.to.as_ref().or(self.from.as_ref()))
    }
}

/// The changes that share one line of the summary.
struct Group<'a> {
    mark: Mark,
    path: PathBuf,
    ending: &'static str,
    changes: Vec<&'a Change>,
}

impl Run {
    /// Summarises all changes that have not been kept.
    ///
    /// # Errors
    ///
    /// Fails if the contents of a changed file cannot be read.
    pub fn summary(&self) -> Result<Summary> {
        let mut summary = self.summarize(self.state.stage.changes())?;
        if !self.is_live && self.has_unsaved_state() {
            summary.notices.push(
                "the agent's conversations are not saved yet; a keep or drop saves them".to_owned(),
            );
        }
        Ok(summary.with(self, &self.state.in_all))
    }

    /// Returns the remarks since the last command that did not join another one started.
    #[must_use]
    pub fn notices(&self) -> &[String] {
        &self.state.in_last.notices
    }

    /// Returns the work among some changes that are sorted by path.
    pub(crate) fn effective_changes(
        &self,
        changes: impl Iterator<Item = Change>,
    ) -> Result<Vec<Change>> {
        let (mut changes, mut all) = (changes.collect(), Vec::new());
        self.leave_out_agent_state(&mut changes)?;
        for change in self.without_checked_out_files(changes) {
            if self
                .contents
                .matters(&change)
                .could_not("compare a file", &change.path)?
            {
                all.push(change);
            }
        }
        Ok(all)
    }

    pub(crate) fn summarize(&self, changes: impl Iterator<Item = Change>) -> Result<Summary> {
        let changes = self.effective_changes(changes)?;
        let lines = self.lines(&changes)?;
        Ok(Summary {
            run: self.name.clone(),
            since: 0,
            point: self.state.points.len(),
            files: lines.iter().map(|line| line.files).sum(),
            lines,
            changes: changes
                .iter()
                .map(|change| (change.mark(), self.shown(&change.path)))
                .collect(),
            refused: self
                .state
                .refused
                .iter()
                .map(|path| self.shown(path))
                .collect(),
            may_be_torn: self.may_be_torn(),
            in_place: self.is_in_place(),
            notices: Vec::from_iter(
                self.temporary_worktrees()
                    .into_iter()
                    .chain(self.unknown_state(&changes)?)
                    .map(|it| format!("a drop would discard {it}")),
            ),
            ..Summary::default()
        })
    }

    fn lines(&self, changes: &[Change]) -> Result<Vec<Line>> {
        let (warnings, mut lines) = (self.warnings_of(changes)?, Vec::new());
        let named: HashSet<&Path> = warnings
            .iter()
            .flat_map(|it| &it.changes)
            .map(|it| it.path.as_path())
            .collect();
        let above: HashSet<&Path> = named.iter().flat_map(|path| path.ancestors()).collect();
        let mut rest = Vec::<Change>::new();
        for change in changes
            .iter()
            .rev()
            .filter(|it| !named.contains(it.path.as_path()))
        {
            let is_emptied = above.contains(change.path.as_path())
                && change.mark() != Mark::Modified
                && rest
                    .last()
                    .is_none_or(|next| !next.path.starts_with(&change.path));
            rest.extend((!is_emptied).then(|| change.clone()));
        }
        rest.reverse();
        for Warning {
            path,
            text,
            changes,
        } in warnings
        {
            let mark = changes
                .iter()
                .map(|it| it.mark())
                .reduce(|a, b| if a == b { a } else { Mark::Modified });
            let ending = if changes.len() > 1 { "/**" } else { "" };
            let group = Group {
                mark: mark.unwrap_or(Mark::Modified),
                path: path.to_owned(),
                ending,
                changes,
            };
            let mut line = self.line(&group).could_not("compare a file", path)?;
            line.remark = Some(
                line.remark
                    .map_or_else(|| text.to_owned(), |remark| format!("{remark}, {text}")),
            );
            lines.push(line);
        }
        let tops = [self.other_worktrees(), vec![self.state.project.clone()]].concat();
        for group in self.groups(Path::new("/"), &rest, &tops) {
            lines.push(self.line(&group).could_not("compare a file", &group.path)?);
        }
        lines.sort_by_key(|line| line.outside);
        Ok(lines)
    }

    /// Groups the changes at and below `top`, which must be sorted by path.
    fn groups<'a>(
        &self,
        top: &Path,
        changes: &'a [Change],
        work_trees: &[PathBuf],
    ) -> Vec<Group<'a>> {
        let (own, below) = changes.split_at(usize::from(
            changes.first().is_some_and(|first| first.path == top),
        ));
        let depth = top.components().count();
        let children: Vec<_> = below
            .chunk_by(|a, b| a.path.iter().nth(depth) == b.path.iter().nth(depth))
            .collect();
        let mut groups = Vec::new();
        if let Some(own) = own.first() {
            let is_whole = own.mark() != Mark::Modified;
            // A new directory with a single child is represented by that child.
            let only_leads_on = own.mark() == Mark::Added && children.len() == 1;
            if !only_leads_on {
                groups.push(Group {
                    mark: own.mark(),
                    path: top.to_owned(),
                    ending: if own.is_of_directory() { "/" } else { "" },
                    changes: if is_whole {
                        changes.iter().collect()
                    } else {
                        vec![own]
                    },
                });
                if is_whole {
                    return groups;
                }
            }
        }
        let own = groups.len();
        for changes in children {
            let child: PathBuf = changes[0].path.iter().take(depth + 1).collect();
            groups.extend(self.groups(&child, changes, work_trees));
        }
        if groups.len() - own > self.lines_max(top, work_trees) {
            let below = groups.split_off(own);
            groups.extend(fold(top, below));
        }
        groups
    }

    fn lines_max(&self, directory: &Path, work_trees: &[PathBuf]) -> usize {
        let tops = || work_trees.iter();
        match () {
            () if tops().any(|top| top == directory) => LINES_AT_THE_TOP,
            () if tops()
                .chain([&self.places.home])
                .any(|top| top.starts_with(directory)) =>
            {
                usize::MAX
            }
            () if directory.ends_with(".git") => 1,
            () if tops().any(|top| directory.starts_with(top)) => LINES_IN_THE_PROJECT,
            () => LINES_ELSEWHERE,
        }
    }

    fn line(&self, group: &Group<'_>) -> io::Result<Line> {
        let files = group
            .changes
            .iter()
            .filter(|change| !change.is_of_directory());
        let sizes = group.changes.iter().flat_map(|change| &change.to);
        let (lines, remark) = match group.changes[..] {
            [only] if only.to.as_ref().is_some_and(FileState::is_file) => {
                (count_lines(&self.contents, only)?, only.remark())
            }
            [only] => (None, only.remark()),
            _ => {
                let count = group
                    .changes
                    .iter()
                    .filter(|it| it.changes_access())
                    .count();
                let remark = format!("{count} with other permissions or owners");
                (None, (count > 0).then_some(remark))
            }
        };
        Ok(Line {
            mark: group.mark,
            path: self.shown(&group.path) + group.ending,
            files: files.count().max(1) as u64,
            bytes: sizes
                .map(|thing| self.contents.size_of(thing))
                .sum::<io::Result<_>>()?,
            lines,
            remark,
            outside: !group.path.starts_with(&self.state.project),
        })
    }
}

/// Collapses groups into one for each kind of change.
fn fold<'a>(top: &Path, mut rest: Vec<Group<'a>>) -> Vec<Group<'a>> {
    let mut folded = Vec::new();
    for mark in [Mark::Modified, Mark::Deleted, Mark::Added] {
        let alike: Vec<_> = rest.extract_if(.., |group| group.mark == mark).collect();
        if alike.len() > 1 {
            let changes = alike.into_iter().flat_map(|group| group.changes).collect();
            folded.push(Group {
                mark,
                path: top.to_owned(),
                ending: "/**",
                changes,
            });
        } else {
            folded.extend(alike);
        }
    }
    folded
}
