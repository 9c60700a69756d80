//! The access rules of a run, which decide what a command may do with each path. The most specific
//! rule applies.

use std::collections::HashMap;
use std::fmt;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use globset::{Candidate, Glob, GlobMatcher};
use nexus_kernel::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::paths::{self, parent, resolved};

pub(crate) mod agents;
mod aliases;
pub(crate) mod hosts;
mod links;
mod mounts;
mod patterns;
pub(crate) mod settings;
mod sources;
mod windows;

pub(crate) use sources::{given, hide, load, remember, remember_host};
use windows::IgnoredCase;

/// What a command may do with a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Access {
    /// The command may read and change the path. Changes are staged in the run.
    Allow,
    /// The command may only read the path.
    ReadOnly,
    /// The user is prompted on the terminal.
    Ask,
    /// The command can see that the path exists, but cannot open it.
    Deny,
    /// The path appears not to exist.
    Hidden,
}

impl Access {
    /// Returns whether this access is at least as strict as `other`.
    fn is_within(self, other: Self) -> bool {
        self as u8 >= other as u8
    }
}

impl fmt::Display for Access {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.pad(match self {
            Self::Allow => "allow",
            Self::ReadOnly => "read-only",
            Self::Ask => "ask",
            Self::Deny => "deny",
            Self::Hidden => "hidden",
        })
    }
}

/// An access rule for a path and everything below it.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Rule {
    /// The access that the rule grants.
    pub access: Access,
    /// The path: absolute, relative to the project, or starting with `~`. `DIRECTORY/**/GLOB`
    /// matches names at any depth below a directory.
    #[serde(with = "paths::escaped")]
    pub path: PathBuf,
}

/// A rule for matching names at any depth. It can only restrict access.
#[derive(Clone)]
struct Pattern {
    base: PathBuf,
    name: GlobMatcher,
    access: Access,
}

#[derive(Clone)]
pub(crate) struct Rules {
    project: PathBuf,
    paths: HashMap<PathBuf, Access>,
    patterns: Vec<Pattern>,
    ignored_case: IgnoredCase,
}

/// The access that applies to a path.
#[derive(Clone, Copy)]
pub(crate) struct Verdict<'a> {
    pub(crate) access: Access,
    /// The path at which the deciding rule starts to apply.
    pub(crate) from: &'a Path,
}

impl Rules {
    fn new(project: &Path) -> Self {
        let paths = HashMap::from([(PathBuf::from("/"), Access::ReadOnly)]);
        Self {
            project: project.to_owned(),
            paths,
            patterns: Vec::new(),
            ignored_case: IgnoredCase::default(),
        }
    }

    /// Sets the rule for an absolute path, replacing any earlier rule for that path.
    pub(crate) fn set(&mut self, path: PathBuf, access: Access) {
        self.paths.insert(path, access);
    }

    /// Adds a rule whose path is absolute.
    fn add(&mut self, Rule { access, path }: &Rule) -> Result<()> {
        let wrong = |why: &str| {
            Error::invalid(why.to_owned()).with("rule", format!("{access} {}", path.display()))
        };
        let is_pattern = parent(path).ends_with("**");
        let base = match () {
            () if is_pattern => parent(parent(path)),
            () if path.ends_with("**") => parent(path),
            () => path,
        };
        if base.as_os_str().as_bytes().contains(&b'*') && !base.exists() {
            return Err(wrong(
                "a rule must name a path, or match names at any depth as in \
                 DIRECTORY/**/*.pem",
            ));
        }
        if !is_pattern {
            // The rule applies both to a symbolic link and to its target.
            self.set(base.to_owned(), *access);
            self.set(resolved(base), *access);
            return Ok(());
        }
        if *access == Access::Allow {
            return Err(wrong(
                "a pattern can only restrict access; list the paths to allow individually",
            ));
        }
        let name = Glob::new(&path.file_name().unwrap_or_default().to_string_lossy());
        let name = name
            .map_err(|error| wrong(&error.kind().to_string()))?
            .compile_matcher();
        self.patterns.push(Pattern {
            base: base.to_owned(),
            name,
            access: *access,
        });
        Ok(())
    }

