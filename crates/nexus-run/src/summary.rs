//! What a run changed, in as few lines as leave nothing out that a person would look for.

use std::io;
use std::path::{Path, PathBuf};

use nexus_kernel::Result;
use serde::{Deserialize, Serialize};

use crate::diff::compare;
use crate::failure::Context;
use crate::paths::readable;
use crate::run::Run;
use crate::stage::Change;
use crate::thing::{Body, Thing, is_directory};

/// A directory with more lines than these has one for each kind of change instead.
const LINES_AT_THE_TOP: usize = 40;
const LINES_IN_THE_PROJECT: usize = 8;
const LINES_ELSEWHERE: usize = 3;

/// What was changed.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Summary {
    /// The name of the run.
    pub run: String,
    /// The point that this is counted from.
    pub since: usize,
    /// The last point.
    pub point: usize,
    /// How many files, links and empty directories.
    pub files: u64,
    /// By directory; those of the project first.
    pub lines: Vec<Line>,
    /// Every path by itself.
    pub changes: Vec<(Mark, String)>,
    /// Paths that a rule kept commands from.
    pub refused: Vec<String>,
    /// The machine went down under a command: files may lack what was written last.
    pub may_be_torn: bool,
}

/// What became of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Mark {
    /// It is new.
    Added,
    /// It is something else.
    Modified,
    /// It is gone.
    Deleted,
}

/// A file, a whole directory (`src/`), or some of what is in one (`src/**`).
#[derive(Debug, Deserialize, Serialize)]
pub struct Line {
    /// What became of it.
    pub mark: Mark,
    /// From the project, or from `~`.
    pub path: String,
    /// How many files.
    pub files: u64,
    /// What they hold now.
    pub bytes: u64,
    /// Of a text: how many lines came, and how many went.
    pub lines: Option<(usize, usize)>,
    /// Another kind, mode or owner, or where a link leads.
    pub remark: Option<String>,
    /// Whether it is outside of the project.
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

    /// What was changed beside the bytes, in words.
    fn remark(&self) -> Option<String> {
        match (self.from.as_ref(), self.to.as_ref()?) {
            (Some(from), to) if from.kind() != to.kind() => {
                Some(format!("was a {}, is a {}", from.kind(), to.kind()))
            }
            (
                _,
                Thing {
                    body: Body::Link(target),
                    ..
                },
            ) => Some(format!("link to {}", readable(target))),
            (Some(from), to) if from.mode != to.mode => {
                Some(format!("mode {:o} to {:o}", from.mode, to.mode))
            }
            (Some(from), to) if (from.uid, from.gid) != (to.uid, to.gid) => {
                Some(format!("owner {}:{}", to.uid, to.gid))
            }
            _ => None,
        }
    }

    fn is_of_directory(&self) -> bool {
        is_directory(self.to.as_ref().or(self.from.as_ref()))
    }
}

/// Changes that share a line.
struct Group<'a> {
    mark: Mark,
    path: PathBuf,
    ending: &'static str,
    changes: Vec<&'a Change>,
}

impl Run {
    /// All that it has changed and that is not kept.
    ///
    /// # Errors
    ///
    /// Where its contents cannot be read.
    pub fn summary(&self) -> Result<Summary> {
        self.summarize(self.state.stage.changes())
    }

    pub(crate) fn that_matter(&self, changes: impl Iterator<Item = Change>) -> Result<Vec<Change>> {
        let mut all = Vec::new();
        for change in changes {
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
        let changes = self.that_matter(changes)?;
        let mut lines = Vec::new();
        for group in self.groups(Path::new("/"), &changes) {
            lines.push(self.line(&group).could_not("compare a file", &group.path)?);
        }
        lines.sort_by_key(|line| line.outside);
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
        })
    }

    /// Of the changes at `top` and below it, which are in the order of their paths.
    fn groups<'a>(&self, top: &Path, changes: &'a [Change]) -> Vec<Group<'a>> {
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
            // A new directory with one thing in it is told by that thing.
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
            groups.extend(self.groups(&child, changes));
        }
        if groups.len() - own > self.lines_max(top) {
            let below = groups.split_off(own);
            groups.extend(fold(top, below));
        }
        groups
    }

    fn lines_max(&self, directory: &Path) -> usize {
        let (project, home) = (&self.state.project, &self.places.home);
        match () {
            () if directory == project => LINES_AT_THE_TOP,
            () if project.starts_with(directory) || home.starts_with(directory) => usize::MAX,
            () if directory.ends_with(".git") => 1,
            () if directory.starts_with(project) => LINES_IN_THE_PROJECT,
            () => LINES_ELSEWHERE,
        }
    }

    fn line(&self, group: &Group<'_>) -> io::Result<Line> {
        let files = group
            .changes
            .iter()
            .filter(|change| !change.is_of_directory());
        let sizes = group.changes.iter().flat_map(|change| &change.to);
        let (mut lines, mut remark) = (None, None);
        if let [only] = group.changes[..] {
            remark = only.remark();
            if only.to.as_ref().is_some_and(Thing::is_file) {
                lines = compare(&self.contents, only)?.map(|patch| (patch.added, patch.removed));
            }
        }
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

/// A group for each kind of change. What makes git run programs keeps its line.
fn fold<'a>(top: &Path, groups: Vec<Group<'a>>) -> Vec<Group<'a>> {
    let runs_programs = |group: &Group<'_>| {
        let mut above = group.path.ancestors();
        above.any(|path| path.ends_with(".git/hooks") || path.ends_with(".git/config"))
    };
    let (mut folded, mut rest): (Vec<_>, Vec<_>) = groups.into_iter().partition(runs_programs);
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
