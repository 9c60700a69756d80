//! The generator's own record of a folder, in which each file keeps its identity.

use std::collections::BTreeMap;

/// The text of each file, by its path in the story's folder.
pub(super) type Tree = BTreeMap<String, String>;

/// The number of a folder, and a name in it.
pub(super) type Place = (usize, String);

pub(super) const BACKUP: &str = ".bak";

#[derive(Clone)]
pub(super) struct File {
    /// `None` once the file is deleted.
    pub(super) place: Option<Place>,
    /// Each line with its line break. A line that is deleted or not yet inserted is empty.
    pub(super) lines: Vec<String>,
}

impl File {
    pub(super) fn is_in(&self, folder: usize) -> bool {
        self.place.as_ref().is_some_and(|place| place.0 == folder)
    }
}

#[derive(Clone, Default)]
pub(super) struct Model {
    /// The path of each folder, as a prefix for the names in it.
    pub(super) folders: Vec<String>,
    pub(super) files: BTreeMap<usize, File>,
    pub(super) backups: BTreeMap<Place, String>,
}

impl Model {
    pub(super) fn path(&self, (folder, name): &Place) -> String {
        format!("{}{name}", self.folders[*folder])
    }

    /// Returns the files and their backups, or `None` if two files need the same name.
    pub(super) fn tree(&self) -> Option<Tree> {
        let mut tree = Tree::new();
        for (place, text) in &self.backups {
            tree.insert(self.path(place) + BACKUP, text.clone());
        }
        for file in self.files.values() {
            if let Some(place) = &file.place
                && tree.insert(self.path(place), file.lines.concat()).is_some()
            {
                return None;
            }
        }
        Some(tree)
    }
}

/// Describes each file that differs, by its path.
pub(super) fn differences(expected: &Tree, found: &Tree) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    for path in expected.keys().chain(found.keys()) {
        let difference = match (expected.get(path), found.get(path)) {
            (expected, found) if expected == found => continue,
            (None, _) => "should not exist".to_owned(),
            (_, None) => "is missing".to_owned(),
            (Some(expected), Some(found)) => {
                let lacking = Vec::from_iter(expected.lines().filter(|it| !found.contains(*it)));
                let extra = Vec::from_iter(found.lines().filter(|it| !expected.contains(*it)));
                format!("differs: it lacks {lacking:?}, and should not have {extra:?}")
            }
        };
        all.insert(path.clone(), difference);
    }
    all
}