    /// Adds a rule that follows from another one. A rule that was written for the same path wins.
    fn add_implied(&mut self, rule: &Rule) -> Result<()> {
        if rule.path.ends_with("**") || parent(&rule.path).ends_with("**") {
            return self.add(rule);
        }
        self.paths.entry(rule.path.clone()).or_insert(rule.access);
        Ok(())
    }

    /// Makes the rules match every spelling of a path on these drives. Call it last.
    fn ignore_case_on(&mut self, drives: &[PathBuf]) {
        self.ignored_case = IgnoredCase::new(drives, self.paths());
    }

    /// Returns the access for a path. `is_real` reports whether a directory exists in the real
    /// files. Patterns apply only in such directories, because an unpacked package may contain a
    /// `.env`, for example.
    pub(crate) fn verdict<'a>(
        &self,
        path: &'a Path,
        is_real: &impl Fn(&Path) -> bool,
    ) -> Verdict<'a> {
        self.verdict_below(path, None, is_real)
    }

    /// The same, but faster if the verdict for the path's parent is known.
    pub(crate) fn verdict_below<'a>(
        &self,
        path: &'a Path,
        above: Option<Verdict<'a>>,
        is_real: &impl Fn(&Path) -> bool,
    ) -> Verdict<'a> {
        if let Some(&access) = self.paths.get(path) {
            return Verdict { access, from: path };
        }
        let lowercase = self.ignored_case.lowercase(path);
        let lowercase = lowercase.as_deref();
        if let Some(access) = lowercase.and_then(|path| self.ignored_case.access(path)) {
            return Verdict { access, from: path };
        }
        let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else {
            return Verdict {
                access: Access::Hidden,
                from: path,
            };
        };
        let mut verdict = above.unwrap_or_else(|| self.verdict(directory, is_real));
        let name = Candidate::new(name);
        let lowercase_name = lowercase.and_then(Path::file_name);
        for pattern in &self.patterns {
            if !verdict.access.is_within(pattern.access)
                && (pattern.name.is_match_candidate(&name)
                    || lowercase_name.is_some_and(|name| pattern.name.is_match(name)))
                && self.reaches(pattern, directory)
                && is_real(directory)
            {
                verdict = Verdict {
                    access: pattern.access,
                    from: path,
                };
            }
        }
        verdict
    }

    /// Returns whether a pattern applies in a directory. A pattern based outside the project does
    /// not apply inside it.
    fn reaches(&self, pattern: &Pattern, directory: &Path) -> bool {
        self.ignored_case.is_below(directory, &pattern.base)
            && (pattern.base.starts_with(&self.project) || !directory.starts_with(&self.project))
    }

    /// Returns whether a hidden directory contains a visible path, in which case the directory must
    /// be shown too.
    pub(crate) fn shows_below(&self, directory: &Path) -> bool {
        self.paths()
            .any(|(path, access)| access != Access::Hidden && path.starts_with(directory))
    }

    /// Returns the rules for individual paths.
    pub(crate) fn paths(&self) -> impl Iterator<Item = (&Path, Access)> {
        self.paths
            .iter()
            .map(|(path, access)| (path.as_path(), *access))
    }

    /// Returns the rules for individual paths, and the patterns with their base directories.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&Path, Access)> {
        self.paths().chain(
            self.patterns
                .iter()
                .map(|pattern| (pattern.base.as_path(), pattern.access)),
        )
    }

    /// Returns all rules in the form in which a user would write them, sorted by path.
    pub(crate) fn written(&self) -> Vec<Rule> {
        let paths = self.paths().map(|(path, access)| Rule {
            access,
            path: path.to_owned(),
        });
        let patterns = self.patterns.iter().map(|pattern| Rule {
            access: pattern.access,
            path: pattern.base.join("**").join(pattern.name.glob().glob()),
        });
        let mut all: Vec<_> = paths.chain(patterns).collect();
        all.sort_by(|a, b| a.path.cmp(&b.path));
        all
    }
}
