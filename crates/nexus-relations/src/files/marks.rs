//! A small Bloom filter that shows when a file's tuples cannot concern a principal, without
//! fetching the tuples from memory. Each subject hashes to one of 256 marks. A file and a principal
//! that share no mark share no subject.

use crate::store::ObjectId;

fn mark(subject: ObjectId) -> u8 {
    (subject.0.wrapping_mul(0x9e37_79b9) >> 24) as u8
}

/// The marks of a principal, its groups and its wildcard.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Marks([u64; 4]);

/// The marks of a file's subjects, if there are at most [`FEW`].
#[derive(Clone, Copy, Debug)]
pub(super) struct FileMarks {
    marks: [u8; FEW],
    /// The number of marks, or more than [`FEW`] if they did not fit.
    count: u8,
}

/// The number of marks that brings an index entry to 20 bytes.
const FEW: usize = 5;

impl FileMarks {
    pub(super) fn of(subjects: impl Iterator<Item = ObjectId>) -> Self {
        let (mut marks, mut count) = ([0; FEW], 0);
        for subject in subjects.take(FEW + 1) {
            if let Some(place) = marks.get_mut(usize::from(count)) {
                *place = mark(subject);
            }
            count += 1;
        }
        Self { marks, count }
    }
}

impl Marks {
    pub(super) fn with(mut self, subject: ObjectId) -> Self {
        let mark = mark(subject);
        self.0[usize::from(mark / 64)] |= 1 << (mark % 64);
        self
    }

    /// Returns `false` only if the principal and the file certainly share no subject.
    pub(super) fn may_meet(&self, file: &FileMarks) -> bool {
        let has = |mark: &u8| self.0[usize::from(mark / 64)] >> (mark % 64) & 1 == 1;
        let marks = file.marks.get(..usize::from(file.count));
        marks.is_none_or(|marks| marks.iter().any(has))
    }
}
