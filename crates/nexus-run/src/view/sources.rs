//! [`Sources`]: gives a copied or saved entry the group and the access control lists of its source.
//!
//! The view can show neither lists nor a user's further groups, because these have no ids in its namespace. A program
//! therefore cannot copy them, and the view infers the source from what the program does copy: a [`Clue`].

use std::collections::{HashMap, HashSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use fuser::{FileAttr, FileType};

use super::VisibleEntry;
use super::attributes::Owners;
use super::nodes::Ino;
use crate::file_state::{Content, FileState};
use crate::files::access_lists::AccessLists;
use crate::stage::Entry;

/// The programs that copy the group together with the times. Others, such as Python's `copy2`, leave it.
const COPY_GROUPS: [&str; 3] = ["cp", "mv", "rsync"];

/// What a new entry has in common with its source, from the most certain to the least.
#[derive(PartialEq, Eq, Hash)]
enum Clue {
    /// `cp -a` and tar copy the time. The mode is `None` if it was changed on the way, as in `/tmp`.
    Time(Likeness, Option<u16>),
    /// `sed -i` and editors save a new file with the path and the mode of the old one.
    Path(PathBuf, u32),
    /// The bits for reading and writing, and whether it is a directory. With a list, the group bits are its mask, which
    /// may be more than the group has. This clue is too weak to give a copy more than a limit for its group.
    Mode(u16, bool),
}

impl Clue {
    fn mode(shown: &FileAttr) -> Self {
        Self::Mode(shown.perm & 0o666, shown.kind == FileType::Directory)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Likeness {
    modified: SystemTime,
    /// `None` for a directory.
    size: Option<u64>,
}

impl Likeness {
    fn of(shown: &FileAttr) -> Self {
        Self {
            modified: shown.mtime,
            size: (shown.kind != FileType::Directory).then_some(shown.size),
        }
    }
}

/// What a command cannot see of an entry.
#[derive(Clone, Default)]
struct Hidden {
    /// The group, if it is shown as the user's own.
    gid: Option<u32>,
    lists: AccessLists,
}

impl Hidden {
    fn new(gid: u32, lists: Option<&AccessLists>, owners: &Owners) -> Self {
        Self {
            gid: owners.shows_as_own(gid).then_some(gid),
            lists: lists.cloned().unwrap_or_default(),
        }
    }

    fn of(state: &FileState, owners: &Owners) -> Self {
        Self::new(state.gid, state.access_lists.as_deref(), owners)
    }

    /// Keeps only what is safe for a copy of either entry, of which the other has this mode.
    fn narrow_to(&mut self, other: &Self, mode: u16) {
        self.lists.narrow_to(&other.lists);
        if self.gid != other.gid {
            self.gid = None;
            if favours_group(mode) {
                self.lists.limit_group(mode as u8 & 7);
            }
        }
    }
}

fn favours_group(mode: u16) -> bool {
    mode >> 3 & !mode & 7 != 0
}

/// An entry that the command has been shown.
struct Seen {
    shown: FileAttr,
    hidden: Hidden,
    /// The path of a real entry, whose lists are read only when they are needed.
    real: Option<Arc<Path>>,
}

#[derive(Default)]
pub(super) struct Sources {
    /// The entries whose clues are not in `known` yet. Most commands copy nothing, and never need them.
    seen: HashMap<Ino, Seen>,
    /// A clue outlasts its entry, because a copy may come back from `/tmp`.
    known: HashMap<Clue, Hidden>,
    /// The entries that a program has written and then given a time. It may set their modes later.
    copies: HashSet<Ino>,
    /// The files that the command has created, and that have no source yet.
    created: HashSet<Content>,
}

impl Sources {
    /// Notes the attributes that the command is shown for an entry, in place of the earlier ones.
    pub(super) fn note(
        &mut self,
        path: Arc<Path>,
        entry: &VisibleEntry,
        shown: FileAttr,
        owners: &Owners,
    ) {
        if !matches!(shown.kind, FileType::RegularFile | FileType::Directory) {
            return;
        }
        let (hidden, real) = match entry {
            VisibleEntry::Real(found) => (Hidden::new(found.gid(), None, owners), Some(path)),
            VisibleEntry::Staged(state) => (Hidden::of(state, owners), None),
        };
        let seen = Seen {
            shown,
            hidden,
            real,
        };
        self.seen.insert(shown.ino, seen);
    }

    pub(super) fn note_creation(&mut self, content: Content) {
        self.created.insert(content);
    }

    pub(super) fn note_copy(&mut self, ino: Ino) {
        self.copies.insert(ino);
    }

    /// Lets a file keep its group and its list, whichever file it replaces.
    pub(super) fn settle(&mut self, file: &FileState) {
        if let Some(content) = file.content() {
            self.created.remove(&content);
        }
    }

    /// Keeps only the clues of an inode.
    pub(super) fn forget(&mut self, ino: Ino) {
        if let Some(seen) = self.seen.remove(&ino) {
            self.learn(seen);
        }
        self.copies.remove(&ino);
    }

    fn learn(&mut self, seen: Seen) {
        let (shown, mut hidden) = (seen.shown, seen.hidden);
        if let Some(path) = seen.real {
            hidden.lists = AccessLists::of(&path, shown.kind == FileType::Directory);
        }
        // Of two entries with one clue, either could be the source of a later copy, unless one is the other's copy.
        let is_original = !self.copies.contains(&shown.ino);
        let mut add = |clue: Clue, hidden: &Hidden, narrows: bool| {
            let known = self.known.entry(clue).or_insert_with(|| hidden.clone());
            if narrows {
                known.narrow_to(hidden, shown.perm);
            }
        };
        let likeness = Likeness::of(&shown);
        add(Clue::Time(likeness, Some(shown.perm)), &hidden, is_original);
        if is_original {
            add(Clue::Time(likeness, None), &hidden, true);
        }
        if let Some(group) = hidden.lists.group_bits()
            && favours_group(shown.perm & !(u16::from(group) << 3))
        {
            let mut limit = Hidden::default();
            limit.lists.limit_group(group);
            add(Clue::mode(&shown), &limit, true);
        }
    }

    /// Gives `copy` what it would have got from its source. `program` is about to give it a time or a mode, after which
    /// it is shown as `next`. `mode_before` is its earlier mode, if the program sets one.
    pub(super) fn complete(
        &mut self,
        copy: &mut FileState,
        next: &FileAttr,
        mode_before: Option<u16>,
        program: &str,
    ) {
        let is_copy = self.copies.contains(&next.ino);
        let is_new = copy.content().is_some_and(|it| self.created.contains(&it));
        // Editors set the mode that a file already has, and `chmod` copies nothing.
        let may_copy_mode =
            program != "chmod" && mode_before.is_some_and(|mode| mode != next.perm || is_new);
        if !is_copy && !may_copy_mode {
            return;
        }
        for (ino, seen) in std::mem::take(&mut self.seen) {
            if ino != next.ino {
                self.learn(seen);
            }
        }
        let by_time = |mode| self.known.get(&Clue::Time(Likeness::of(next), mode));
        let source = by_time(Some(next.perm)).or_else(|| mode_before.and(by_time(None)));
        if let Some(source) = source.filter(|_| is_copy).cloned() {
            if let Some(gid) = source.gid.filter(|_| COPY_GROUPS.contains(&program)) {
                copy.gid = gid;
                self.settle(copy);
            }
            // The copy of an entry without lists keeps those that it has inherited.
            if source.lists != AccessLists::default() {
                copy.access_lists = Some(source.lists.into());
                self.settle(copy);
            }
        } else if may_copy_mode
            && !copy.has_access_list()
            && let Some(limit) = self.known.get(&Clue::mode(next))
            && let Some((group, lists)) = limit.lists.group_bits().zip(copy.access_lists.as_mut())
        {
            lists.limit_group(group | next.perm as u8 & 7);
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
        if let Some(file) = leaving.filter(|it| it.has_access_list() || owners.hides(it.gid)) {
            let clue = Clue::Path(path.to_owned(), file.mode);
            self.known.insert(clue, Hidden::of(file, owners));
        }
        let Some(next) = next.filter(|_| content.is_some_and(|it| self.created.contains(&it)))
        else {
            return;
        };
        let alike = |old: &FileState| {
            (old.is_file() && old.mode == next.mode).then(|| Hidden::of(old, owners))
        };
        let left = || self.known.get(&Clue::Path(path.to_owned(), next.mode));
        let source = match leaving {
            Some(old) => alike(old),
            None => left().cloned().or_else(|| alike(entry.before.as_ref()?)),
        };
        if let Some(source) = source {
            next.gid = source.gid.unwrap_or(next.gid);
            next.access_lists = Some(source.lists.into());
            self.settle(next);
        }
    }
}
