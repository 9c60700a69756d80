//! Finds the changes that a review must name, however many others there are, and those that a drop warns of.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use nexus_kernel::Result;

use crate::agents::Fate;
use crate::file_state::FileState;
use crate::git;
use crate::paths::parent;
use crate::rules::settings::Settings;
use crate::run::Run;
use crate::stage::Change;

pub(crate) const RUNS_CODE: &str = "can run code";
/// A directory with more files that get the same warning is named in their place.
const FILES_NAMED: usize = 20;
/// A path with one of these words may be the state of an agent that no rule file describes.
const STATE_WORDS: [&str; 10] = [
    "auth",
    "cred",
    "token",
    "login",
    "session",
    "chat",
    "conversation",
    ".jsonl",
    ".sqlite",
    ".db",
];

/// A file, or a directory of many, that a review warns of.
pub(crate) struct Warning<'a> {
    pub(crate) path: &'a Path,
    pub(crate) text: &'a str,
    pub(crate) changes: Vec<&'a Change>,
}

impl Run {
    /// Returns the warning for a change, and the directory whose files may share it.
    pub(crate) fn warning<'a>(
        &'a self,
        settings: &Settings,
        change: &'a Change,
    ) -> Option<(&'a Path, &'a str)> {
        let path = Some(change.path.as_path()).filter(|_| change.is_of_file())?;
        if let Fate::Held(why) = self.fate(settings, path) {
            return Some((parent(parent(path)), why));
        }
        let of_git = git::directory_of(path).and_then(|git| {
            let inside = path.ancestors().take_while(|above| *above != git);
            let is_code = |it: &&Path| {
                ["hooks", "config", "config.worktree"]
                    .iter()
                    .any(|name| it.ends_with(name))
            };
            inside
                .filter(is_code)
                .find(|it| !it.iter().any(|name| name == "refs"))
        });
        let mode = change.to.as_ref().and_then(FileState::git_mode);
        let is_elsewhere = !path.starts_with(&self.state.project);
        // A link can stand in for a whole directory of settings.
        let is_link = mode == Some(0o120_000)
            && (settings.has_roles_below(path)
                || path.file_name()?.as_encoded_bytes().starts_with(b"."));
        let is_program = is_link || mode == Some(0o100_755) && is_elsewhere;
        // Python runs these files at every start.
        let of_python = Some(path).filter(|it| {
            it.extension().is_some_and(|it| it == "pth") && parent(it).ends_with("site-packages")
        });
        let top = of_git
            .or(of_python)
            .or_else(|| settings.code(path))
            .or(is_program.then(|| parent(path)))?;
        // Programs do not read the settings that come with packages.
        let is_of_package = top
            .iter()
            .any(|name| name == "node_modules" || name == "site-packages")
            && top.extension().is_none_or(|it| it != "pth" && it != "py")
            || settings.is_side_effect(top) && !settings.is_directory_of_agent(top);
        let is_empty = change.from.is_none()
            && change
                .to
                .as_ref()
                .is_some_and(|it| it.is_file() && self.contents.is_empty(it));
        let is_inert = is_empty && mode == Some(0o100_644) && !top.ends_with("hooks")
            || of_git.is_some() && path.extension().is_some_and(|it| it == "sample");
        let goes_with_parent = mode.is_none()
            && self
                .state
                .stage
                .get(parent(top))
                .is_some_and(|it| it.now.is_none());
        (!is_of_package && !is_inert && !goes_with_parent).then_some((top, RUNS_CODE))
    }

    pub(crate) fn warnings_of<'a>(&'a self, changes: &'a [Change]) -> Result<Vec<Warning<'a>>> {
        let (settings, mut groups) = (self.settings()?, BTreeMap::<_, Vec<&Change>>::new());
        for change in changes {
            if let Some(warning) = self.warning(settings, change) {
                groups.entry(warning).or_default().push(change);
            }
        }
        let mut warnings = Vec::new();
        for ((path, text), changes) in groups {
            match changes.len() > FILES_NAMED {
                true => warnings.push(Warning {
                    path,
                    text,
                    changes,
                }),
                false => warnings.extend(changes.into_iter().map(|it| Warning {
                    path: &it.path,
                    text,
                    changes: vec![it],
                })),
            }
        }
        Ok(warnings)
    }

    /// Returns a line for each warning about the steps of a keep.
    pub(crate) fn warnings(&self, steps: &[Change]) -> Result<Vec<String>> {
        let changes = self.without_checked_out_files(steps.to_vec());
        let warnings = self.warnings_of(&changes)?.into_iter();
        Ok(warnings
            .map(|it| format!("{}: {}", self.shown(it.path), it.text))
            .collect())
    }

    /// Names the changes that look like the state of an unknown agent, or of a newer version.
    pub(crate) fn unknown_state(&self, changes: &[Change]) -> Result<Option<String>> {
        let (settings, worktrees, home) =
            (self.settings()?, self.other_worktrees(), &self.places.home);
        let mut files = BTreeSet::<PathBuf>::new();
        for change in changes
            .iter()
            .filter(|it| !settings.is_in_project(&it.path) && it.is_of_file() && it.to.is_some())
        {
            let path = &change.path;
            let text = path
                .strip_prefix(home)
                .unwrap_or(path)
                .to_string_lossy()
                .to_lowercase();
            let is_data = path.extension().is_none_or(|it| {
                ["json", "jsonl", "yaml", "db", "sqlite"]
                    .iter()
                    .any(|known| it == *known)
            });
            let looks_so = text.starts_with('.')
                && is_data
                && STATE_WORDS.iter().any(|word| text.contains(word));
            // Notes in Markdown are instructions, which the user reviews like work.
            if (looks_so || settings.is_in_agent_folder(path) && !text.ends_with(".md"))
                && !settings.is_side_effect(path)
                && !settings.keeps_on_drop(path)
                && settings.state(self.state.stage.unit_of(path)).is_none()
                && self.warning(settings, change).is_none()
                && !worktrees.iter().any(|top| path.starts_with(top))
            {
                files.insert(path.clone());
            }
        }
        let named = Vec::from_iter(files.iter().take(3).map(|it| self.shown(it))).join(", ");
        let more = if files.len() > 3 { " and others" } else { "" };
        Ok((!files.is_empty()).then(|| {
            format!(
                "{named}{more}, which may hold a login or conversations that Nexus does not know; \
             [agent.NAME] in your run.toml can describe them"
            )
        }))
    }

    /// Returns a line for each thing besides commits and the project's files that dropping the run would lose.
    ///
    /// # Errors
    ///
    /// Fails if a changed file or a rule file cannot be read.
    pub fn losses(&self) -> Result<Vec<String>> {
        let (settings, worktrees) = (self.settings()?, self.other_worktrees());
        let is_elsewhere = |path: &Path| {
            !settings.is_in_project(path) || worktrees.iter().any(|top| path.starts_with(top))
        };
        let changes = self.effective_changes(
            self.state
                .stage
                .changes()
                .filter(|it| is_elsewhere(&it.path)),
        )?;
        let mut lines = self.temporary_worktrees();
        for top in &worktrees {
            let work = changes
                .iter()
                .filter(|it| it.is_of_file() && git::directory_of(&it.path).is_none());
            let mut names = work
                .filter_map(|it| it.path.strip_prefix(top).ok())
                .map(crate::paths::readable);
            let first = Vec::from_iter(names.by_ref().take(3)).join(", ");
            let more = names.next().map_or("", |_| " and more");
            lines.extend((!first.is_empty()).then(|| {
                format!(
                    "the work in the git worktree {}: {first}{more}, unless `keep --branch` has saved it",
                    self.shown(top)
                )
            }));
        }
        let held = self.warnings_of(&changes)?.into_iter().filter(|it| {
            it.text != RUNS_CODE && it.changes[0].to.is_some() && !settings.keeps_on_drop(it.path)
        });
        lines.extend(held.map(|it| format!("{}: {}", self.shown(it.path), it.text)));
        lines.extend(self.unknown_state(&changes)?);
        Ok(lines)
    }
}
