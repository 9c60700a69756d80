//! The terms of a file's path.

use crate::terms::{Term, terms_of};

const TEST_WORDS: [&str; 5] = ["test", "tests", "spec", "mock", "mocks"];

/// Returns the distinct terms of a file's name without its extension, and those of its directories,
/// innermost first.
#[must_use]
pub fn path_terms(path: &str) -> (Vec<u64>, Vec<u64>) {
    let (directories, name) = path.rsplit_once('/').unwrap_or(("", path));
    let stem = name.rsplit_once('.').map(|(stem, _)| stem);
    let distinct = |names: &str| {
        let mut terms = Vec::new();
        for Term(term) in names.rsplit('/').flat_map(terms_of) {
            if !terms.contains(&term) {
                terms.push(term);
            }
        }
        terms
    };
    (
        distinct(stem.filter(|stem| !stem.is_empty()).unwrap_or(name)),
        distinct(directories),
    )
}

/// The first terms of a file's name and of its directories. They are kept outside the digest,
/// because copies of a file share one digest.
#[derive(Clone, Copy, Debug, Default)]
pub struct Name {
    file: [u32; 24],
    directories: [u32; 24],
    pub(crate) is_test: bool,
}

impl Name {
    /// Extracts the terms of a file name, without its extension.
    #[must_use]
    pub fn of(name: &str) -> Self {
        Self::of_path(name)
    }

    /// Extracts the terms of a path that is relative to the searched directory.
    #[must_use]
    pub fn of_path(path: &str) -> Self {
        let (file, directories) = path_terms(path);
        let first =
            |terms: &[u64]| std::array::from_fn(|at| terms.get(at).map_or(0, |term| *term as u32));
        Self {
            file: first(&file),
            directories: first(&directories),
            is_test: path
                .split(['/', '.', '_', '-'])
                .any(|word| TEST_WORDS.iter().any(|it| it.eq_ignore_ascii_case(word))),
        }
    }

    pub(crate) fn file_has(&self, term: Term) -> bool {
        self.file.contains(&(term.0 as u32))
    }

    pub(crate) fn directories_have(&self, term: Term) -> bool {
        self.directories.contains(&(term.0 as u32))
    }

    pub(crate) fn has(&self, term: Term) -> bool {
        self.file_has(term) || self.directories_have(term)
    }
}
