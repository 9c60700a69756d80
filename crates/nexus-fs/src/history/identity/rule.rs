//! The rule that decides whether a handover continues a file. It knows no programs and no suffixes.

use std::collections::HashSet;

/// Whether the inodes before and after a handover are one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Same,
    Different,
    /// A save and a new file with a reused name would look alike. An edit that has to cross such a
    /// handover is a conflict.
    Unsure,
}

/// What happened around a handover, apart from the contents.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Evidence {
    /// The name was freed and filled in close steps, and nobody else had touched the new inode.
    pub is_direct: bool,
    /// The old inode was moved to another name, and stayed there.
    pub is_moved: bool,
    /// The new inode was a file of its own before: others had touched it, or it had the name that
    /// the old inode moved to.
    pub is_other_file: bool,
    /// One program freed and filled the name.
    pub by_one_program: bool,
    /// The old inode stayed in its directory, under a name that contains its former one.
    pub is_named_after: bool,
    /// The new inode had content when it got the name.
    pub is_prepared: bool,
}

/// How much two contents have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Likeness {
    /// The new content is empty.
    Emptied,
    /// They share no line, and under half of their words.
    Unrelated,
    /// Something in between, or they cannot be compared as texts.
    Unknown,
    /// At least half of the lines of each are in the other.
    Similar,
    Equal,
}

impl Evidence {
    /// Returns the verdict, unless it depends on the contents.
    pub(super) fn verdict(self) -> Option<Verdict> {
        let is_backup = self.by_one_program && self.is_named_after && self.is_prepared;
        if self.is_moved && self.is_other_file {
            Some(Verdict::Different)
        } else {
            (self.is_direct && (!self.is_moved || is_backup)).then_some(Verdict::Same)
        }
    }

    pub(super) fn verdict_by(self, likeness: Likeness) -> Verdict {
        let by_one_program = self.is_direct && self.by_one_program;
        let is_named_after = self.is_direct && self.is_named_after;
        match likeness {
            // Git deletes a file when it leaves a branch, and writes it again when it returns.
            Likeness::Equal if self.by_one_program && !self.is_moved && !self.is_other_file => {
                Verdict::Same
            }
            Likeness::Equal | Likeness::Similar if by_one_program || is_named_after => {
                Verdict::Same
            }
            Likeness::Unrelated if !by_one_program => Verdict::Different,
            Likeness::Emptied => Verdict::Different,
            _ => Verdict::Unsure,
        }
    }
}

impl Likeness {
    pub(super) fn of(old: &str, new: &str) -> Self {
        let lines = |text| str::lines(text).map(str::trim).filter(|it| !it.is_empty());
        let (shared_lines, lines) = overlap(lines(old), lines(new));
        if shared_lines > 0 {
            return match 2 * shared_lines >= lines {
                true => Self::Similar,
                false => Self::Unknown,
            };
        }
        let (shared_words, words) = overlap(old.split_whitespace(), new.split_whitespace());
        match 2 * shared_words < words {
            true => Self::Unrelated,
            false => Self::Unknown,
        }
    }
}

/// Returns the number of distinct items that both sides have, and that the larger side has.
fn overlap<'t, I: Iterator<Item = &'t str>>(one: I, other: I) -> (usize, usize) {
    let [one, other] = [one, other].map(HashSet::<&str>::from_iter);
    (one.intersection(&other).count(), one.len().max(other.len()))
}
