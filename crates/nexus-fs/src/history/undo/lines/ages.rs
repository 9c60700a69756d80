//! Tracks when each line of a text was added. A line that another writer deleted and added again
//! belongs to that writer, even if it is identical to ours.

use nexus_text::diff_lines;

use super::ended;
use crate::history::line_tags::carry;

/// A changing text and, for each of its lines, the number of our changes that preceded the line.
pub(in super::super) struct Ages {
    text: String,
    since: Vec<usize>,
}

impl Ages {
    /// Starts with the text that our first change produced.
    pub(in super::super) fn of(text: &str) -> Self {
        let text = ended(text).into_owned();
        let since = vec![0; text.split_inclusive('\n').count()];
        Self { text, since }
    }

    pub(in super::super) fn text(&self) -> &str {
        &self.text
    }

    /// Advances to the text `new`, which was written after `changes` of our changes.
    pub(in super::super) fn follow(&mut self, new: &str, changes: usize) {
        let new = ended(new).into_owned();
        let since = carry(&self.since, &diff_lines(&self.text, &new), changes);
        *self = Self { text: new, since };
    }

    pub(in super::super) fn into_lines(self) -> Vec<usize> {
        self.since
    }
}
