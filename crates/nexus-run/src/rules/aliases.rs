//! Hides the other paths that bind mounts give to protected files.

use std::path::{Path, PathBuf};

use nexus_fuse_engine::MountTable;

use super::mounts::{Alias, aliases};
use super::{Access, Pattern, Rules};
use crate::sandbox::layout::SYSTEM;

impl Access {
    /// Returns whether reading needs the user's permission or is forbidden.
    fn restricts_reading(self) -> bool {
        self.is_within(Self::Ask)
    }
}

impl Rules {
    /// Hides the other mount paths of every file that a command may not read freely.
    pub(super) fn hide_other_mounts(&mut self, mounts: &MountTable) {
        let mut paths = self.aliases_of_paths(mounts);
        let patterns = self.aliases_of_patterns(mounts, &mut paths);
        for path in paths {
            // A hidden folder may hold a chroot with a mount of `/usr`, and commands need `/usr`.
            if !SYSTEM
                .iter()
                .any(|system| Path::new(system).starts_with(&path))
            {
                self.paths.entry(path).or_insert(Access::Hidden);
            }
        }
        self.patterns.extend(patterns);
    }

    fn aliases_of_paths(&self, mounts: &MountTable) -> Vec<PathBuf> {
        // If a rule makes the directory readable under another path, all of its mounts stay
        // visible.
        let is_shown = |group: &[Alias], path: &Path| {
            let whole = |alias: &&Alias| {
                alias.original == path || mounts.iter().any(|it| it.point == alias.original)
            };
            let mut rules = group
                .iter()
                .filter(whole)
                .filter_map(|alias| self.paths.get(&alias.other));
            rules.any(|access| !access.restricts_reading())
        };
        let mut found = Vec::new();
        for (path, _) in self.paths().filter(|(_, it)| it.restricts_reading()) {
            let groups = aliases(mounts, path).into_iter();
            let aliases = groups.filter(|group| !is_shown(group, path)).flatten();
            let exposed = aliases.filter(|alias| self.exposes(alias));
            found.extend(exposed.map(|alias| alias.other));
        }
        found
    }

    /// Returns a copy of each pattern for every other path of its base. Adds to `paths` the mounts
    /// whose source a pattern matches.
    fn aliases_of_patterns(&self, mounts: &MountTable, paths: &mut Vec<PathBuf>) -> Vec<Pattern> {
        let mut copies = Vec::new();
        for pattern in self
            .patterns
            .iter()
            .filter(|it| it.access.restricts_reading())
        {
            let is_of_project = pattern.base.starts_with(&self.project);
            for alias in aliases(mounts, &pattern.base).into_iter().flatten() {
                if !is_of_project && alias.other.starts_with(&self.project) {
                    continue;
                }
                if self.exposes(&alias) && alias.original != pattern.base {
                    paths.push(alias.other);
                } else if !alias.other.starts_with(&pattern.base) {
                    copies.push(Pattern {
                        base: alias.other,
                        name: pattern.name.clone(),
                        access: Access::Hidden,
                    });
                }
            }
        }
        copies
    }

    /// Whether the other path lets a command read what the original path does not.
    fn exposes(&self, alias: &Alias) -> bool {
        let access = |path: &Path| self.verdict(path, &|_| true).access;
        let original = access(&alias.original);
        original.restricts_reading() && !access(&alias.other).is_within(original)
    }
}
