//! Recognises units: sets of files that are valid only together. A git directory is known by its
//! layout, and an SQLite database by its header.

use std::collections::HashMap;

use nexus_kernel::{Kind, Result, Revision};
use nexus_service_api::helpers::none_if;
use nexus_text::sqlite;

use super::git_index::staged;
use crate::path::DEPTH_MAX;
use crate::records::{InodeRecord, place};
use crate::tree::Tree;
use crate::types::Ino;
use crate::view::View;

/// The file that names the current branch.
pub const GIT_HEAD: &str = "HEAD";
/// The file that lists what is staged.
pub const GIT_INDEX: &str = "index";
/// The directory of commits, trees and contents.
pub const GIT_OBJECTS: &str = "objects";
/// The entries by which git itself recognises its directory, and whether they are directories.
pub const GIT_LAYOUT: [(&str, bool); 3] = [(GIT_HEAD, false), (GIT_OBJECTS, true), ("refs", true)];
/// A larger index is not read.
pub const INDEX_BYTES_MAX: u64 = 64 << 20;

/// The size of every SQLite database is a multiple of this.
pub const PAGE_BYTES_MIN: u64 = 512;

/// What a directory lies in.
#[derive(Clone, Copy, Default)]
pub(crate) struct Surroundings {
    /// The innermost git directory, which may be the directory itself.
    pub repository: Option<u64>,
    /// Whether the directory is part of that repository's object store.
    pub has_objects: bool,
    /// The root of the innermost fork.
    pub fork: Option<u64>,
}

/// Finds what directories lie in, or lay in when they were deleted.
pub(crate) struct Directories<'a> {
    view: View<'a>,
    earlier: Revision,
    known: HashMap<u64, Surroundings>,
}

impl<'a> Directories<'a> {
    /// A git directory counts if it is complete now, or was just before the revision `first`.
    pub(crate) fn new(view: View<'a>, first: Revision) -> Self {
        let known = HashMap::new();
        Self {
            view,
            earlier: super::before(first),
            known,
        }
    }

    pub(crate) async fn around(&mut self, directory: u64) -> Result<Surroundings> {
        match self.known.get(&directory) {
            Some(known) => Ok(*known),
            None => self.look_up(directory).await,
        }
    }

    #[nexus_macros::compile_once]
    async fn look_up(&mut self, directory: u64) -> Result<Surroundings> {
        let (mut here, mut way) = (directory, Vec::new());
        while !self.known.contains_key(&here)
            && way.len() < DEPTH_MAX
            && let Some(state) = self.view.last_state(here).await?
        {
            way.push((here, state.name == GIT_OBJECTS));
            if here == Ino::ROOT.0 {
                break;
            }
            here = state.parent;
        }
        let mut found = self.known.get(&here).copied().unwrap_or_default();
        for (ino, is_objects) in way.into_iter().rev() {
            found.has_objects |= is_objects && found.repository == Some(here);
            if has_git_layout(self.view, ino).await?
                || has_git_layout(self.view.as_of(self.earlier), ino).await?
            {
                (found.repository, found.has_objects) = (Some(ino), false);
            }
            if self
                .view
                .part(ino)
                .await?
                .is_some_and(|part| part.root() == ino)
            {
                found.fork = Some(ino);
            }
            self.known.insert(ino, found);
            here = ino;
        }
        Ok(found)
    }
}

async fn has_git_layout(view: View<'_>, directory: u64) -> Result<bool> {
    for (name, is_dir) in GIT_LAYOUT {
        let entry = none_if(Kind::NotFound, view.dentry(directory, name).await)?.flatten();
        if entry.is_none_or(|(entry, _)| entry.is_dir() != is_dir) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns whether a file in git's object store is named by a hash, as objects and packs are.
pub(crate) fn is_object(name: &str) -> bool {
    name.split(|it: char| !it.is_ascii_hexdigit())
        .any(|digits| digits.len() >= 38)
}

pub(crate) async fn is_database(tree: &Tree, file: &InodeRecord) -> Result<bool> {
    let header = 0..sqlite::HEADER.len() as u64;
    Ok(file.size >= header.end
        && file.place != place::EXTERNAL
        && tree.content.bytes(file, header).await? == sqlite::HEADER[..])
}

/// Returns whether two states of a git index stage the same contents. Even `git status` rewrites the
/// index, to cache the times of the working files.
pub(crate) async fn has_same_entries(tree: &Tree, states: [&InodeRecord; 2]) -> Result<bool> {
    if states[0].etag == states[1].etag {
        return Ok(true);
    }
    if states
        .iter()
        .any(|it| it.size > INDEX_BYTES_MAX || it.place == place::EXTERNAL)
    {
        return Ok(false);
    }
    let [one, other] = states.map(|it| tree.content.bytes(it, 0..it.size));
    let (one, other) = (one.await?, other.await?);
    Ok(staged(&one).is_some_and(|entries| Some(entries) == staged(&other)))
}
