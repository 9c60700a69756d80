//! The reasons for which selected work can remain without being a conflict.

use super::UndoRemainder;

#[derive(Clone, Copy)]
pub(super) enum Remains {
    Hidden,
    OutsidePath,
    MovedLines,
    OtherZone,
    Border,
    Merged,
    Updated,
    Repository,
    Deleted,
    NameTaken,
    WiderAccess,
    More,
}

impl Remains {
    pub(super) fn at(self, path: Option<String>) -> UndoRemainder {
        let (cause, message) = match self {
            Self::Hidden => (
                "hidden",
                "some of the selected changes are at paths that you cannot see; ask an administrator \
                 to repeat the undo",
            ),
            Self::OutsidePath => (
                "outside_path",
                "it was moved into or out of the path to which the undo is limited; repeat the undo \
                 with a path that contains both places",
            ),
            Self::MovedLines => (
                "moved_lines",
                "somebody has moved or copied lines of the selected work into or within this file; \
                 remove them by hand",
            ),
            Self::OtherZone => (
                "zone",
                "the selected work created this, and a split or a change across zones has taken it out \
                 of this zone; if it was moved, remove it there by hand",
            ),
            Self::Border => (
                "zone",
                "the selected work created or moved a directory that has since become a zone, or moved \
                 this into or out of one; remove it or move it back by hand",
            ),
            Self::Merged => (
                "merged",
                "the selected work was merged here from a fork, and cannot be told apart from the \
                 rest of that merge; merge the fork again now that it is undone there, or undo the merge",
            ),
            Self::Updated => (
                "updated",
                "the fork has been updated since this change, which cannot be taken back apart from what \
                 its origin has; change the entry by hand, or undo the merge that took it there",
            ),
            Self::Repository => (
                "repository",
                "this git directory has other changes too, so it keeps the selected commits, branches \
                 and staged files; commit the undone working files, or remove that work with git",
            ),
            Self::Deleted => (
                "deleted",
                "the selected work created and deleted this file, but others had written to it; \
                 restore the deleted file if you need their text",
            ),
            Self::NameTaken => (
                "name_taken",
                "another file has this name now; rename it, and repeat the command",
            ),
            Self::WiderAccess => (
                "name_taken",
                "more people can read this directory than the deleted one of the same name, so nothing \
                 was restored into it; rename or restrict it, and repeat the command",
            ),
            Self::More => (
                "more",
                "more work remains than can be listed; repeat the command for one directory at a time",
            ),
        };
        UndoRemainder {
            path,
            cause: cause.to_owned(),
            message: message.to_owned(),
        }
    }
}
