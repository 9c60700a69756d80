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
use crate::file_state::{Content, FileState, favours_group};
use crate::files::access_lists::AccessLists;
use crate::stage::Entry;

/// The programs that copy the group together with the times. Others, such as Python's `copy2`, leave it.
const COPY_GROUPS: [&str; 13] = [
    "cp", "mv", "rsync", "gzip", "pigz", "bzip2", "bunzip2", "xz", "unxz", "zstd", "unzstd", "lz4",
    "brotli",
];

/// What a new entry has in common with its source, from the most certain to the least.
#[derive(PartialEq, Eq, Hash)]
enum Clue {
    /// `cp -a` and tar copy the time. The mode is `None` if it was changed on the way, as in `/tmp`.
    Time(Likeness, Option<u16>),
    /// A compressed file has the time and the mode of its source. It gets only the group.
    Compressed(SystemTime, u16),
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
    /// Whether entries of several groups have the same clue.
    has_other_groups: bool,
    lists: AccessLists,
}

impl Hidden {
    fn new(gid: u32, lists: Option<&AccessLists>, owners: &Owners) -> Self {
        Self {
            gid: owners.shows_as_own(gid).then_some(gid),
            has_other_groups: false,
            lists: lists.cloned().unwrap_or_default(),
        }
    }

    fn of(state: &FileState, owners: &Owners) -> Self {
        Self::new(state.gid, state.access_lists.as_deref(), owners)
    }

    /// Keeps only what is safe for a copy of either entry.
    fn narrow_to(&mut self, other: &Self) {
        self.lists.narrow_to(&other.lists);
        self.has_other_groups |= self.gid != other.gid;
    }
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
    /// The entries that a program has written, with the time that it then gave them. It may set their modes later.
    copies: HashMap<Ino, SystemTime>,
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
        // A backup of a real file may come back after the file has been edited.
        let is_edit = seen.real.is_none();
        if let Some(earlier) = self.seen.insert(shown.ino, seen)
            && is_edit
            && earlier.real.is_some()
            && earlier.shown.mtime != shown.mtime
        {
            self.learn(earlier);
        }
    }

    pub(super) fn note_creation(&mut self, content: Content) {
        self.created.insert(content);
    }

    pub(super) fn note_copy(&mut self, shown: &FileAttr) {
        self.copies.insert(shown.ino, shown.mtime);
    }

    fn is_copy(&self, shown: &FileAttr) -> bool {
        self.copies.get(&shown.ino) == Some(&shown.mtime)
    }

    fn is_new(&self, file: &FileState) -> bool {
        file.content().is_some_and(|it| self.created.contains(&it))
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
        // A copy has the time of its source, or one from an archive, which many unrelated files share.
        if !self.is_copy(&shown) {
            let likeness = Likeness::of(&shown);
            self.add(Clue::Time(likeness, Some(shown.perm)), &hidden);
            self.add(Clue::Time(likeness, None), &hidden);
            if likeness.size.is_some() && hidden.gid.is_some() {
                self.add(Clue::Compressed(shown.mtime, shown.perm), &hidden);
            }
        }
        if let Some(group) = hidden.lists.group_bits()
            && favours_group(u32::from(shown.perm) & !(u32::from(group) << 3))
        {
            let mut limit = Hidden::default();
            limit.lists.limit_group(group);
            self.add(Clue::mode(&shown), &limit);
        }
    }

    /// Of two entries with one clue, either could be the source of a later copy.
    fn add(&mut self, clue: Clue, hidden: &Hidden) {
        self.known
            .entry(clue)
            .and_modify(|known| known.narrow_to(hidden))
            .or_insert_with(|| hidden.clone());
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
        let is_copy = self.is_copy(next);
        // Editors set the mode that a file already has, and `chmod` copies nothing.
        let may_copy_mode = program != "chmod"
            && mode_before.is_some_and(|mode| mode != next.perm || self.is_new(copy));
        if !is_copy && !may_copy_mode {
            return;
        }
        for (ino, seen) in std::mem::take(&mut self.seen) {
            // An entry is not its own source.
            if ino != next.ino {
                self.learn(seen);
            }
        }
        let of_copy = |clue| self.known.get(&clue).filter(|_| is_copy);
        let by_time = |mode| of_copy(Clue::Time(Likeness::of(next), mode));
        let source = by_time(Some(next.perm)).or_else(|| mode_before.and(by_time(None)));
        let of_group = source
            .or_else(|| of_copy(Clue::Compressed(next.mtime, next.perm)))
            .filter(|_| COPY_GROUPS.contains(&program));
        // The copy of an entry without lists keeps those that it has inherited.
        let lists = source
            .map(|it| &it.lists)
            .filter(|it| **it != AccessLists::default());
        let gid = of_group
            .filter(|it| !it.has_other_groups)
            .and_then(|it| it.gid);
        if let Some(lists) = lists {
            copy.access_lists = Some(lists.clone().into());
        }
        copy.gid = gid.unwrap_or(copy.gid);
        let limit = if of_group.is_some_and(|it| it.has_other_groups) {
            favours_group(next.perm.into()).then_some(0)
        } else if may_copy_mode && source.is_none() && !copy.has_access_list() {
            self.known
                .get(&Clue::mode(next))
                .and_then(|it| it.lists.group_bits())
        } else {
            None
        };
        if let Some((group, lists)) = limit.zip(copy.access_lists.as_mut()) {
            lists.limit_group(group | next.perm as u8 & 7);
        }
        if lists.is_some() || gid.is_some() {
            self.settle(copy);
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
        let Some(next) = next.filter(|it| self.is_new(it)) else {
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
