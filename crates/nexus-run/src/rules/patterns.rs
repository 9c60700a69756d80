//! [`Patterns`]: finds which of many patterns a path or its ancestors match.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use globset::{Glob, GlobBuilder, GlobMatcher};
use nexus_kernel::{Error, Result};

use crate::paths::resolved;

/// A glob that is compiled on first use, because most runs need few of them.
pub(crate) struct LazyGlob(Glob, OnceLock<GlobMatcher>);

impl LazyGlob {
    pub(crate) fn new(pattern: &str) -> Result<Self> {
        match GlobBuilder::new(pattern).literal_separator(true).build() {
            Ok(glob) => Ok(Self(glob, OnceLock::new())),
            Err(error) => Err(Error::invalid(error.kind().to_string()).with("pattern", pattern)),
        }
    }

    pub(crate) fn is_match(&self, path: &Path) -> bool {
        self.1
            .get_or_init(|| self.0.compile_matcher())
            .is_match(path)
    }
}

/// Patterns of paths, each with a value.
pub(crate) struct Patterns<T> {
    /// The patterns by the path that they start with, and the rest of each.
    by_start: HashMap<OsString, Vec<(Option<LazyGlob>, T)>>,
    /// The patterns of the form `**/PATH`, by their last name.
    by_end: HashMap<OsString, Vec<(PathBuf, T)>>,
}

impl<T> Default for Patterns<T> {
    fn default() -> Self {
        Self {
            by_start: HashMap::new(),
            by_end: HashMap::new(),
        }
    }
}

pub(crate) fn is_literal(text: &OsStr) -> bool {
    !text
        .as_encoded_bytes()
        .iter()
        .any(|byte| b"*{".contains(byte))
}

impl<T: Copy> Patterns<T> {
    /// Adds a pattern that is absolute or starts with `**`. It applies both to a symbolic link and to its target.
    pub(crate) fn add(&mut self, pattern: &Path, value: T) -> Result<()> {
        if let (Ok(end), Some(name)) = (pattern.strip_prefix("**"), pattern.file_name())
            && is_literal(end.as_os_str())
        {
            self.by_end
                .entry(name.to_owned())
                .or_default()
                .push((end.to_owned(), value));
            return Ok(());
        }
        let pattern = Path::new("/").join(pattern);
        let start: PathBuf = pattern.iter().take_while(|name| is_literal(name)).collect();
        let rest = pattern
            .strip_prefix(&start)
            .unwrap_or(&pattern)
            .to_string_lossy();
        let target = start.is_symlink().then(|| resolved(&start));
        for start in target.into_iter().chain([start]) {
            let rest = (!rest.is_empty())
                .then(|| LazyGlob::new(&rest))
                .transpose()?;
            self.by_start
                .entry(start.into())
                .or_default()
                .push((rest, value));
        }
        Ok(())
    }

    /// Returns whether a pattern names a directory on the way to its files.
    pub(crate) fn lead_through(&self, directory: &Path) -> bool {
        let name = directory.file_name().unwrap_or_default();
        self.by_start
            .keys()
            .any(|start| Path::new(start).starts_with(directory))
            || self
                .by_end
                .values()
                .flatten()
                .any(|(end, _)| end.starts_with(name))
    }

    /// Returns each matching pattern whose value `is_wanted`, as the ancestor that it matches and the value.
    pub(crate) fn find<'a>(
        &self,
        path: &'a Path,
        is_wanted: impl Fn(T) -> bool,
    ) -> Vec<(&'a Path, T)> {
        let mut found = Vec::new();
        for above in path.ancestors() {
            let ends = above.file_name().and_then(|name| self.by_end.get(name));
            for (end, value) in ends.into_iter().flatten().filter(|it| is_wanted(it.1)) {
                found.extend(above.ends_with(end).then_some((above, *value)));
            }
            let starts = self.by_start.get(above.as_os_str());
            for (rest, value) in starts.into_iter().flatten().filter(|it| is_wanted(it.1)) {
                let top = rest.as_ref().map_or(Some(above), |glob| {
                    path.ancestors()
                        .find(|top| top.strip_prefix(above).is_ok_and(|it| glob.is_match(it)))
                });
                found.extend(top.map(|top| (top, *value)));
            }
        }
        found
    }
}
