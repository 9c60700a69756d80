//! [`Successors`]: passes the access control list and the group of a file on to the new file that replaces it.
//!
//! `sed -i` and editors save by creating a file with the mode, the group and the list of the old one. The view can show
//! neither lists nor a user's further groups, because these have no ids in its namespace. A new file that gets the path
//! and the mode of another is therefore taken for such a save.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use super::attributes::Owners;
use crate::file_state::{Content, FileState};
use crate::stage::Entry;

#[derive(Default)]
pub(super) struct Successors {
    /// The files that the command has created, and that have not replaced another.
    created: HashSet<Content>,
    /// The last file with a list that has left each path.
    left: HashMap<PathBuf, FileState>,
}

impl Successors {
    pub(super) fn note_creation(&mut self, content: Content) {
        self.created.insert(content);
    }

    /// Lets a copy keep the list of its source, whichever file it replaces.
    pub(super) fn exclude(&mut self, copy: &FileState) {
        if let Some(content) = copy.content() {
            self.created.remove(&content);
        }
    }

    /// Is called before `next` becomes the state of the path of `entry`, and gives it what it succeeds to.
    pub(super) fn pass_on(
        &mut self,
        path: &Path,
        entry: &Entry,
        next: Option<&mut FileState>,
        owners: &Owners,
    ) {
        let content = next.as_ref().and_then(|it| it.content());
        let leaving = entry.now.as_ref();
        let leaving = leaving.filter(|it| it.is_file() && it.content() != content);
        if let Some(file) = leaving.filter(|it| it.has_access_list()) {
            self.left.insert(path.to_owned(), file.clone());
        }
        if let Some((next, content)) = next.zip(content)
            && let Some(old) = leaving.or(self.left.get(path)).or(entry.before.as_ref())
            && old.is_file()
            && old.mode == next.mode
            && self.created.remove(&content)
        {
            next.access_lists.clone_from(&old.access_lists);
            if owners.shows_as_own(old.gid) {
                next.gid = old.gid;
            }
        }
    }
}
